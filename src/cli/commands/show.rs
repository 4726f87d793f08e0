//! `outbox show`

use anyhow::Context as _;
use chrono::{DateTime, SecondsFormat, Utc};
use clap::Args;
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::cli::options::connect::Connect;
use crate::cli::output::Output;
use crate::config::input::message_ref::MessageRef;
use crate::config::options::database::DatabaseArgs;
use crate::config::system::{Part, System};
use crate::display::inbox::identity;
use crate::display::suggestion::completed;
use crate::display::text::{self, one_line};
use crate::display::waits::{WaitRemedies, WaitWithCommands};
use crate::inbox::Receipt;
use crate::inbox::external::{self, Repeat};
use crate::inspect::audit::{Answered, AuditFilter};
use crate::inspect::behind::OwedMessages;
use crate::inspect::calls::{self, CallState};
use crate::inspect::chain::{self, Replayed};
use crate::inspect::show::{Contents, Failure, Head, HeldBy, Original, Row};
use crate::inspect::waits::Wait;
use crate::message::{MessageId, Status};
use crate::model::gate_kind::Guidance;
use crate::operator::resolution::{AnswerError, Replaced};
use crate::operator::unskip;
use crate::repair::resend;
use crate::repair::resend::records::Resent;
use crate::store::{Store, StoreError};
use crate::{display, inbox, inspect, operator};

mod links;

/// Which message to show.
#[derive(Args, Clone, Debug)]
pub(crate) struct ShowArgs {
    /// The message id; in an inbox also `SOURCE/ID` or `/ID` with the producer's id, or `row:ID`
    #[arg(value_parser = MessageRef::parse, allow_negative_numbers = true)]
    id: MessageRef,
    /// Include payload and headers, which may contain personal data
    #[arg(long)]
    payload: bool,
    /// Also search this outbox or inbox for the message's cause and effects; repeatable. Keys: `schema`;
    /// `url-file` or `url-env` for its database URL [default: only the schemas of this database]
    #[arg(long, value_name = "NAME[,KEY=VALUE]...", value_parser = Connect::parse)]
    connect: Vec<Connect>,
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
    /// The inboxes of direct routes that have not got it yet, although it is done.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    owed_to: &'a [&'a str],
    /// The advice for each kind of gate that a dead message is, the most serious first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    gate_kinds: Vec<&'static Guidance>,
    /// Whether it is dead, and its destination has neither confirmed nor rejected a send.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    may_have_arrived: bool,
    /// The wait for a predecessor that holds it back.
    #[serde(skip_serializing_if = "Option::is_none")]
    wait: Option<WaitWithCommands<'a>>,
    /// Its call to a provider, if that has succeeded or its key has expired.
    #[serde(skip_serializing_if = "Option::is_none")]
    call: Option<CallState>,
    /// What that call has returned, when the contents were asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    call_result: Option<&'a RawValue>,
    /// Operator actions, oldest first.
    history: &'a [Answered],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    resends: &'a [Resent],
    /// The first and the last 19, oldest first.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    failures: &'a [Failure],
    /// Dropped repeats of a provider's event that had another body, with that if it was asked for.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    changed_repeats: &'a [Repeat],
    #[serde(flatten)]
    links: &'a links::Found,
    #[serde(skip_serializing_if = "Option::is_none")]
    replay_of: Option<ReplayOf<'a>>,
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

/// The original of a replay, with its contents when they were asked for.
#[derive(Serialize)]
struct ReplayOf<'a> {
    #[serde(flatten)]
    original: &'a Replayed,
    #[serde(skip_serializing_if = "Option::is_none")]
    headers: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<&'a RawValue>,
}

