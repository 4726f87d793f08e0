//! `outbox consumer add`

use std::time::Duration;

use anyhow::ensure;
use chrono::{DateTime, Utc};
use clap::Args;
use serde_json::json;

use super::{aggregate_type, listed_types};
use crate::cli::options::by::By;
use crate::cli::options::consumer::{ConsumerName, Routed};
use crate::cli::output::Output;
use crate::cli::resolve::confirm;
use crate::config::input::time::moment;
use crate::config::input::values::{bare, not_blank};
use crate::config::options::database::DatabaseArgs;
use crate::config::options::usage::BadUsage;
use crate::config::system::System;
use crate::display::consumers::{owed, removal};
use crate::display::text::precise_time;
use crate::model::moment::Moment;
use crate::model::target::HoldKind;
use crate::registry;
use crate::registry::consumers::changes::{self, ALL_TYPES, History, Start};
use crate::registry::consumers::{self, Backlog, Consumer, ConsumerRoute};
use crate::store::{Store, StoreError};

const NOW: Start = Start::Since(Moment::Ago(Duration::ZERO));

/// Which inbox starts, and with which messages.
#[derive(Args, Clone, Debug)]
pub(super) struct AddArgs {
    /// Its service in outbox.toml, or its name on the route: inbox:SCHEMA or inbox:SCHEMA@NAME
    #[arg(value_parser = ConsumerName::parse)]
    inbox: ConsumerName,
    /// Its first messages: `now`, `all` that are not purged, or those sent since a time or within a duration
    #[arg(long, value_name = "now|all|TIME|DURATION", value_parser = start)]
    from: Start,
    /// An aggregate type of its route, or `*` if that has all; repeatable. outbox.toml supplies them
    #[arg(long, value_name = "TYPE", value_parser = aggregate_type)]
    aggregate_type: Vec<String>,
    /// Reason for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank, required_unless_present = "dry_run")]
    reason: Option<String>,
    #[command(flatten)]
    by: By,
    /// Count its past messages, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Skip the prompt that appears if the inbox has newer messages already
    #[arg(long)]
    yes: bool,
}

fn start(text: &str) -> Result<Start, String> {
    match bare(text).to_ascii_lowercase().as_str() {
        "now" => Ok(NOW),
        "all" => Ok(Start::All),
        _ => moment(text).map(Start::Since).map_err(|cause| format!("{cause}; or write `now` or `all`")),
    }
}

pub(super) async fn execute(args: AddArgs, system: &System, output: Output) -> anyhow::Result<()> {
    let mut senders = if system.has_file {
        args.inbox.senders(system)?
    } else if args.aggregate_type.is_empty() {
        let remedy = "name each aggregate type of its route with --aggregate-type, or pass `*` if the route has all";
        return Err(BadUsage::new(remedy).into());
    } else {
        let inbox = args.inbox.on_route()?.to_owned();
        vec![(system.one_part()?, Routed { inbox, aggregate_types: args.aggregate_type.clone() })]
    };
    let is_routed = |name: &&String| senders.iter().any(|(_, routed)| routed.aggregate_types.contains(name));
    if let Some(name) = args.aggregate_type.iter().find(|name| !is_routed(name)) {
        let (name, inbox) = (listed_types(std::slice::from_ref(name)), &args.inbox);
        return Err(BadUsage::new(format!("outbox.toml does not route {name} to {inbox}: correct one of them")).into());
    }
    for (_, routed) in &mut senders {
        routed.aggregate_types.retain(|name| args.aggregate_type.is_empty() || args.aggregate_type.contains(name));
    }
    senders.retain(|(_, routed)| !routed.aggregate_types.is_empty());
    system.one_or_each(senders.into_iter().map(|(outbox, routed)| (outbox, (&args, routed))), output, add).await
}

