//! `outbox adopt`

use anyhow::bail;
use clap::{Args, ValueEnum};
use serde_json::json;

use crate::cli::output::Output;
use crate::cli::progress;
use crate::config::input::values::{not_blank, pair};
use crate::config::options::database::DatabaseArgs;
use crate::display::text::{self, messages, one_line};
use crate::inspect;
use crate::runtime::checks::StartupCause;
use crate::runtime::start::StartupFailed;
use crate::schema::adopt::{Decisions, Encoding, Mapping, Plan, Proposal, Removal, STEP};
use crate::store::Store;
use crate::transport::sqs::SqsPublisher;

/// The table to adopt, and how.
#[derive(Args, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
pub(crate) struct AdoptArgs {
    /// Your service's outbox table, for example `outbox_events` or `shop.outbox_events`
    #[arg(value_name = "TABLE", value_parser = not_blank)]
    table: String,
    /// Print the SQL without running it
    #[arg(long, conflicts_with = "dry_run")]
    print: bool,
    /// Test the mapping on existing rows, and report open questions; changes nothing
    #[arg(long, conflicts_with = "drop")]
    dry_run: bool,
    /// Undo the adoption: mark rows already in the outbox as sent, and drop the trigger
    #[arg(long)]
    drop: bool,
    /// Adopt even if existing rows cannot be sent; such rows become gates
    #[arg(long, conflicts_with = "accept_refusals")]
    accept_gates: bool,
    /// Change the key even if new messages could overtake undelivered ones
    #[arg(long)]
    accept_reordering: bool,
    /// Condition that selects the rows that a broken, changed or dropped adoption did not forward
    #[arg(long, value_name = "SQL", value_parser = not_blank, conflicts_with = "drop")]
    missed: Option<String>,
    /// Fail the INSERT of a row that cannot be sent, instead of making it a gate
    #[arg(long)]
    accept_refusals: bool,
    /// Use physical row order where no column determines the order of an aggregate's messages
    #[arg(long)]
    stored_order: bool,
    /// The old sender's queue; adoption fails unless it is empty
    #[arg(long, value_name = "URL", conflicts_with_all = ["print", "drop"])]
    old_queue: Option<String>,
    #[command(flatten)]
    columns: Columns,
}

/// Overrides for the detected column mapping.
#[derive(Args, Debug)]
#[command(next_help_heading = "Columns (a name, or an SQL expression in parentheses; common names are detected)")]
struct Columns {
    /// Aggregate type, for example "('order')"
    #[arg(long, value_name = "COLUMN", value_parser = not_blank)]
    aggregate_type: Option<String>,
    /// Aggregate id (the ordering key), for example "('order-' || id)"
    #[arg(long, value_name = "COLUMN", value_parser = not_blank)]
    aggregate_id: Option<String>,
    /// Event type
    #[arg(long, value_name = "COLUMN", value_parser = not_blank)]
    event_type: Option<String>,
    /// Message body
    #[arg(long, value_name = "COLUMN", value_parser = not_blank)]
    payload: Option<String>,
    /// How to convert a text or bytea payload: parse it as JSON, wrap it in a JSON string as text or
    /// base64, or send it raw, byte for byte
    #[arg(long, value_name = "ENCODING")]
    payload_as: Option<PayloadAs>,
    /// A JSON object of message attributes
    #[arg(long, value_name = "COLUMN", value_parser = not_blank)]
    headers: Option<String>,
    /// Additional message attribute; repeatable
    #[arg(long, value_name = "NAME=COLUMN", value_parser = pair)]
    header: Vec<(String, String)>,
    /// Earliest time to send the message
    #[arg(long, value_name = "COLUMN", value_parser = not_blank)]
    available_at: Option<String>,
    /// Condition that selects rows that need no order, for example "key = '*'"
    #[arg(long, value_name = "SQL", value_parser = not_blank)]
    unordered: Option<String>,
    /// Column to leave unmapped, although it looks like a delay, a header or a status; repeatable
    #[arg(long, value_name = "COLUMN", value_parser = not_blank)]
    ignore: Vec<String>,
    /// Column that orders the rows; repeatable
    #[arg(long, value_name = "COLUMN", value_parser = not_blank)]
    order_by: Vec<String>,
    /// Condition that selects unsent rows, for example "status = 'new'"; "false" copies none
    #[arg(long, value_name = "SQL", value_parser = not_blank)]
    unsent: Option<String>,
    /// How to mark a row as sent: an assignment such as "status = 'sent'", `delete`, or `nothing` if
    /// the table does not track it
    #[arg(long, value_name = "SQL", value_parser = mark)]
    mark: Option<String>,
    /// Condition that selects the rows that are messages [default: all rows]
    #[arg(long, value_name = "SQL", value_parser = not_blank)]
    only: Option<String>,
}

