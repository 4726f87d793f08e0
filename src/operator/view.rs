//! Shows a message's contents to an operator, and audits that.

use super::error::OperatorError;
use super::resolution::AnswerError;
use crate::inspect;
use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

/// The reserved header that says what the payload column holds.
const BODY: &str = "outbox:body";
const RESERVED: &str = "outbox:";

/// A message's contents, in the form that a replacement takes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Viewed {
    /// The body. For an invalid message, what its producer wrote. `None` if erased or missing.
    pub payload: Option<String>,
    /// Whether the body is sent byte for byte.
    pub is_text: bool,
    /// A JSON object without the reserved headers, unless the producer wrote something else.
    pub headers: String,
}

/// Reads a message's contents, and returns them once the audit entry is committed.
///
/// # Errors
/// The message does not exist, or the database failed.
pub async fn view(store: &Store, id: MessageId, by: &str) -> Result<Viewed, OperatorError> {
    // A read that fails, as for lack of a privilege, has shown nothing.
    let viewed = read(store, id).await?;
    if audit_view(store, id, by).await? { Ok(viewed) } else { Err(AnswerError::Unknown(id).into()) }
}

async fn read(store: &Store, id: MessageId) -> Result<Viewed, OperatorError> {
    let contents = inspect::contents(store, id).await?.ok_or(AnswerError::Unknown(id))?;
    let Ok(mut headers) = serde_json::from_str::<serde_json::Map<_, _>>(&contents.headers) else {
        return Ok(Viewed { payload: Some(contents.payload), is_text: false, headers: contents.headers });
    };
    let body = headers.remove(BODY);
    headers.retain(|name, _| !name.starts_with(RESERVED));
    let headers = serde_json::Value::from(headers).to_string();
    Ok(match body.as_ref().and_then(serde_json::Value::as_str) {
        Some("text") => Viewed { payload: serde_json::from_str(&contents.payload).ok(), is_text: true, headers },
        Some(_) => {
            let (payload, written) = inspect::original(store, id).await?.map_or_default(|it| (it.payload, it.headers));
            Viewed { payload, is_text: false, headers: written.unwrap_or(headers) }
        }
        None => Viewed { payload: Some(contents.payload), is_text: false, headers },
    })
}

/// Records a view of a message's contents. Returns whether the message exists.
async fn audit_view(store: &Store, id: MessageId, by: &str) -> Result<bool, StoreError> {
    let query = sqlx::query_file!("src/operator/sql/view.sql", id, by);
    Ok(query.execute(store.executor()).await.map_err(failed("audit the view"))?.rows_affected() == 1)
}
