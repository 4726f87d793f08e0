//! What `outbox dev` prints: where everything is, then a line for each result.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde::Serialize;
use serde_json::json;

use super::folder::shell_word;
use crate::cli::output::Output;
use crate::display::text::{messages, one_line};
use crate::inspect::gates::Gate;
use crate::message::Message;
use crate::model::outcome::{DEFERRED, Verdict, without_verdict};
use crate::store::quoted;

/// Why `--chaos` defers a message. That gets no line.
pub(super) const ROLLED_BACK: &str = "--chaos rolled the handler's transaction back";

/// The first output.
#[derive(Default, Serialize)]
pub(super) struct Welcome {
    /// Only of the server that `dev` has started. The user's own may have a real password.
    pub(super) database_url: Option<String>,
    pub(super) database: String,
    pub(super) outbox_schema: String,
    pub(super) inbox_schema: String,
    pub(super) env_file: PathBuf,
    pub(super) console_url: String,
    /// Set if `PATH` has none.
    #[serde(skip)]
    pub(super) psql: Option<PathBuf>,
    #[serde(skip)]
    pub(super) has_handler: bool,
    #[serde(skip)]
    pub(super) has_chaos: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Report {
    output: Output,
    has_kept_write: Arc<AtomicBool>,
}

impl Report {
    pub(super) fn new(output: Output) -> Self {
        Self { output, has_kept_write: Arc::default() }
    }

    pub(super) fn welcome(&self, welcome: &Welcome) -> anyhow::Result<()> {
        let Welcome { database_url, database, outbox_schema, inbox_schema, env_file, console_url, .. } = welcome;
        let psql = welcome.psql.as_ref().map_or("psql".to_owned(), |path| shell_word(&path.to_string_lossy()));
        let enqueue = if outbox_schema == "public" { String::new() } else { identifier(outbox_schema) + "." };
        let enqueue = format!(
            "SELECT {enqueue}outbox_enqueue('order', 'order-42', 'OrderPaid', jsonb_build_object('cents', 1999))"
        );
        let enqueue: String =
            enqueue.chars().flat_map(|c| "\"$`\\".contains(c).then_some('\\').into_iter().chain([c])).collect();
        let mut lines = vec![
            format!("database  {}", database_url.as_ref().unwrap_or(database)),
            format!("schemas   {outbox_schema} (outbox), {inbox_schema} (inbox)"),
            if welcome.has_handler {
                format!("handler   must commit SELECT {}.outbox_apply(idempotencykey)", identifier(inbox_schema))
            } else {
                "handler   none: messages are printed, and count as applied; add one with --webhook URL".to_owned()
            },
            format!(
                "env       . {}    # sets {}WEBHOOK_SECRET",
                shell_word(&env_file.to_string_lossy()),
                if database_url.is_some() { "DATABASE_URL and " } else { "" }
            ),
            format!("console   {console_url}"),
            "ready     stop with Ctrl-C; send a message with".to_owned(),
            format!("{psql} {} -c \"{enqueue}\"", database_url.as_deref().unwrap_or("\"$DATABASE_URL\"")),
        ];
        if welcome.has_chaos {
            let line = "chaos     each message is rolled back, then arrives four times; check that it took effect once";
            lines.insert(3, line.to_owned());
        }
        self.output.write_verbatim(welcome, || lines.iter().map(|line| one_line(line)).collect::<Vec<_>>().join("\n"))
    }

    pub(super) fn verdict(&self, message: &Message, verdict: &Verdict, shows_payload: bool) {
        let (result, detail) = match verdict {
            Verdict::Done { .. } if shows_payload => ("printed", message.payload.as_str()),
            Verdict::Done { .. } => ("applied", ""),
            Verdict::Defer { error, .. } if error.strip_prefix(DEFERRED) == Some(ROLLED_BACK) => return,
            Verdict::Defer { error, .. } if error.starts_with(DEFERRED) => ("deferred", &error[DEFERRED.len()..]),
            Verdict::Backoff { error, .. } | Verdict::Defer { error, .. } => ("failed", without_verdict(error)),
            Verdict::Dead { error } => ("dead", error.as_str()),
        };
        let hint = if detail.starts_with("HTTP 401") {
            " (does the handler have WEBHOOK_SECRET of the env file?)"
        } else {
            ""
        };
        self.message(result, message, &format!("{detail}{hint}"));
    }

    pub(super) fn message(&self, result: &str, message: &Message, detail: &str) {
        self.line(result, &message.aggregate_id, &message.event_type, detail);
    }

    pub(super) fn kept_write(&self, message: &Message, tables: &str) {
        self.has_kept_write.store(true, Ordering::Relaxed);
        let detail = format!(
            "a rollback did not undo its write to {tables}, so a retry repeats that: write and enqueue only \
             through the handler's transaction"
        );
        self.message("unsafe", message, &detail);
    }

    /// Fails if there was a line `unsafe`, so that a script notices it.
    pub(super) fn conclude(&self) -> anyhow::Result<()> {
        anyhow::ensure!(
            !self.has_kept_write.load(Ordering::Relaxed),
            "the handler wrote outside its transaction: the lines that start with `unsafe` name the tables"
        );
        Ok(())
    }

    pub(super) fn gate(&self, schema: &str, gate: &Gate) {
        let detail = format!(
            "blocks its aggregate, with {} behind it: retry or skip it in the console, or run `outbox retry {} \
             --schema={} --reason=fixed`",
            messages(gate.waiting as u64),
            gate.id,
            shell_word(schema),
        );
        self.line("gate", &gate.aggregate_id, &gate.event_type, &detail);
    }

    pub(super) fn warning(&self, text: &str) {
        self.write(&json!({ "warning": text }), &format!("warning   {text}"));
    }

    fn line(&self, result: &str, aggregate_id: &str, event_type: &str, detail: &str) {
        let document =
            json!({ "result": result, "aggregate_id": aggregate_id, "event_type": event_type, "detail": detail });
        self.write(&document, format!("{result:<9} {aggregate_id}  {event_type}  {detail}").trim_end());
    }

    /// A closed terminal is no reason to stop delivering.
    fn write(&self, document: &impl Serialize, text: &str) {
        self.output.write_verbatim(document, || one_line(text)).ok();
    }
}

fn identifier(name: &str) -> String {
    let is_plain = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
    if is_plain { name.to_owned() } else { quoted(name) }
}
