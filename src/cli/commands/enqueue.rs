//! `outbox enqueue`

use std::path::PathBuf;

use anyhow::{Context as _, anyhow, bail};
use chrono::{DateTime, Utc};
use clap::Args;
use serde::Serialize;

use self::stdin::StdinArgs;
use crate::cli::output::Output;
use crate::config::input::payload::read_payload;
use crate::config::input::time::time;
use crate::config::input::values::{name, pair};
use crate::config::options::database::DatabaseArgs;
use crate::config::options::usage::BadUsage;
use crate::display::text::precise_time;
use crate::encoding::without_mark;
use crate::message::validation::json;
use crate::message::{MessageId, NewMessage};
use crate::store::Store;

mod line;
mod lines;
mod stdin;

/// What to write.
#[derive(Args, Debug)]
#[command(next_help_heading = "One message")]
pub(crate) struct EnqueueArgs {
    /// Aggregate type, for example `order`; selects the queue or topic
    #[arg(long, value_name = "NAME", value_parser = name, required_unless_present_any = ["stdin", "file"])]
    aggregate_type: Option<String>,
    /// Ordering key and message group id, for example `order-42`; 1-128 ASCII letters, digits and
    /// punctuation
    #[arg(long, value_name = "ID", value_parser = name, required_unless_present_any = ["stdin", "file"])]
    aggregate_id: Option<String>,
    /// Event type, for example `OrderPlaced`
    #[arg(long, value_name = "NAME", value_parser = name, required_unless_present_any = ["stdin", "file"])]
    event_type: Option<String>,
    /// Message body, as one JSON value
    #[arg(long, value_name = "JSON", required_unless_present_any = ["stdin", "file", "payload_file"])]
    #[arg(allow_hyphen_values = true, conflicts_with = "payload_file")]
    payload: Option<String>,
    /// Read the body from this file; `-` is standard input
    #[arg(long, value_name = "PATH")]
    payload_file: Option<PathBuf>,
    /// Message attribute; repeatable
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
    header: Vec<(String, String)>,
    /// Earliest time to send, for example `2027-01-31T08:00:00Z`; also delays the aggregate's later
    /// messages
    #[arg(long, value_name = "TIME", value_parser = time)]
    available_at: Option<DateTime<Utc>>,
    /// Exempt the message from ordering: it neither waits for nor blocks others of its aggregate
    #[arg(long)]
    unordered: bool,
    #[command(flatten)]
    stdin: StdinArgs,
}

/// Writes one message, or as many as there are lines.
pub(crate) async fn execute(args: EnqueueArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    if args.stdin.is_chosen() {
        return stdin::execute(&args.stdin, database, output).await;
    }
    let message = args.message()?;
    message.validate()?;
    json::check(&message.payload).map_err(|reason| anyhow!("payload {reason}"))?;
    let id = write_one(&database.open_to_write().await?, &message).await?;
    output.write(&Written { enqueued: 1, first_id: Some(id), last_id: Some(id) }, || {
        let due = message.available_at.map_or_else(String::new, |at| format!(", due {}", precise_time(at)));
        format!("enqueued message {id} of {}{due}", message.aggregate_id)
    })
}

async fn write_one(store: &Store, message: &NewMessage) -> anyhow::Result<MessageId> {
    let mut tx = store.transaction().await.context("begin")?;
    // there is one message, so its place in the call is no news
    let id = crate::enqueue::enqueue(&mut tx, message).await.context("the message was not written")?;
    tx.commit().await.context("the message may have been written, check before retrying: commit")?;
    Ok(id)
}

impl EnqueueArgs {
    fn message(self) -> anyhow::Result<NewMessage> {
        let payload = match (self.payload, &self.payload_file) {
            (Some(payload), _) => without_mark(&payload).to_owned(),
            (None, Some(path)) => read_payload(path)?,
            (None, None) => bail!("no payload is given: use --payload or --payload-file"),
        };
        // clap has seen to it that the three names are there
        let [aggregate_type, aggregate_id, event_type] =
            [self.aggregate_type, self.aggregate_id, self.event_type].map(Option::unwrap_or_default);
        let mut message = NewMessage::from_json(aggregate_type, aggregate_id, event_type, payload);
        message.available_at = self.available_at;
        message.ordered = !self.unordered;
        for (name, value) in self.header {
            if message.headers.insert(name.clone(), value).is_some() {
                return Err(BadUsage::new(format!("header `{name}` is given twice: keep one of them")).into());
            }
        }
        Ok(message)
    }
}

/// What was written.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Written {
    /// Messages.
    pub(crate) enqueued: u64,
    /// Id of the first.
    pub(crate) first_id: Option<MessageId>,
    /// Id of the last.
    pub(crate) last_id: Option<MessageId>,
}

impl Written {
    /// The next ones.
    pub(crate) fn add(&mut self, ids: &[MessageId]) {
        self.enqueued += ids.len() as u64;
        self.first_id = self.first_id.or_else(|| ids.first().copied());
        self.last_id = ids.last().copied().or(self.last_id);
    }
}
