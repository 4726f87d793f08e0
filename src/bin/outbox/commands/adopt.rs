//! `outbox adopt`

use anyhow::bail;
use clap::{Args, ValueEnum};
use ordered_outbox::migrate::adopt::{self, Adoption, LAST_ROWS, Mark, Proposal, STEP, Trial, Wanted};
use ordered_outbox::publisher::sqs::SqsPublisher;
use serde_json::json;

use crate::options::database::DatabaseArgs;
use crate::options::values::{not_blank, pair};
use crate::output::{self, Output, messages, one_line, progress};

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
    /// Report which unsent rows, and which of the last 1,000, would be rejected and why; changes
    /// nothing
    #[arg(long, conflicts_with = "drop")]
    dry_run: bool,
    /// Undo the adoption: mark rows already in the outbox as sent, and drop the trigger
    #[arg(long)]
    drop: bool,
    /// Adopt even if some of the last 1,000 rows would be rejected; inserting such a row will then fail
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
    /// How to convert a text or bytea payload: parse it as JSON, or wrap it in a JSON string as text or
    /// base64
    #[arg(long, value_name = "ENCODING", default_value = "json")]
    payload_as: PayloadAs,
    /// A JSON object of message attributes
    #[arg(long, value_name = "COLUMN", value_parser = not_blank)]
    headers: Option<String>,
    /// Additional message attribute; repeatable
    #[arg(long, value_name = "NAME=COLUMN", value_parser = pair)]
    header: Vec<(String, String)>,
    /// Column that orders the rows; repeatable
    #[arg(long, value_name = "COLUMN", value_parser = not_blank)]
    order_by: Vec<String>,
    /// Condition that selects unsent rows, for example "status = 'new'"; "false" copies none
    #[arg(long, value_name = "SQL", value_parser = not_blank)]
    unsent: Option<String>,
    /// How to mark a row as sent: an assignment such as "status = 'sent'", `delete`, or `nothing` if
    /// the table does not track it
    #[arg(long, value_name = "SQL", value_parser = mark)]
    mark: Option<Mark>,
    /// Condition that selects the rows that are messages [default: all rows]
    #[arg(long, value_name = "SQL", value_parser = not_blank)]
    only: Option<String>,
}

/// How a payload of text or bytes becomes JSON.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum PayloadAs {
    Json,
    Text,
    Base64,
}

fn mark(text: &str) -> Result<Mark, String> {
    Ok(match not_blank(text)?.trim() {
        "delete" => Mark::Delete,
        "nothing" => Mark::Nothing,
        set if set.contains('=') => Mark::Set(set.to_owned()),
        _ => return Err("expected \"column = value\", `delete` or `nothing`".to_owned()),
    })
}

