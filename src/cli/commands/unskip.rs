//! `outbox unskip`

use anyhow::{Context as _, bail, ensure};
use clap::{ArgGroup, Args};
use serde::Serialize;

use crate::cli::options::by::By;
use crate::cli::output::Output;
use crate::cli::progress;
use crate::cli::resolve::{confirm, listed};
use crate::config::input::message_ref::MessageRef;
use crate::config::input::values::{name, not_blank};
use crate::config::options::database::DatabaseArgs;
use crate::display::text::{exact_name, messages};
use crate::inbox::{self, external};
use crate::message::MessageId;
use crate::operator::unskip::{Appended, Refusal, refusal, unskip};
use crate::store::Store;

/// Which of a provider's skipped events to apply after all.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("events").args(["id", "event_type"]).required(true))]
pub(crate) struct UnskipArgs {
    /// The event, as `SOURCE/ID` with the provider's id, or as `row:ID`
    #[arg(value_parser = MessageRef::parse, allow_negative_numbers = true)]
    id: Option<MessageRef>,
    /// All events that were skipped because this type had no function; repeatable. It leaves out those
    /// that an operator has skipped or acknowledged
    #[arg(long, value_name = "NAME", value_parser = name)]
    event_type: Vec<String>,
    /// Reason, for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: String,
    /// Show what would be unskipped, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    by: By,
}

#[derive(Serialize)]
struct Document {
    unskipped: Vec<Unskipped>,
    dry_run: bool,
}

#[derive(Serialize)]
struct Unskipped {
    id: MessageId,
    /// A dry run has none.
    #[serde(flatten)]
    copy: Option<Appended>,
}

/// Appends a copy of each event to its aggregate, in the order of their arrival.
pub(crate) async fn execute(args: UnskipArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = if args.dry_run { database.open().await? } else { database.open_to_write().await? };
    ensure!(
        inbox::is_inbox(&store).await?,
        "this is an outbox, where a skip is final: enqueue a new message, or select an inbox with --schema"
    );

    let ids = match &args.id {
        Some(reference) => vec![one(&store, reference).await?],
        None => of_types(&store, &args.event_type).await?,
    };

    if args.id.is_none() && !args.dry_run && !args.yes {
        let question = format!(
            "this sends {} to the handler, and each blocks its aggregate if its type still has no function",
            messages(ids.len() as u64)
        );
        confirm(&question, ids.len(), "unskipped")?;
    }

    let dry_run = args.dry_run;
    let unskipped = if dry_run {
        ids.into_iter().map(|id| Unskipped { id, copy: None }).collect()
    } else {
        copy_all(&store, ids, args).await?
    };

    let document = Document { unskipped, dry_run };
    output.write(&document, || text(&document))
}

async fn one(store: &Store, reference: &MessageRef) -> anyhow::Result<MessageId> {
    let id = reference.resolve(store).await?;
    refusal(store, id).await?.map_or(Ok(id), |refusal| Err(refused(id, refusal)))
}

fn refused(id: MessageId, refusal: Refusal) -> anyhow::Error {
    anyhow::anyhow!("message {id} cannot be unskipped, because {refusal}; see `outbox show row:{id}`")
}

async fn of_types(store: &Store, event_types: &[String]) -> anyhow::Result<Vec<MessageId>> {
    let known = external::unhandled(store).await?;
    if let Some(unknown) = event_types.iter().find(|name| known.iter().all(|it| it.event_type != **name)) {
        bail!(
            "{} has no unhandled event, so nothing was unskipped: `outbox status` lists the types. For an event \
             that an operator has skipped or acknowledged, pass its id",
            exact_name(unknown)
        );
    }
    Ok(external::unhandled_ids(store, event_types).await?)
}

/// Each has a transaction of its own, so that it never holds one aggregate's guard while it waits for another.
async fn copy_all(store: &Store, ids: Vec<MessageId>, args: UnskipArgs) -> anyhow::Result<Vec<Unskipped>> {
    let by = args.by.name();
    let bar = progress::bar(ids.len() as u64, "unskipped");
    let mut unskipped = Vec::new();
    for id in ids {
        let result = unskip(store, id, &by, &args.reason).await.with_context(|| {
            format!("{} unskipped before it failed, run it again for the rest", messages(unskipped.len() as u64))
        })?;
        match result {
            Ok(copy) => unskipped.push(Unskipped { id, copy: Some(copy) }),
            // Another operator runs the same command.
            Err(Refusal::Copied) if args.id.is_none() => {}
            Err(refusal) => return Err(refused(id, refusal)),
        }
        bar.inc(1);
    }
    bar.finish_and_clear();
    Ok(unskipped)
}

fn text(Document { unskipped, dry_run }: &Document) -> String {
    let ids: Vec<_> = unskipped.iter().map(|it| it.id).collect();
    if *dry_run {
        return format!("would be unskipped: {}", counted(&ids));
    }
    let copies = unskipped.iter().filter_map(|it| it.copy);
    let pending: Vec<_> = copies.clone().filter(|it| !it.is_gate).map(|it| it.copy_id).collect();
    let gates: Vec<_> = copies.filter(|it| it.is_gate).map(|it| it.copy_id).collect();
    let mut lines = vec![format!("unskipped: {}", counted(&ids))];
    if !pending.is_empty() {
        lines.push(format!("copied for the handler, behind any later messages: {}", counted(&pending)));
    }
    if !gates.is_empty() {
        lines.push(format!(
            "copied as a gate, which waits for your decision: {}; see `outbox blocked`",
            counted(&gates)
        ));
    }
    lines.join("\n")
}

fn counted(ids: &[MessageId]) -> String {
    format!("{}{}", messages(ids.len() as u64), listed(ids))
}