impl<'a> ReplayOf<'a> {
    fn new(original: &'a Replayed, contents: Option<&'a Contents>) -> anyhow::Result<Self> {
        let headers = json(contents.map(|it| &it.headers))?;
        let payload = json(contents.map(|it| &it.payload))?;
        Ok(Self { original, headers, payload })
    }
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

/// Prints the message. Of several selected parts, each that has such a message prints its own.
pub(crate) async fn execute(mut args: ShowArgs, system: &System, output: Output) -> anyhow::Result<()> {
    let mut parts = system.selected();
    if parts.len() > 1 {
        // Each result has a heading, so a number cannot be mistaken for a producer's id.
        if let MessageRef::Number(id) = args.id {
            args.id = MessageRef::Row(id);
        }
        parts = system.having(async |store| args.id.is_in(store).await).await;
        anyhow::ensure!(!parts.is_empty(), "no outbox or inbox has this message: check the id, and --service");
    }
    let parts = parts.into_iter().map(|part| {
        let connect = [args.connect.clone(), elsewhere(system, part)].concat();
        (part, (ShowArgs { connect, ..args.clone() }, system.wait_remedies(part)))
    });
    system.one_or_each(parts, output, show).await
}

/// The parts of other services whose database URLs are known. A cause can be several services away.
fn elsewhere(system: &System, part: &Part) -> Vec<Connect> {
    let reachable = system.parts().iter().filter(|other| other.service != part.service && other.database.url().is_ok());
    reachable.map(|other| Connect::of_service(&other.service, &other.schema, None)).collect()
}

async fn show(
    (args, remedies): (ShowArgs, WaitRemedies),
    database: &DatabaseArgs,
    output: Output,
) -> anyhow::Result<()> {
    let store = database.open().await?;
    let id = args.id.resolve(&store).await?;

    let receipts = inbox::receipts(&store, &[id]).await?;
    let received = receipts.get(&id);
    let other_version = chain::replayed(&store, id).await?;
    let repeats = external::repeats(&store, id, args.payload).await?;
    let row = inspect::show(&store, id).await?.ok_or_else(|| absent(id, received, other_version.as_ref(), &repeats))?;

    let can_unskip = row.skip_reason.is_some() && received.is_some() && unskip::refusal(&store, id).await?.is_none();
    let owed = OwedMessages::read(&store, &[id]).await?;
    let owed_to = owed.inboxes(id);

    let links = links::find(&store, id, database, &args.connect).await?;
    let other_contents = match &other_version {
        Some(original) if args.payload => inspect::contents(&store, original.id).await?,
        _ => None,
    };

    let history = audit_entries(&store, id).await?;
    let resends = resend::resent(&store, &[id]).await?;
    let failures = inspect::failures(&store, id).await?;
    let kinds = inspect::gate_kinds(&store, &[id]).await?;
    let may_have_arrived = row.status == Status::Dead && !operator::may_have_arrived(&store, &[id]).await?.is_empty();
    let wait = inspect::waits::of_aggregate(&store, &row.aggregate_id).await?;
    let wait = wait.filter(|wait| wait.holds_back(id) && row.done_at.is_none());

    let call = calls::of(&store, &[id]).await?.remove(&id);
    let contents = if args.payload { inspect::contents(&store, id).await? } else { None };
    let replaced = if args.payload { operator::replaced_contents(&store, id).await? } else { Vec::new() };
    let original = if args.payload { inspect::original(&store, id).await? } else { None };
    let call_result = if args.payload { calls::result(&store, id).await? } else { None };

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
        owed_to: &owed_to,
        gate_kinds: kinds.all(id).iter().map(|kind| kind.guidance()).collect(),
        may_have_arrived,
        wait: wait.as_ref().map(|wait| remedies.document(wait)),
        call,
        call_result: json(call_result.as_ref())?,
        history: &history,
        resends: &resends,
        failures: &failures,
        changed_repeats: &repeats,
        links: &links,
        replay_of: other_version.as_ref().map(|it| ReplayOf::new(it, other_contents.as_ref())).transpose()?,
        original: original.as_ref(),
        replaced: args.payload.then_some(old),
        headers,
        payload,
    };

