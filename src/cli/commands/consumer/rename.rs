//! `outbox consumer rename`

use anyhow::ensure;
use clap::Args;
use serde_json::json;

use super::ON_AN_INBOX;
use crate::cli::options::by::By;
use crate::cli::options::consumer::ConsumerName;
use crate::cli::output::Output;
use crate::config::input::values::not_blank;
use crate::config::options::database::DatabaseArgs;
use crate::config::options::usage::BadUsage;
use crate::config::system::{Part, System};
use crate::inbox;
use crate::registry::consumers::{self, changes};

/// The two names of one inbox.
#[derive(Args, Clone, Debug)]
pub(super) struct RenameArgs {
    /// Its former service, or its former name on the route
    #[arg(value_parser = ConsumerName::parse)]
    old: ConsumerName,
    /// Its service in outbox.toml, or its new name on the route
    #[arg(value_parser = ConsumerName::parse)]
    new: ConsumerName,
    /// Reason for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: String,
    #[command(flatten)]
    by: By,
}

struct Rename<'a> {
    args: &'a RenameArgs,
    outbox: &'a Part,
    /// As this outbox's route has it.
    new: String,
}

pub(super) async fn execute(args: RenameArgs, system: &System, output: Output) -> anyhow::Result<()> {
    let senders = if system.has_file {
        args.new.senders(system)?.into_iter().map(|(outbox, routed)| (outbox, routed.inbox)).collect()
    } else {
        args.old.on_route()?;
        vec![(system.one_part()?, args.new.on_route()?.to_owned())]
    };
    let renames = senders.into_iter().map(|(outbox, new)| (outbox, Rename { args: &args, outbox, new }));
    system.one_or_each(renames, output, rename).await
}

async fn rename(rename: Rename<'_>, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let Rename { args, outbox, new } = rename;
    if args.old.to_string() == new || args.old.routed(outbox)?.is_some() {
        return Err(BadUsage::new(format!("the route still has {}: replace that name there first", args.old)).into());
    }
    let store = database.open_to_write().await?;
    ensure!(!inbox::is_inbox(&store).await?, ON_AN_INBOX);
    let recorded = args.old.recorded(outbox, consumers::recorded(&store).await?)?;
    let old = recorded.as_ref().map_or_else(|| args.old.to_string(), |consumer| consumer.inbox.clone());
    changes::rename(&store, &old, &new, &args.by.clone().name(), &args.reason).await?;
    output.write(&json!({ "old": old, "new": new, "was_recorded": recorded.is_some() }), || {
        if recorded.is_some() {
            format!("{old} is {new} to every dispatcher that has that name on its route, and keeps what it is owed")
        } else {
            format!(
                "{new} is a consumer already, and {old} is none, so nothing is carried over: see `outbox consumer list`"
            )
        }
    })
}
