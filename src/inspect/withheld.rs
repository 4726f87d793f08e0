//! Puts a handler's text back into stored errors, for a login that may read payloads.
//!
//! That text can quote a payload, so the database moves it from `last_error` to `outbox_failure_text`. The audit
//! log and the history of failures copy `last_error`, and so never have it. Any other login gets the key of the
//! cause instead, so that everybody groups errors alike. So does a viewer of the console, whatever its login.

use std::collections::{BTreeMap, HashMap};

use crate::message::MessageId;
use crate::model::fingerprint::Fingerprint;
use crate::model::outcome::{RESPONSE, WITHHELD};
use crate::store::{Store, StoreError, failed};

/// What this login may know of the texts that some errors withhold.
#[derive(Default)]
pub(super) struct Withheld {
    /// By message, and by the number of the failure.
    texts: HashMap<MessageId, BTreeMap<i64, String>>,
    /// Only for a login that may not read the texts.
    cause_keys: HashMap<MessageId, String>,
}

/// The part of a stored error that precedes the handler's text, if that is withheld.
fn summary(error: &str) -> Option<&str> {
    error.split_once(RESPONSE).filter(|(_, text)| *text == WITHHELD).map(|(summary, _)| summary)
}

impl Withheld {
    /// For the last error of each of these messages. It runs no statement unless one withholds a text.
    pub(super) async fn of_last_errors(
        store: &Store,
        errors: &[(MessageId, Option<&str>)],
    ) -> Result<Self, StoreError> {
        let withholding = errors.iter().filter(|(_, error)| error.and_then(summary).is_some());
        Self::read(store, &withholding.map(|(id, _)| *id).collect::<Vec<_>>(), 1).await
    }

    /// For the whole history of one message.
    pub(super) async fn of_failures(store: &Store, id: MessageId) -> Result<Self, StoreError> {
        Self::read(store, &[id], i64::MAX).await
    }

    async fn read(store: &Store, ids: &[MessageId], failures: i64) -> Result<Self, StoreError> {
        let mut withheld = Self::default();
        if ids.is_empty() {
            return Ok(withheld);
        }

        let failed = failed("read the texts of errors");
        let keys = sqlx::query_file!("src/inspect/sql/cause_keys.sql", ids).fetch_all(store.executor()).await;
        let keys = keys.map_err(&failed)?;
        if store.withholds_texts || !keys.iter().any(|row| row.may_read) {
            withheld.cause_keys = keys.into_iter().filter_map(|row| Some((row.id, row.cause_key?))).collect();
            return Ok(withheld);
        }

        let texts = sqlx::query_file!("src/inspect/sql/failure_texts.sql", ids, failures);
        for row in texts.fetch_all(store.executor()).await.map_err(failed)? {
            withheld.texts.entry(row.id).or_default().insert(row.number, row.text);
        }
        Ok(withheld)
    }

    /// A message's last error, with the handler's text if this login may read it.
    pub(super) fn last_error(&self, id: MessageId, stored: Option<String>) -> Option<String> {
        let text = self.texts.get(&id).and_then(BTreeMap::last_key_value).map(|(_, text)| text);
        stored.map(|stored| joined(stored, text))
    }

    /// The same for one failure of its history.
    pub(super) fn failure(&self, id: MessageId, number: i64, stored: String) -> String {
        joined(stored, self.texts.get(&id).and_then(|texts| texts.get(&number)))
    }

    /// The fingerprint of a message's last error, or of a part of it. If the text is withheld, it is that of the cause.
    pub(super) fn fingerprint(&self, id: MessageId, error: &str) -> Fingerprint {
        match self.cause_keys.get(&id) {
            Some(key) => Fingerprint::of_withheld(error, key),
            None => Fingerprint::of(error),
        }
    }
}

fn joined(stored: String, text: Option<&String>) -> String {
    match summary(&stored).zip(text) {
        Some((summary, text)) => format!("{summary}{RESPONSE}{text}"),
        None => stored,
    }
}
