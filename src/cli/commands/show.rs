//! `outbox show`

use anyhow::Context as _;
use chrono::{DateTime, SecondsFormat, Utc};
use clap::Args;
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::cli::options::database::DatabaseArgs;
use crate::cli::output::Output;
use crate::frontend;
use crate::frontend::inbox::{identity, with_schema};
use crate::frontend::message_ref::MessageRef;
use crate::frontend::text::{self, one_line};
use crate::inbox;
use crate::inbox::Receipt;
use crate::inspect;
use crate::inspect::audit::{Answered, AuditFilter};
use crate::inspect::show::{Contents, Failure, Head, HeldBy, Original, Row};
use crate::operator;
use crate::operator::resolution::{AnswerError, Replaced};
use crate::resend;
use crate::resend::records::Resent;

/// Which message to show.
#[derive(Args, Debug)]
pub(crate) struct ShowArgs {
    /// The message id; in an inbox also `SOURCE/ID` or `/ID` with the producer's id, or `row:ID`
    #[arg(value_parser = MessageRef::parse, allow_negative_numbers = true)]
    id: MessageRef,
    /// Include payload and headers, which may contain personal data
    #[arg(long)]
    payload: bool,
}

/// Maximum audit entries to show; the latest are kept.
const ENTRIES: u32 = 100;

/// The row, its history, and its contents when they were asked for.
#[derive(Serialize)]
struct Document<'a> {
    #[serde(flatten)]
    row: &'a Row,
    #[serde(skip_serializing_if = "Option::is_none")]
    received: Option<&'a Receipt>,
    /// Operator actions, oldest first.
    history: &'a [Answered],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    resends: &'a [Resent],
    /// The first and the last 19, oldest first.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    failures: &'a [Failure],
    /// What the producer wrote, if that was invalid.
    #[serde(skip_serializing_if = "Option::is_none")]
    original: Option<&'a Original>,
    /// Replaced contents, oldest first.
    #[serde(skip_serializing_if = "Option::is_none")]
    replaced: Option<Vec<Before<'a>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    headers: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<&'a RawValue>,
}

/// The contents before a replacement.
#[derive(Serialize)]
struct Before<'a> {
    /// The audit entry of the replacement.
    audit_id: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    headers: Option<&'a RawValue>,
}

/// Prints one row.
pub(crate) async fn execute(args: ShowArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = database.open().await?;
    let id = args.id.resolve(&store).await?;
    let receipts = inbox::receipts(&store, &[id]).await?;
    let received = receipts.get(&id);
    let row = match (inspect::show(&store, id).await?, received) {
        (Some(row), _) => row,
        (None, None) => return Err(AnswerError::Unknown(id).into()),
        (None, Some(receipt)) => {
            let record = record(receipt).map(|(name, value)| format!("{name}: {value}"));
            anyhow::bail!("message {id} was purged; {}", record.join(", "))
        }
    };
    let mut history =
        inspect::audit(&store, AuditFilter { message: Some(id), ..AuditFilter::default() }, ENTRIES).await?;
    history.reverse();
    let resends = resend::resent(&store, &[id]).await?;
    let failures = inspect::failures(&store, id).await?;
    let (contents, replaced, original) = if args.payload {
        (
            inspect::contents(&store, id).await?,
            operator::replaced_contents(&store, id).await?,
            inspect::original(&store, id).await?,
        )
    } else {
        (None, Vec::new(), None)
    };
    let headers = json(contents.as_ref().map(|contents| &contents.headers))?;
    let payload = json(contents.as_ref().map(|contents| &contents.payload))?;
    let old = replaced.iter().map(|old| {
        Ok(Before {
            audit_id: old.audit_id,
            payload: json(old.payload.as_ref())?,
            headers: json(old.headers.as_ref())?,
        })
    });
    let old = old.collect::<anyhow::Result<Vec<_>>>()?;
    let document = Document {
        row: &row,
        received,
        history: &history,
        resends: &resends,
        failures: &failures,
        original: original.as_ref(),
        replaced: args.payload.then_some(old),
        headers,
        payload,
    };
    output.write_verbatim(&document, || {
        let written = original.as_ref().map(written).unwrap_or_default();
        let whole =
            [contents.as_ref().map(|contents| &contents.payload), contents.as_ref().map(|contents| &contents.headers)];
        let mut whole = whole
            .into_iter()
            .flatten()
            .chain(replaced.iter().flat_map(|old| old.payload.iter().chain(&old.headers)))
            .chain(written.iter().map(|(_, text)| text));
        let cut = if whole.any(|text| text::excerpt(text) != *text) {
            with_schema(format!(
                "\n\ntruncated to fit this terminal: `outbox show {} --payload --json` prints everything",
                row.id
            ))
        } else {
            String::new()
        };
        format!(
            "{}\n\n{}{}{cut}",
            text(&row, received, contents.as_ref(), &written),
            story(&row, &history, &replaced, &resends),
            failures_text(&failures)
        )
    })
}

/// As the text that it is: no digit of a number may change.
fn json(text: Option<&String>) -> anyhow::Result<Option<&RawValue>> {
    text.map(|text| serde_json::from_str(text)).transpose().context("read payload and headers")
}