impl AdoptArgs {
    fn wanted(&self) -> Wanted {
        let Columns { aggregate_type, aggregate_id, event_type, payload, headers, unsent, mark, only, .. } =
            &self.columns;
        Wanted {
            table: self.table.clone(),
            aggregate_type: aggregate_type.clone(),
            aggregate_id: aggregate_id.clone(),
            event_type: event_type.clone(),
            payload: payload.clone(),
            payload_as: match self.columns.payload_as {
                PayloadAs::Json => adopt::PayloadAs::Json,
                PayloadAs::Text => adopt::PayloadAs::Text,
                PayloadAs::Base64 => adopt::PayloadAs::Base64,
            },
            headers: headers.clone(),
            more_headers: self.columns.header.clone(),
            order_by: self.columns.order_by.clone(),
            unsent: unsent.clone(),
            mark: mark.clone(),
            only: only.clone(),
            takes_stored_order: self.stored_order,
        }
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
        if args.print {
            let sql = adopt::take_back_script(pool, &args.table).await?;
            return output.write(&json!({ "sql": sql }), || sql.clone());
        }
        let bar = progress::bar(0, "rows marked");
        let marked = adopt::take_back(pool, &args.table, STEP, |marked| bar.set_position(marked as u64)).await?;
        bar.finish_and_clear();
        return output.write(&json!({ "table": args.table, "adopted": false, "marked": marked }), || {
            format!(
                "{} is no longer adopted\nrows marked as sent, since they are in the outbox: {marked}\n\
                 next: `outbox run --drain --fail-if-left`, let consumers empty the queue, then start the old sender",
                one_line(&args.table)
            )
        });
    }
    let schema = store.surroundings().await?.schema.unwrap_or_default();
    let adoption = Adoption::propose(pool, &schema, &args.wanted()).await?;
    if args.print {
        let sql = adoption.script(pool, STEP).await?;
        return output.write(&json!({ "sql": sql }), || sql.clone());
    }
    let proposal = adoption.proposal();
    let trial = adoption.trial(pool).await?;
    let old = match &args.old_queue {
        Some(url) => Some((url, SqsPublisher::waiting(url).await?)),
        None => None,
    };
    if args.dry_run {
        let document = json!({ "columns": proposal, "trial": trial, "old_queue": old.map(|(_, waiting)| waiting) });
        output.write(&document, || report(&proposal, &trial, old.map(|(_, waiting)| waiting)))?;
        return match problems(&trial) {
            0 => Ok(()),
            _ => bail!("not everything can be adopted: apply the remedies in the report"),
        };
    }
    if let Some((url, waiting @ 1..)) = old {
        bail!(
            "about {} in {}, which new ones could overtake: wait until consumers have emptied it",
            messages(waiting),
            one_line(url)
        );
    }
    if let [first, ..] = &trial.refused[..]
        && !args.accept_refusals
    {
        let rows: i64 = trial.refused.iter().map(|refused| refused.rows).sum();
        bail!(
            "of the last {LAST_ROWS} rows, {rows} would be rejected, and INSERTs like them would fail \
             ({}): see --dry-run, and correct the \
             producers, or add --accept-refusals",
            first.reason
        );
    }
    let bar = progress::bar(trial.waiting as u64, "rows copied");
    let copied = adoption.adopt(pool, STEP, |copied| bar.set_position(copied as u64)).await?;
    bar.finish_and_clear();
    output.write(&json!({ "columns": proposal, "adopted": true, "copied": copied }), || {
        let first = match old {
            Some(_) => "start `outbox run`, and do not start the old sender again",
            None => "do not start the old sender again; let consumers empty its queue, then start `outbox run`",
        };
        format!(
            "{}\n\nunsent rows copied: {copied}\nfrom now on, each new row is enqueued in the \
             transaction that inserts it\nnext: {first}",
            columns(&proposal)
        )
    })
}

fn columns(proposal: &Proposal) -> String {
    let Proposal { table, aggregate_type, aggregate_id, event_type, payload, headers, order_by, unsent, mark } =
        proposal;
    let order_by = if order_by.is_empty() { "none: no ordering column found".to_owned() } else { order_by.join(", ") };
    output::fields([
        ("table", one_line(table)),
        ("aggregate type", one_line(aggregate_type)),
        ("aggregate id", one_line(aggregate_id)),
        ("event type", one_line(event_type)),
        ("payload", one_line(payload)),
        ("headers", one_line(headers)),
        ("sorted by", one_line(&order_by)),
        ("unsent if", one_line(unsent)),
        ("marked as sent by", one_line(mark)),
    ])
}

/// Reasons not to adopt.
fn problems(trial: &Trial) -> usize {
    trial.refused.len() + usize::from(trial.unsorted.aggregates > 0)
}

fn report(proposal: &Proposal, trial: &Trial, old_queue: Option<u64>) -> String {
    let mut parts = vec![columns(proposal), format!("unsent rows: {}", trial.waiting)];
    if trial.unsorted.aggregates > 0 {
        parts.push(format!(
            "the order of some unsent messages is ambiguous (aggregates: {}, for example {}): let the \
             old sender send them first, name an ordering column with --order-by, or accept physical \
             row order with --stored-order",
            trial.unsorted.aggregates,
            one_line(&trial.unsorted.examples.join(", "))
        ));
    }
    if trial.refused.is_empty() {
        parts.push(format!("none of the last {LAST_ROWS} rows would be rejected"));
    } else {
        let rows = trial
            .refused
            .iter()
            .map(|it| [it.rows.to_string(), one_line(&it.examples.join(", ")), one_line(&it.reason)]);
        let table = output::wrapped(["rows", "for example", "reason for rejection"], rows);
        parts.push(format!(
            "of the last {LAST_ROWS} rows:\n{table}\nonce the table is adopted, an INSERT of such a row fails"
        ));
    }
    if let Some(waiting @ 1..) = old_queue {
        parts.push(format!(
            "about {} in the old queue, which new ones could overtake: wait until consumers have emptied it",
            messages(waiting)
        ));
    }
    parts.join("\n\n")
}
