//! `outbox hold`

use clap::Args;
use serde_json::json;
use tracing::warn;

use crate::cli::options::by::By;
use crate::cli::options::held::What;
use crate::cli::output::Output;
use crate::cli::unordered;
use crate::config::input::values::not_blank;
use crate::config::options::database::DatabaseArgs;
use crate::config::system::System;
use crate::display::text::{exact_name, one_line};
use crate::model::target::HoldKind;
use crate::registry::consumers;
use crate::registry::consumers::Consumer;
use crate::transport::Kind;
use crate::transport::inbox::members;
use crate::{inspect, registry};

/// What to hold, and why.
#[derive(Args, Clone, Debug)]
pub(crate) struct HoldArgs {
    #[command(flatten)]
    what: What,
    /// Allow a name that the outbox has not seen yet
    #[arg(long)]
    in_advance: bool,
    /// Reason, stored with the hold and in the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: String,
    #[command(flatten)]
    by: By,
}

/// Places a hold.
pub(crate) async fn execute(args: HoldArgs, system: &System, output: Output) -> anyhow::Result<()> {
    let places = args.what.clone().places(system)?;
    for queue in places.iter().filter(|_| system.has_file).filter_map(|(part, what)| what.unrouted(part)) {
        warn!(queue, "no route of the file leads there, so this hold may stop nothing: check the name and --service");
    }
    let places = places.into_iter();
    system.one_or_each(places.map(|(part, what)| (part, HoldArgs { what, ..args.clone() })), output, hold).await
}

async fn hold(args: HoldArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let HoldArgs { what, in_advance, reason, by } = args;
    let store = database.open_to_write().await?;

    let (target, by) = (what.target(&store).await?, by.name());
    let (kind, name) = (target.kind(), target.name());

    let is_inbox = kind == HoldKind::Queue && Kind::Inbox.matches(name) && members(name).count() == 1;
    let recorded = if is_inbox { consumers::recorded(&store).await? } else { Vec::new() };
    // No dispatcher reports a recorded consumer that is on no route.
    let needs_no_check = in_advance || recorded.iter().any(|consumer| consumer.is_named(name));
    let is_unverified =
        kind == HoldKind::Queue && !needs_no_check && registry::known(&store, kind, name).await?.is_empty();

    let inbox_effect = is_inbox.then(|| effect_on_inbox(name, &recorded));
    let has_unordered = kind == HoldKind::Aggregate && unordered::warn_of_unsent(&store, &[name.to_owned()]).await?;
    if needs_no_check || has_unordered {
        target.hold_in_advance(&store, &by, &reason).await?;
    } else {
        target.hold(&store, &by, &reason).await?;
    }

    // The hold is committed, so a failure of this query is not an error.
    let is_idle = kind == HoldKind::Aggregate && matches!(inspect::head(&store, name).await, Ok(None));

    output.write(&json!({ "kind": kind, "name": name, "held": true, "held_by": by, "reason": reason }), || {
        let held = format!("{kind} {} is held by {}", exact_name(name), one_line(&by));
        if is_unverified {
            format!("{held}; no dispatcher has reported its queues yet, so check the spelling")
        } else if let Some(effect) = inbox_effect {
            format!("{held}: {effect}")
        } else if has_unordered {
            format!("{held}: its unordered messages, and any that are already claimed, will still be sent")
        } else if is_idle {
            format!("{held}; it has no unsent messages")
        } else {
            format!("{held}: only messages already claimed will still be sent")
        }
    })
}

/// What a hold on one inbox of a direct route stops (P12).
fn effect_on_inbox(name: &str, recorded: &[Consumer]) -> String {
    if let Some(renamed) = recorded.iter().find(|consumer| consumer.next_name.as_deref() == Some(name)) {
        let former = one_line(&renamed.inbox);
        return format!("it stops nothing until dispatchers have this name on their route, so hold {former} too");
    }
    "only messages already on their way will still reach it. Any other inbox of its route continues, and this one is \
     owed those messages"
        .to_owned()
}