    output.write_verbatim(&document, || {
        let mut written = original.as_ref().map_or_default(written);
        written.extend(call_result.clone().map(|result| ("call's result", result)));
        let mut whole = contents
            .iter()
            .chain(&other_contents)
            .flat_map(|contents| [&contents.payload, &contents.headers])
            .chain(replaced.iter().flat_map(|old| old.payload.iter().chain(&old.headers)))
            .chain(repeats.iter().flat_map(|repeat| &repeat.body))
            .chain(written.iter().map(|(_, text)| text));

        let cut = if whole.any(|text| text::excerpt(text) != *text) {
            completed(format!(
                "\n\ntruncated to fit this terminal: `outbox show {} --payload --json` prints everything",
                row.id
            ))
        } else {
            String::new()
        };

        // No decision on a gate helps before the wait has ended.
        let advice = remedies.text(wait.as_slice(), 0);
        let advice = advice.or_else(|| display::gates::advice(id, kinds.all(id), args.payload)).or_else(|| {
            can_unskip.then(|| format!("To have it applied after all, run `outbox unskip row:{id} --reason TEXT`."))
        });
        let advice = advice.map_or_default(|advice| format!("\n\n{}", completed(advice)));
        let doubt = if may_have_arrived { format!("\n\n{}", display::gates::UNCONFIRMED_SEND) } else { String::new() };

        format!(
            "{}{}\n\n{}{}{}{}{doubt}{advice}{cut}",
            text(&row, received, &owed_to, wait.as_ref(), call, contents.as_ref(), &written),
            other_version.as_ref().map_or_default(|it| replayed_text(id, it, other_contents.as_ref())),
            story(&row, &history, &replaced, &resends),
            failures_text(&failures),
            repeats_text(&repeats),
            links.text()
        )
    })
}

/// Oldest first. Those from before a late message moved this one are under its former ids.
async fn audit_entries(store: &Store, id: MessageId) -> Result<Vec<Answered>, StoreError> {
    let mut entries = Vec::new();
    let mut next = Some(id);
    while let Some(id) = next {
        let of_id = inspect::audit(store, AuditFilter { message: Some(id), ..AuditFilter::default() }, ENTRIES).await?;
        let moves = of_id.iter().filter(|entry| entry.action == "reorder");
        next = moves.filter_map(|entry| entry.before["id"].as_i64()).find(|former_id| *former_id < id);
        entries.extend(of_id);
    }
    entries.reverse();
    Ok(entries)
}

/// Why a message has no row.
fn absent(id: MessageId, received: Option<&Receipt>, replayed: Option<&Replayed>, repeats: &[Repeat]) -> anyhow::Error {
    match (received, replayed.filter(|it| it.is_replay_dropped)) {
        (None, _) => AnswerError::Unknown(id).into(),
        (Some(receipt), Some(original)) => anyhow::anyhow!(
            "{} was dropped at {} as a replay of {}, which has the same cause and contents: see `outbox show row:{}`",
            identity(receipt),
            time(receipt.received_at),
            reference(original),
            original.id
        ),
        (Some(receipt), None) => {
            let record = record(receipt).map(|(name, value)| format!("{name}: {value}"));
            let changed: i64 = repeats.iter().map(|repeat| repeat.deliveries).sum();
            let changed = if changed > 0 { format!(", repeats with another body: {changed}") } else { String::new() };
            anyhow::anyhow!("message {id} was purged; {}{changed}", record.join(", "))
        }
    }
}

fn reference(original: &Replayed) -> String {
    let row = format!("row:{}", original.id);
    original.received.as_ref().map_or_else(|| row.clone(), |receipt| format!("{} ({row})", identity(receipt)))
}