async fn add((args, routed): (&AddArgs, Routed), database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    ensure!(!database.is_inbox().await, "this is an inbox: run the command on the outbox that sends to it");
    let store = database.open_to_write().await?;

    let Routed { inbox, aggregate_types } = routed;
    let known = consumers::recorded(&store).await?.into_iter().find(|consumer| consumer.is_named(&inbox));

    let history = changes::history(&store, &aggregate_types, args.from).await?;
    let since = if let Start::Since(moment) = args.from { Some(moment.resolve(history.now)) } else { None };
    if since.is_some_and(|since| since > history.now) {
        return Err(BadUsage::new("--from is in the future by the database's clock: correct it, or write `now`").into());
    }

    let mut doubts = Vec::from_iter(unknown_types(&store, &aggregate_types).await?);
    if let Some(known) = &known {
        doubts.extend(earlier_start(&store, known, &aggregate_types, since).await?);
    }

    let mut added: Vec<String> = Vec::new();
    let mut is_overtaken = false;
    for name in aggregate_types {
        let recorded: Vec<_> = routes_of(known.as_ref(), &name).collect();
        // `None` is the earliest.
        if recorded.iter().all(|route| since < route.since) {
            is_overtaken |= history.messages > 0 && recorded.iter().any(|route| route.is_routed);
            added.push(name);
        }
    }

    let past = owed(Backlog { messages: history.messages, is_capped: history.is_capped, age_seconds: 0.0 });
    let late = is_overtaken.then(|| {
        format!(
            "{inbox} gets new messages already, so a past message that it lacks becomes a LateArrival gate there if \
             a later one of its aggregate has been tried"
        )
    });
    let repeated = (history.messages > 0 && changes::has_stored_once(&store, &added, since).await?).then(|| {
        format!(
            "the outbox's own handler has applied some of the past messages, and if {inbox} leads to that handler, \
             it applies them again"
        )
    });
    let warning = repeated.into_iter().chain(late).reduce(|first, second| format!("{first}; {second}"));

    if let Some(reason) = args.reason.as_ref().filter(|_| !args.dry_run && !added.is_empty()) {
        if let Some(warning) = warning.as_ref().filter(|_| !args.yes) {
            confirm(&format!("{warning}. This sends it {past}"), history.messages as usize, "added")?;
        }
        added = changes::add(&store, &inbox, &added, args.from, &args.by.clone().name(), reason).await?;
    }

    let document = json!({
        "inbox": inbox,
        "added": added,
        "since": since,
        "past_messages": if added.is_empty() { 0 } else { history.messages },
        "is_capped": history.is_capped,
        "dry_run": args.dry_run,
        "warnings": warning.iter().chain(&doubts).collect::<Vec<_>>(),
    });

    let result = || {
        if added.is_empty() {
            return format!("{inbox} takes those messages already, so nothing changes: see `outbox consumer list`");
        }
        let verb = if args.dry_run { "would take" } else { "takes" };
        let taken = format!("{inbox} {verb} {}, {}", listed_types(&added), beginning(history, &past));
        let next =
            "It gets them once the dispatchers have it on their route. `outbox consumer list` shows its progress";
        format!("{taken}\n{}", warning.as_deref().unwrap_or(next))
    };

    output.write(&document, || doubts.iter().fold(result(), |text, doubt| format!("{text}\nwarning: {doubt}")))
}

/// A warning if a type may be mistyped.
async fn unknown_types(store: &Store, wanted: &[String]) -> Result<Option<String>, StoreError> {
    const MAX_LISTED: usize = 20;
    let mut known = registry::known(store, HoldKind::AggregateType, "").await?;
    let unknown: Vec<_> = wanted.iter().filter(|name| *name != ALL_TYPES && !known.contains(name)).cloned().collect();
    known.sort_unstable();
    known.truncate(MAX_LISTED);
    Ok((!unknown.is_empty() && !known.is_empty()).then(|| {
        format!(
            "no route or recent message matches {}. The outbox has {}. Names are case-sensitive, and each needs an \
             --aggregate-type of its own. `outbox consumer remove` takes back a mistyped one",
            listed_types(&unknown),
            listed_types(&known)
        )
    }))
}

/// A warning if the consumer is still going to get messages from before `since`.
async fn earlier_start(
    store: &Store,
    consumer: &Consumer,
    wanted: &[String],
    since: Option<DateTime<Utc>>,
) -> Result<Option<String>, StoreError> {
    let routes = wanted.iter().flat_map(|name| routes_of(Some(consumer), name));
    let earlier: Vec<_> = routes.filter(|route| route.is_declared && route.since < since).collect();
    let backlog = consumers::backlog(store, consumer).await?;
    if backlog.messages == 0 || earlier.is_empty() {
        return Ok(None);
    }
    Ok(Some(format!(
        "its earlier start stays, so it will still be sent the {} that it is owed. To start over, make sure that \
         neither a running dispatcher nor outbox.toml has it on a route, run {}, and add it again",
        owed(backlog),
        removal(consumer, &earlier)
    )))
}

/// The recorded routes by which a consumer takes this type.
fn routes_of<'c>(consumer: Option<&'c Consumer>, name: &'c str) -> impl Iterator<Item = &'c ConsumerRoute> {
    let routes = consumer.into_iter().flat_map(|consumer| &consumer.routes);
    routes.filter(move |route| route.aggregate_type.as_deref().is_none_or(|own| own == name))
}

fn beginning(history: History, past: &str) -> String {
    match history.first_sent_at.filter(|_| history.messages > 0 || history.is_capped) {
        Some(first) => format!("beginning with {past} that the outbox has sent since {}", precise_time(first)),
        None => "beginning with the next message".to_owned(),
    }
}