/// What became of it, in the order of time.
fn story(row: &Row, history: &[Answered], replaced: &[Replaced], resends: &[Resent]) -> String {
    let by_itself = |at, what: &str| (at, [what, "-", "-", "-"].map(str::to_owned));
    let mut events = vec![by_itself(row.created_at, "created")];
    events.extend(row.first_tried_at.map(|at| by_itself(at, "first attempt")));
    let answered = history.iter().filter_map(|answered| answered.before["died_at"].as_str()?.parse().ok());
    events.extend(answered.chain(row.died_at).map(|at| by_itself(at, "died")));
    events
        .extend(row.done_at.map(|at| by_itself(at, if row.skip_reason.is_some() { "done, skipped" } else { "done" })));
    events.extend(history.iter().map(|answered| {
        let mut was = one_line(&before(&answered.before));
        if let Some(old) = replaced.iter().find(|old| old.audit_id == answered.id) {
            for (what, text) in [("payload", &old.payload), ("headers", &old.headers)] {
                was += &text.as_ref().map_or_else(String::new, |text| format!(", {what} {}", text::excerpt(text)));
            }
        }
        for name in ["aggregate_type", "aggregate_id", "event_type"] {
            if answered.before[name] != answered.after[name] {
                was += &one_line(&format!(", {name} {}", answered.before[name]));
            }
        }
        let why = one_line(answered.reason.as_deref().unwrap_or("-"));
        (answered.answered_at, [answered.action.clone(), one_line(&answered.answered_by), why, was])
    }));
    events.extend(resends.iter().map(|it| {
        (it.resent_at, [frontend::resend::event(it), one_line(&it.by), one_line(&it.reason), "-".to_owned()])
    }));
    events.sort_by_key(|(at, _)| *at);
    let lines = events.into_iter().map(|(at, [what, by, why, was])| [time(at), what, by, why, was]);
    text::table(["history", "event", "by", "reason", "previous state"], lines)
}

fn failures_text(failures: &[Failure]) -> String {
    if failures.is_empty() {
        return String::new();
    }
    let rows = failures.iter().map(|it| [it.number.to_string(), time(it.failed_at), one_line(&it.error)]);
    format!("\n\n{}", text::wrapped(["failure", "at", "error"], rows))
}

/// As PostgreSQL keeps it, and always as long, so that columns stay aligned.
fn time(at: DateTime<Utc>) -> String {
    at.to_rfc3339_opts(SecondsFormat::Micros, false)
}

/// The message's state before an operator action.
fn before(before: &Value) -> String {
    if before.as_object().is_some_and(serde_json::Map::is_empty) {
        return "-".to_owned();
    }
    let error = before["last_error"].as_str().map_or_else(String::new, |error| format!(": {error}"));
    let attempts = match before["attempts"].as_u64() {
        Some(1) => "1 attempt".to_owned(),
        _ => format!("{} attempts", before["attempts"]),
    };
    format!("{} after {attempts}{error}", before["status"].as_str().unwrap_or("unknown"))
}

/// As JSON strings, so that NULL, empty text and line breaks can be told apart.
fn written(original: &Original) -> Vec<(&'static str, String)> {
    let fields = [
        ("original aggregate", &original.aggregate_id),
        ("original type", &original.aggregate_type),
        ("original event", &original.event_type),
        ("original available at", &original.available_at),
        ("original headers", &original.headers),
        ("original payload", &original.payload),
    ];
    fields.map(|(name, text)| (name, Value::from(text.as_deref()).to_string())).into()
}

/// Explains the reserved header.
fn body(contents: &Contents) -> Option<&'static str> {
    match serde_json::from_str::<Value>(&contents.headers).ok()?["outbox:body"].as_str()? {
        "text" => Some("text: the content of the payload string, sent byte for byte"),
        "invalid" => Some("none until it is replaced; the original is below"),
        "erased" => Some("erased"),
        _ => None,
    }
}

fn record(receipt: &Receipt) -> [(&'static str, String); 4] {
    [
        ("producer's id", identity(receipt)),
        ("received at", time(receipt.received_at)),
        ("applied at", receipt.applied_at.map_or_else(|| "not recorded".to_owned(), time)),
        ("effect", receipt.effect.label().to_owned()),
    ]
}

fn text(
    row: &Row,
    received: Option<&Receipt>,
    contents: Option<&Contents>,
    written: &[(&'static str, String)],
) -> String {
    let mut fields = vec![
        ("id", row.id.to_string()),
        ("aggregate", one_line(&row.aggregate_id)),
        ("type", one_line(&row.aggregate_type)),
        ("event", one_line(&row.event_type)),
        ("status", row.status.to_string()),
        ("attempts", row.attempts.to_string()),
        ("created at", time(row.created_at)),
        ("available at", time(row.available_at)),
        ("waits behind", row.waits_behind.as_ref().map_or_else(|| "nothing".to_owned(), head)),
        ("held", row.held.as_ref().map_or_else(|| "no".to_owned(), |by| one_line(&held(by)))),
        ("lease version", row.lease_version.to_string()),
    ];
    fields.splice(1..1, received.into_iter().flat_map(record));
    let optional = [
        ("lease owner", row.lease_owner.clone()),
        ("lease until", row.lease_until.map(time)),
        ("last error", row.last_error.clone()),
        ("done at", row.done_at.map(time)),
        ("skipped because", row.skip_reason.clone()),
        ("broker message id", row.broker_message_id.clone()),
        ("broker sequence", row.broker_sequence.clone()),
        ("queue", row.queue.clone()),
        ("body", contents.and_then(body).map(str::to_owned)),
        ("headers", contents.map(|contents| text::excerpt(&contents.headers))),
        ("payload", contents.map(|contents| text::excerpt(&contents.payload))),
    ];
    fields.extend(optional.into_iter().filter_map(|(name, value)| Some((name, one_line(&value?)))));
    fields.extend(written.iter().map(|(name, text)| (*name, one_line(&text::excerpt(text)))));
    text::fields(fields)
}

fn held(held: &HeldBy) -> String {
    format!("its {}, by {}: {}", held.kind, held.held_by, held.reason)
}

fn head(head: &Head) -> String {
    format!("message {} ({}, available at {})", head.id, head.status, time(head.available_at))
}
