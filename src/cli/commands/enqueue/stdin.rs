//! `outbox enqueue FILE` and `--stdin`: JSON lines, one transaction a chunk.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;

use anyhow::{Context as _, anyhow};
use clap::Args;

use super::Written;
use super::lines::{Chunk, LineError, Lines};
use crate::cli::output::Output;
use crate::cli::progress;
use crate::config::options::database::DatabaseArgs;
use crate::config::options::usage::BadUsage;
use crate::display::sentence::sentence;
use crate::display::text::messages;
use crate::encoding::stream::as_utf_8;
use crate::enqueue::{EnqueueError, enqueue_many};
use crate::message::{MessageId, NewMessage};
use crate::store::Store;

/// The options that describe one message.
const ONE_MESSAGE: [&str; 8] =
    ["aggregate_type", "aggregate_id", "event_type", "payload", "payload_file", "header", "available_at", "unordered"];

/// Many messages at once.
#[derive(Args, Debug)]
#[command(next_help_heading = "Many messages")]
pub(crate) struct StdinArgs {
    /// Read one JSON object per line from standard input: `{"aggregate_type": STRING, "aggregate_id":
    /// STRING, "event_type": STRING, "payload": JSON, "headers": {NAME: STRING}, "available_at": TIME,
    /// "ordered": BOOLEAN}`; the last three are optional
    #[arg(long, conflicts_with_all = ONE_MESSAGE)]
    stdin: bool,
    /// File with such lines; `-` is standard input
    #[arg(value_name = "FILE", conflicts_with_all = ONE_MESSAGE)]
    file: Option<PathBuf>,
    /// Maximum messages per transaction, 1 to 10000
    #[arg(long, value_name = "MESSAGES", default_value_t = 1_000)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=10_000))]
    chunk_size: u32,
    /// Skip this many lines, to resume after a rejected line
    #[arg(long, value_name = "LINES", default_value_t = 0)]
    skip_lines: u64,
}

impl StdinArgs {
    /// Whether messages come as JSON lines.
    pub(crate) const fn is_chosen(&self) -> bool {
        self.stdin || self.file.is_some()
    }

    /// The input, and its name for errors.
    fn open(&self) -> anyhow::Result<(Box<dyn BufRead>, String)> {
        let Some(path) = self.file.as_ref().filter(|path| path.as_os_str() != "-") else {
            let input = as_utf_8(io::stdin().lock()).context("cannot read messages from standard input")?;
            return Ok((input, "standard input".to_owned()));
        };
        if self.stdin {
            return Err(BadUsage::new("a file and --stdin are both given: keep one of them").into());
        }
        let place = path.display().to_string();
        let input = File::open(path).and_then(|file| as_utf_8(BufReader::new(file)));
        Ok((input.with_context(|| BadUsage::new(format!("cannot read messages from {place}")))?, place))
    }
}

/// Why a chunk was not written.
enum ChunkError {
    /// One line of it is to blame.
    Line(LineError),
    /// The database failed before the commit.
    Failed(anyhow::Error),
    /// The reply to the commit is missing.
    Unknown(anyhow::Error),
}

/// Writes every line; stops at the first one that is refused.
pub(crate) async fn execute(args: &StdinArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let (input, place) = args.open()?;
    let store = database.open_to_write().await?;

    let mut lines = Lines::new(input, args.skip_lines);
    let progress = progress::counter("enqueued");
    let mut done = Written::default();
    let mut committed = args.skip_lines;

    let result = loop {
        // a chunk is read to its end before its transaction begins: a slow writer holds no snapshot open
        let chunk = match lines.next_chunk(args.chunk_size as usize) {
            Ok(Some(chunk)) => chunk,
            Ok(None) => break Ok(()),
            Err(error) => break Err(ChunkError::Line(error)),
        };
        match write(&store, &chunk).await {
            Ok(ids) => done.add(&ids),
            Err(error) => break Err(error),
        }
        committed = chunk.last_line;
        progress.set_position(done.enqueued);
    };

    progress.finish_and_clear();
    result.map_err(|error| stopped(error, args.skip_lines, committed))?;

    if done.enqueued == 0 {
        return Err(match args.skip_lines {
            0 => anyhow!("{place} contains no messages: write one JSON object per line"),
            skipped => anyhow!("{place} contains no messages after line {skipped}: use a smaller --skip-lines"),
        });
    }

    output.write(&done, || match (done.first_id, done.last_id) {
        (Some(first), Some(last)) => format!("enqueued {}, ids {first} to {last}", messages(done.enqueued)),
        _ => format!("enqueued {}", messages(done.enqueued)),
    })
}

async fn write(store: &Store, chunk: &Chunk) -> Result<Vec<MessageId>, ChunkError> {
    let failed = |error: anyhow::Error| ChunkError::Failed(error.context(format!("lines {}", chunk.range())));
    let mut tx = store.transaction().await.map_err(|error| failed(error.into()))?;
    match enqueue_many(&mut tx, &chunk.messages).await {
        Ok(ids) => {
            tx.commit().await.map_err(|error| {
                ChunkError::Unknown(anyhow::Error::from(error).context(format!("commit of lines {}", chunk.range())))
            })?;
            Ok(ids)
        }
        Err(error) => {
            // Release the pool's only connection before searching for the invalid message.
            drop(tx);
            match culprit(store, &chunk.messages).await {
                Some((index, reason)) => {
                    Err(ChunkError::Line(LineError { line: chunk.line_of(index), reason: reason.to_string() }))
                }
                None => Err(failed(error.into())),
            }
        }
    }
}

/// Finds the message that PostgreSQL rejects although it is valid JSON (a number with 200,000 digits,
/// say). A multi-row insert does not identify it, so this inserts one at a time and rolls back.
async fn culprit(store: &Store, messages: &[NewMessage]) -> Option<(usize, EnqueueError)> {
    let mut tx = store.transaction().await.ok()?;
    for (index, message) in messages.iter().enumerate() {
        if let Err(error) = crate::enqueue::enqueue(&mut tx, message).await {
            return Some((index, error));
        }
    }
    None
}

/// What went wrong, what is safe, and how to continue.
fn stopped(error: ChunkError, skipped: u64, committed: u64) -> anyhow::Error {
    let safe = match committed - skipped {
        0 => "nothing was written".to_owned(),
        1 => format!("line {committed} is written, continue with --skip-lines {committed}"),
        _ => format!("lines {} to {committed} are written, continue with --skip-lines {committed}", skipped + 1),
    };
    match error {
        ChunkError::Line(LineError { line, reason }) => anyhow!("line {line}: {reason}; {safe}"),
        ChunkError::Failed(error) => anyhow!("{}; {safe}", sentence(&error)),
        ChunkError::Unknown(error) => {
            anyhow!("{}; the commit may have succeeded, check before retrying; before it, {safe}", sentence(&error))
        }
    }
}