/// How a payload of text or bytes becomes a body.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum PayloadAs {
    Json,
    Text,
    Base64,
    Raw,
}

fn mark(text: &str) -> Result<String, String> {
    match not_blank(text)?.trim() {
        mark if ["delete", "nothing"].contains(&mark) || mark.contains('=') => Ok(mark.to_owned()),
        _ => Err("expected \"column = value\", `delete` or `nothing`".to_owned()),
    }
}

impl Columns {
    fn into_mapping(self) -> Mapping {
        let mut mapping = Mapping::default();
        mapping.aggregate_type = self.aggregate_type;
        mapping.aggregate_id = self.aggregate_id;
        mapping.event_type = self.event_type;
        mapping.payload = self.payload;
        mapping.headers = self.headers;
        mapping.available_at = self.available_at;
        mapping.unordered = self.unordered;
        mapping.order_by = self.order_by;
        mapping.unsent = self.unsent;
        mapping.mark = self.mark;
        mapping.only = self.only;

        mapping.more_headers = self.header;
        mapping.ignored = self.ignore;
        mapping.encoding = self.payload_as.map(|encoding| match encoding {
            PayloadAs::Json => Encoding::Json,
            PayloadAs::Text => Encoding::Text,
            PayloadAs::Base64 => Encoding::Base64,
            PayloadAs::Raw => Encoding::Raw,
        });
        mapping
    }
}

/// Adopts a table, previews the adoption, or undoes it.
pub(crate) async fn execute(args: AdoptArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = if args.print || args.dry_run { database.open().await? } else { database.open_to_write().await? };

    if store.is_pooled() {
        bail!(
            "the database URL points to a pooler in transaction mode, which does not preserve session \
             settings: connect directly to PostgreSQL, or use session mode"
        );
    }

    let pool = store.pool();
    if args.drop {
        return remove(&args, &store, output).await;
    }

    let schema = inspect::surroundings(&store).await?.schema.unwrap_or_default();
    let AdoptArgs { stored_order, accept_refusals, accept_gates, accept_reordering, missed, .. } = args;
    let decisions = Decisions { stored_order, accept_refusals, accept_gates, accept_reordering, missed };
    let mut plan = Plan::new(pool, &schema, &args.table, args.columns.into_mapping(), decisions).await?;

    let mut old_queue = None;
    if let Some(url) = &args.old_queue
        && let waiting @ 1.. = *old_queue.insert(SqsPublisher::waiting(url).await?)
    {
        let findings = if args.dry_run { &mut plan.findings.warnings } else { &mut plan.findings.questions };
        findings.push(format!(
            "about {} in {url}, which new ones could overtake: wait until consumers have emptied it",
            messages(waiting)
        ));
    }

    let Plan { proposal, trial, findings, .. } = &plan;
    if args.dry_run {
        let document = json!({ "columns": proposal, "trial": trial, "findings": findings, "old_queue": old_queue });
        output.write(&document, || format!("{}\n\nunsent rows: {}", report(&plan), trial.waiting))?;
    }

    let (Some(adoption), []) = (&plan.adoption, &findings.questions[..]) else {
        bail!(StartupFailed { problems: findings.questions.clone(), cause: StartupCause::Other });
    };
    if args.dry_run {
        if args.accept_refusals && !trial.refused.is_empty() {
            bail!("some rows would be rejected: correct them, or use --accept-gates instead of --accept-refusals");
        }
        return Ok(());
    }
    if args.print {
        return print(&adoption.script(pool, STEP).await?, &findings.warnings, output);
    }

    let bar = progress::bar(trial.waiting as u64, "rows copied");
    let copied = adoption.adopt(pool, STEP, |copied| bar.set_position(copied as u64)).await?;
    bar.finish_and_clear();

    output.write(&json!({ "columns": proposal, "findings": findings, "adopted": true, "copied": copied }), || {
        let first = match old_queue {
            Some(_) => "start `outbox run`, and do not start the old sender again",
            None => "do not start the old sender again; let consumers empty its queue, then start `outbox run`",
        };
        format!(
            "{}\n\nunsent rows copied: {copied}\nfrom now on, each new row is enqueued in the \
             transaction that inserts it\nnext: {first}",
            report(&plan)
        )
    })
}

