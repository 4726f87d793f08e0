//! A publisher that writes JSON Lines to standard output or a file, for tests and development.

use std::collections::HashSet;
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Seek as _, SeekFrom, Write as _};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::sync::Arc;

use chrono::SecondsFormat;
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use super::client::Client;
use crate::message::Message;
use crate::message::validation::{MAX_BYTES, has_surrogate_escape, preflight};
use crate::model::outcome::{Outcome, Trouble};
use crate::publisher::{Destination, Limits, Publisher};

/// The name of standard output as a destination.
pub(crate) const STDOUT: &str = "stdout";

/// Starts the name of a file as a destination, so that it is never taken for a real consumer.
pub(crate) const FILE_PREFIX: &str = "file:";

/// Writes one JSON object per message, after applying the validation rules of SQS.
///
/// The keys are `id`, `aggregate_id`, `aggregate_type`, `event_type`, `created_at`, `headers` and
/// `payload`. A body that is not one line of JSON is a string under `text` instead of `payload`.
/// Clones share the output.
#[derive(Clone, Debug)]
pub struct LinePublisher {
    destination: Destination,
    file: Arc<Mutex<File>>,
    unread: CancellationToken,
}

#[derive(Serialize)]
struct Line<'a> {
    id: i64,
    aggregate_id: &'a str,
    aggregate_type: &'a str,
    event_type: &'a str,
    created_at: String,
    headers: serde_json::Map<String, serde_json::Value>,
    /// The body, byte for byte.
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<&'a str>,
}

impl LinePublisher {
    /// Writes to standard output, which should have no other writer.
    ///
    /// # Errors
    /// Standard output is not open.
    pub fn to_stdout() -> io::Result<Self> {
        Ok(Self::to(STDOUT, io::stdout().as_fd().try_clone_to_owned()?.into()))
    }

    /// Appends to a file, creating it if necessary.
    ///
    /// # Errors
    /// The file cannot be opened or created.
    pub fn to_file(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().append(true).create(true).open(path)?;
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        Ok(Self::to(&format!("{FILE_PREFIX}{name}"), file))
    }

    fn to(name: &str, file: File) -> Self {
        let (file, unread) = (Arc::new(Mutex::new(file)), CancellationToken::new());
        Self { destination: Destination::new(name), file, unread }
    }

    /// Completes when a write fails with a broken pipe. No further messages can be written.
    pub async fn unread(&self) {
        self.unread.cancelled().await;
    }

    /// Whether a write has failed with a broken pipe.
    #[must_use]
    pub fn is_unread(&self) -> bool {
        self.unread.is_cancelled()
    }

    /// Writes all lines or none, if the file can be truncated.
    async fn write(&self, lines: Vec<u8>) -> io::Result<()> {
        // A caller that times out at the lock has written nothing. A write that has begun keeps the lock,
        // so that its retry comes after it.
        let mut file = Arc::clone(&self.file).lock_owned().await;
        let written = tokio::task::spawn_blocking(move || append(&mut file, &lines)).await;
        let written = written.unwrap_or_else(|panicked| Err(io::Error::other(panicked)));
        if written.as_ref().is_err_and(|error| error.kind() == ErrorKind::BrokenPipe) {
            self.unread.cancel();
        }
        written
    }
}

/// A line that a full disk has cut is taken back, or the next one would continue it.
fn append(file: &mut File, lines: &[u8]) -> io::Result<()> {
    let before = file.metadata()?;
    file.write_all(lines).inspect_err(|_| {
        if before.is_file() {
            let _as_far_as_possible =
                file.set_len(before.len()).and_then(|()| file.seek(SeekFrom::Start(before.len())));
        }
    })
}

/// The message as a line; or why SQS could never accept it.
fn line(message: &Message) -> Result<Vec<u8>, Outcome> {
    let headers = match message.headers() {
        // The rules of SQS do not apply to an inbox.
        Ok(headers) if headers.iter().any(|(name, _)| name == "outbox:source") => headers,
        _ => preflight::check(message, MAX_BYTES, "queue").map_err(|unsendable| unsendable.outcome())?,
    };

    let body = message.payload.as_str();
    // Many JSON parsers reject an unpaired surrogate. PostgreSQL never prints a surrogate escape.
    let is_embeddable =
        body.trim_ascii().len() == body.len() && !body.contains(['\n', '\r']) && !has_surrogate_escape(body);
    let payload = serde_json::from_str::<&RawValue>(body).ok().filter(|_| is_embeddable);

    let line = serde_json::to_vec(&Line {
        id: message.id,
        aggregate_id: &message.aggregate_id,
        aggregate_type: &message.aggregate_type,
        event_type: &message.event_type,
        created_at: message.created_at.to_rfc3339_opts(SecondsFormat::Micros, true),
        headers: headers.into_iter().map(|(name, value)| (name, value.into())).collect(),
        payload,
        text: payload.is_none().then_some(body),
    });
    let mut line = line.map_err(|error| Outcome::Unclassified {
        error: format!("cannot serialize the message as JSON: {error}").into(),
    })?;
    line.push(b'\n');
    Ok(line)
}

impl Publisher for LinePublisher {
    fn destination(&self, _message: &Message) -> Option<Destination> {
        Some(self.destination.clone())
    }

    fn destinations(&self) -> Vec<Destination> {
        vec![self.destination.clone()]
    }

    /// The limits of SQS, so that batches have the same size.
    fn limits(&self, _destination: &Destination) -> Limits {
        Limits { entries: 10, bytes: MAX_BYTES }
    }

    fn size(&self, message: &Message) -> usize {
        preflight::size(message)
    }

    fn has_deduplication_window(&self, _destination: &Destination) -> bool {
        false
    }

    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        let mut lines = Vec::new();
        // Aggregates with an unwritable message, which later messages must not overtake.
        let mut held_back = HashSet::new();
        let mut outcomes = Vec::with_capacity(messages.len());

        for message in messages {
            outcomes.push(match line(message) {
                _ if held_back.contains(&message.aggregate_id) => Outcome::Untried,
                Ok(line) => {
                    lines.extend(line);
                    Outcome::published()
                }
                Err(outcome) => {
                    held_back.insert(&message.aggregate_id);
                    outcome
                }
            });
        }

        if lines.is_empty() {
            return outcomes;
        }
        if let Err(error) = self.write(lines).await {
            let error = format!("cannot write to {destination}: {error}");
            for outcome in outcomes.iter_mut().filter(|outcome| outcome.is_published()) {
                *outcome = Outcome::Unavailable { trouble: Trouble::Internal, error: error.clone().into() };
            }
        }
        outcomes
    }
}

impl Client for LinePublisher {}
