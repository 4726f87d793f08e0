//! What `outbox dev` prints: where everything is, then a line for each result.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use serde::Serialize;
use serde_json::json;

use crate::cli::output::Output;
use crate::dispatcher::finalizer::statements::Settlement;
use crate::display::text::{messages, one_line};
use crate::inspect::gates::Gate;
use crate::message::{Message, MessageId};
use crate::model::error_code::ErrorCode;
use crate::model::outcome::{Verdict, deferral_reason, without_verdict};
use crate::model::shell::shell_word;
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
    /// The database URL of each service of `outbox.toml`.
    #[serde(skip)]
    pub(super) services: BTreeMap<String, String>,
}

/// What a dispatcher's success means.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Success {
    /// An inbox has the message, and will report it.
    Silent,
    Printed,
    Applied,
}

/// With more different failures than this, all are reported again.
const MAX_FAILURES: usize = 1_000;

#[derive(Clone, Debug)]
pub(super) struct Report {
    output: Output,
    has_kept_write: Arc<AtomicBool>,
    service: Option<String>,
    schema: String,
    /// The failures that have had their line, each until the message that first had it is finished.
    failures: Arc<Mutex<HashMap<String, MessageId>>>,
}

/// Why an inbox has not sent a message to its handler.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LeftOut {
    NotListed,
    NoFunction,
}

impl Report {
    pub(super) fn new(output: Output) -> Self {
        Self { output, has_kept_write: Arc::default(), service: None, schema: String::new(), failures: Arc::default() }
    }

    /// For one outbox or inbox.
    pub(super) fn of(&self, service: Option<&str>, schema: &str) -> Self {
        Self {
            service: service.map(str::to_owned),
            schema: schema.to_owned(),
            failures: Arc::default(),
            ..self.clone()
        }
    }

    /// What selects its outbox or inbox in a command.
    pub(super) fn options(&self) -> String {
        let service = self.service.as_ref().map_or_default(|name| format!("--service={name} "));
        format!("{service}--schema={}", shell_word(&self.schema))
    }

    fn welcome_services(&self, Welcome { services, env_file, console_url, .. }: &Welcome) -> anyhow::Result<()> {
        let mut lines: Vec<_> = services.values().map(|url| format!("database  {url}")).collect();
        let file = shell_word(&env_file.to_string_lossy());
        lines.push(format!("env       . {file}    # sets each NAME_DATABASE_URL, and WEBHOOK_SECRET"));
        lines.push(format!("console   {console_url}\nready     start your services; stop with Ctrl-C"));
        let document = json!({ "services": services, "env_file": env_file, "console_url": console_url });
        self.output.write_verbatim(&document, || lines.join("\n"))
    }

    pub(super) fn welcome(&self, welcome: &Welcome) -> anyhow::Result<()> {
        if !welcome.services.is_empty() {
            return self.welcome_services(welcome);
        }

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

    pub(super) fn verdict(&self, message: &Message, settlement: &Settlement, success: Success) {
        let Some(verdict) = &settlement.verdict else { return };
        let is_deferred = settlement.error_code == Some(ErrorCode::Deferred);

        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        let is_finished = matches!(verdict, Verdict::Done { .. } | Verdict::Dead { .. });
        let is_full = failures.len() >= MAX_FAILURES;
        failures.retain(|_, first| !(is_full || is_finished && *first == message.id));

        let (result, detail) = match verdict {
            Verdict::Done { .. } if success == Success::Silent => return,
            Verdict::Done { .. } if success == Success::Printed => ("printed", message.payload.as_str()),
            Verdict::Done { .. } => ("applied", ""),
            Verdict::Defer { error, .. } if is_deferred && deferral_reason(error) == ROLLED_BACK => return,
            Verdict::Defer { error, .. } if is_deferred => ("deferred", deferral_reason(error)),
            Verdict::Backoff { error, .. } | Verdict::Defer { error, .. } => ("failed", without_verdict(error)),
            Verdict::Dead { error } => ("dead", error.as_str()),
        };

        if !is_finished {
            let Entry::Vacant(unseen) = failures.entry(format!("{} {detail}", message.event_type)) else { return };
            unseen.insert(message.id);
        }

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

    pub(super) fn gate(&self, gate: &Gate) {
        let detail = format!(
            "blocks its aggregate, with {} behind it: the console and `outbox show row:{} {}` say how to \
             resolve it",
            messages(gate.waiting as u64),
            gate.id,
            self.options(),
        );
        self.line("gate", &gate.aggregate_id, &gate.event_type, &detail);
    }

    /// These messages are only counted, so the line has no aggregate.
    pub(super) fn left_out(&self, reason: LeftOut, event_type: &str, count: u64) {
        let (state, cause) = match reason {
            LeftOut::NotListed => ("discarded", "the inbox's `event-type` list lacks this type"),
            LeftOut::NoFunction => ("skipped", "this type has no function"),
        };
        self.line(state, "-", event_type, &format!("{}, because {cause}", messages(count)));
    }

    pub(super) fn warning(&self, text: &str) {
        self.write(&json!({ "warning": text }), &format!("warning   {text}"));
    }

    fn line(&self, result: &str, aggregate_id: &str, event_type: &str, detail: &str) {
        let mut document =
            json!({ "result": result, "aggregate_id": aggregate_id, "event_type": event_type, "detail": detail });
        let name = self.service.as_ref().map_or_default(|service| format!("{service}.{}  ", self.schema));
        if !name.is_empty() {
            document["name"] = name.trim_end().into();
        }
        self.write(&document, format!("{result:<9} {name}{aggregate_id}  {event_type}  {detail}").trim_end());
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