/// The other version of the replay `id`.
fn replayed_text(id: MessageId, original: &Replayed, contents: Option<&Contents>) -> String {
    let mut fields = vec![("replay of", reference(original))];
    fields.extend(original.received.as_ref().map(|it| ("its effect", it.effect.label().to_owned())));
    if let Some(row) = &original.message {
        fields.extend(
            [("its aggregate", &row.aggregate_id), ("its event", &row.event_type)]
                .map(|(name, it)| (name, one_line(it))),
        );
        fields.push(("its status", row.status.to_string()));
    }
    match contents {
        Some(contents) => {
            fields.extend(body(contents).map(|body| ("its body", body.to_owned())));
            let texts = [("its headers", &contents.headers), ("its payload", &contents.payload)];
            fields.extend(texts.map(|(name, it)| (name, one_line(&text::excerpt(it)))));
        }
        None if original.message.is_none() => fields.push(("its payload", "purged".to_owned())),
        None => fields.push(("its payload", completed(format!("`outbox show row:{id} --payload` prints both")))),
    }
    format!("\n\n{}", text::fields(fields))
}

/// Embeds JSON verbatim, so that no digit of a number changes.
fn json(text: Option<&String>) -> anyhow::Result<Option<&RawValue>> {
    text.map(|text| serde_json::from_str(text)).transpose().context("read payload and headers")
}

/// The message's history, in the order of time.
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
        for name in ["id", "aggregate_type", "aggregate_id", "event_type"] {
            if answered.before[name] != answered.after[name] {
                was += &one_line(&format!(", {name} {}", answered.before[name]));
            }
        }
        let why = one_line(answered.reason.as_deref().unwrap_or("-"));
        (answered.answered_at, [answered.action.clone(), one_line(&answered.answered_by), why, was])
    }));

    events.extend(resends.iter().map(|it| {
        (it.resent_at, [display::resend::event(it), one_line(&it.by), one_line(&it.reason), "-".to_owned()])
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

fn repeats_text(repeats: &[Repeat]) -> String {
    if repeats.is_empty() {
        return String::new();
    }
    let rows = repeats.iter().map(|it| {
        let body = it.body.as_ref().map_or_else(|| "add --payload".to_owned(), |body| one_line(&text::excerpt(body)));
        [it.deliveries.to_string(), time(it.last_at), body]
    });
    format!("\n\n{}", text::table(["dropped repeats", "last at", "their other body"], rows))
}

/// A time with PostgreSQL's precision and a fixed length, so that columns stay aligned.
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
    owed_to: &[&str],
    wait: Option<&Wait>,
    call: Option<CallState>,
    contents: Option<&Contents>,
    written: &[(&'static str, String)],
) -> String {
    let status = match owed_to {
        [] => status_label(row.id, row.status, wait).to_owned(),
        inboxes => format!("{}, but still owed to {}", row.status, one_line(&inboxes.join(", "))),
    };

    let mut fields = vec![
        ("id", row.id.to_string()),
        ("aggregate", one_line(&row.aggregate_id)),
        ("type", one_line(&row.aggregate_type)),
        ("event", one_line(&row.event_type)),
        ("status", status),
        ("attempts", row.attempts.to_string()),
        ("created at", time(row.created_at)),
        ("available at", time(row.available_at)),
        ("waits behind", row.waits_behind.as_ref().map_or_else(|| "nothing".to_owned(), |it| head(it, wait))),
        ("held", row.held.as_ref().map_or_else(|| "no".to_owned(), |by| one_line(&held(by)))),
        ("lease version", row.lease_version.to_string()),
    ];
    fields.splice(1..1, received.into_iter().flat_map(record));

    let optional = [
        ("lease owner", row.lease_owner.clone()),
        ("lease until", row.lease_until.map(time)),
        ("last error", row.last_error.clone()),
        ("call", call.map(display::calls::sentence)),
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

fn head(head: &Head, wait: Option<&Wait>) -> String {
    let status = status_label(head.id, head.status, wait);
    format!("message {} ({status}, available at {})", head.id, time(head.available_at))
}

/// A message that waits for a predecessor is stored as dead, but needs no decision.
fn status_label(id: MessageId, status: Status, wait: Option<&Wait>) -> &'static str {
    if status == Status::Dead && wait.is_some_and(|wait| wait.holds_back(id)) { "waiting" } else { status.as_str() }
}
