//! Why a request failed. `server` turns it into a page.

use axum::Extension;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::Markup;

use crate::operator::OperatorError;
use crate::operator::resolution::AnswerError;
use crate::store::StoreError;
use crate::store::error::is_denial;

pub(crate) const READ_ONLY: &str =
    "The console's database role or server is read-only. Actions need the operator role on the primary.";

pub(crate) const NEEDS_OPERATOR: &str =
    "The console's database role can retry and hold. Payloads and other actions need the operator role.";

#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) status: StatusCode,
    /// The cause and the remedy. Backticks mark code.
    pub(crate) text: String,
    pub(crate) form: Option<RejectedForm>,
}

/// A form with what the user has entered, so that a mistake is quick to correct.
#[derive(Clone, Debug)]
pub(crate) struct RejectedForm {
    /// Says what the form is about.
    pub(crate) title: String,
    pub(crate) markup: Markup,
}

impl Failure {
    pub(crate) fn new(status: StatusCode, text: impl Into<String>) -> Self {
        Self { status, text: text.into(), form: None }
    }

    /// Shows the form below the error, if other input can cure that.
    pub(crate) fn with_form(self, title: &str, markup: Markup) -> Self {
        let is_about_input = matches!(self.status, StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY);
        Self { form: is_about_input.then(|| RejectedForm { title: title.to_owned(), markup }), ..self }
    }

    pub(crate) fn invalid(text: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    pub(crate) fn not_found(text: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, text)
    }

    pub(crate) fn conflict(text: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, text)
    }

    pub(crate) fn unavailable(text: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, text)
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::unavailable(error.to_string())
    }
}

impl From<OperatorError> for Failure {
    fn from(error: OperatorError) -> Self {
        match error {
            OperatorError::Store(error) if is_denial(&error) => {
                Self::new(StatusCode::FORBIDDEN, format!("This needs the operator role: {error}"))
            }
            OperatorError::Store(error) => error.into(),
            OperatorError::Resolve(AnswerError::Unknown(_)) => Self::not_found(error.to_string()),
            OperatorError::Resolve(AnswerError::Changed(id) | AnswerError::NotDead { id, .. }) => {
                Self::conflict(format!(
                    "Message {id} has changed since this page was loaded, so nothing was done. Reload it and decide again. \
                 If it keeps being retried, hold its aggregate first."
                ))
            }
            OperatorError::Resolve(AnswerError::Overtaken(_))
            | OperatorError::Waiting(_)
            | OperatorError::Late(_)
            | OperatorError::Hold(_)
            | OperatorError::Moving => Self::conflict(error.to_string()),
            _ => Self::new(StatusCode::UNPROCESSABLE_ENTITY, error.to_string()),
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.status, Extension(self)).into_response()
    }
}