async fn remove(args: &AdoptArgs, store: &Store, output: Output) -> anyhow::Result<()> {
    let removal = Removal::new(store.pool(), &args.table).await?;
    let warnings = Vec::from_iter(removal.warning().map(str::to_owned));
    if args.print {
        return print(&removal.script(), &warnings, output);
    }
    let bar = progress::bar(0, "rows marked");
    let marked = removal.run(store.pool(), STEP, |marked| bar.set_position(marked as u64)).await?;
    bar.finish_and_clear();
    output.write(&json!({ "table": args.table, "adopted": false, "marked": marked, "warnings": warnings }), || {
        let result = match removal.warning() {
            Some(warning) => format!("warning: {warning}"),
            None => format!("rows marked as sent, since they are in the outbox: {marked}"),
        };
        format!(
            "{} is no longer adopted\n{result}\n\
             next: `outbox run --drain --fail-if-left`, let consumers empty the queue, then start the old sender",
            one_line(&args.table)
        )
    })
}

fn print(sql: &str, warnings: &[String], output: Output) -> anyhow::Result<()> {
    output.write(&json!({ "sql": sql, "warnings": warnings }), || {
        let comments = warnings.iter().map(|warning| format!("-- warning: {}", one_line(warning)));
        comments.chain([sql.to_owned()]).collect::<Vec<_>>().join("\n")
    })
}

fn report(Plan { proposal, details, trial, findings, .. }: &Plan) -> String {
    let Proposal { table, aggregate_type, aggregate_id, event_type, payload, headers, order_by, unsent, mark } =
        proposal;
    let list = |items: &[String]| if items.is_empty() { "none".to_owned() } else { items.join(", ") };
    let (order_by, unused, examined) = (list(order_by), list(&findings.unused_columns), findings.examined.to_string());

    let mut fields = vec![
        ("table", table),
        ("aggregate type", aggregate_type),
        ("aggregate id", aggregate_id),
        ("event type", event_type),
        ("payload", payload),
        ("headers", headers),
        ("sorted by", &order_by),
        ("unsent if", unsent),
        ("marked as sent by", mark),
    ];
    fields.extend(details.iter().map(|(label, value)| (*label, value)));
    fields.extend([("unused columns", &unused), ("rows examined", &examined)]);
    let mut parts = vec![text::fields(fields.into_iter().map(|(label, value)| (label, one_line(value))))];

    if !trial.refused.is_empty() {
        let rows = trial
            .refused
            .iter()
            .map(|it| [it.rows.to_string(), one_line(&it.examples.join(", ")), one_line(&it.reason)]);
        parts.push(text::wrapped(["rows", "for example", "cannot be sent because"], rows));
    }

    let warnings = findings.warnings.iter().map(|warning| format!("warning: {}", one_line(warning)));
    parts.extend(warnings.reduce(|lines, line| lines + "\n" + &line));
    parts.join("\n\n")
}
