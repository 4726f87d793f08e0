//! `outbox acknowledge`

use anyhow::{bail, ensure};
use clap::{ArgGroup, Args};
use serde_json::json;

use crate::cli::options::by::By;
use crate::cli::output::Output;
use crate::config::input::values::{name, not_blank};
use crate::config::options::database::DatabaseArgs;
use crate::config::options::kafka::topic;
use crate::display::gaps::summary;
use crate::display::text::{exact_name, messages};
use crate::inbox::subscription::{self, Subscription};
use crate::inbox::{self, discards, external, gaps};
use crate::store::Store;
use crate::transport::KAFKA_PREFIX;

/// The topic whose gaps were dealt with, or the event types that an inbox does not need.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("subject").args(["topic", "event_type"]).required(true))]
pub(crate) struct AcknowledgeArgs {
    /// The topic, as `outbox status` names it
    #[arg(value_name = "kafka:TOPIC", value_parser = topic)]
    topic: Option<String>,
    /// An event type that the inbox is meant to discard, in all its versions, or whose discarded or unhandled events
    /// so far it does not need; repeatable
    #[arg(long, value_name = "NAME", value_parser = name)]
    event_type: Vec<String>,
    /// Reason, for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: String,
    #[command(flatten)]
    by: By,
}

/// Ends the alert about a topic's gaps, or the warning about discarded or unhandled event types.
pub(crate) async fn execute(args: AcknowledgeArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = database.open_to_write().await?;
    let by = args.by.name();
    match args.topic {
        Some(topic) => of_topic(&store, &topic, &by, &args.reason, output).await,
        None => of_event_types(&store, &args.event_type, &by, &args.reason, output).await,
    }
}

/// Moves the gaps into the audit log.
async fn of_topic(store: &Store, topic: &str, by: &str, reason: &str, output: Output) -> anyhow::Result<()> {
    let source = format!("{KAFKA_PREFIX}{topic}");
    let gaps = gaps::acknowledge(store, &source, by, reason).await?;
    ensure!(!gaps.is_empty(), "{source} has no gap: check the topic and --schema; `outbox status` lists the gaps");
    output.write(&json!({ "gaps": gaps }), || {
        gaps.iter().map(|gap| format!("acknowledged {}", summary(gap))).collect::<Vec<_>>().join("\n")
    })
}

/// A type need not have arrived yet, so that it can be acknowledged in advance, or after a restore. One that the
/// inbox takes must have been discarded before, or there is nothing to acknowledge.
async fn of_event_types(store: &Store, typed: &[String], by: &str, reason: &str, output: Output) -> anyhow::Result<()> {
    ensure!(inbox::is_inbox(store).await?, "this is an outbox, which discards nothing: select an inbox with --schema");

    let unhandled = external::unhandled(store).await?;
    let (skipped, discarded): (Vec<_>, Vec<_>) =
        typed.iter().cloned().partition(|name| unhandled.iter().any(|it| it.event_type == *name));

    let names = Subscription::new(&discarded).names();
    let list = subscription::read(store).await?;
    let counted = discards::discards(store).await?;
    let count_of = |name: &str| counted.iter().find(|it| it.event_type == name).map_or(0, |it| it.messages);
    if let Some(taken) = names.iter().find(|name| list.takes(name) && count_of(name) == 0) {
        bail!(
            "the inbox takes {}, so nothing was acknowledged: `outbox status` lists what it discards, and its \
             unhandled events",
            exact_name(taken)
        );
    }

    discards::acknowledge(store, &names, by, reason).await?;
    let dismissed = external::acknowledge(store, &skipped, by, reason).await?;

    let of_discards = names.iter().map(|name| {
        let (shown, count) = (exact_name(name), messages(count_of(name)));
        if list.takes(name) {
            format!("acknowledged that the inbox does not need what it has discarded of {shown}: {count}")
        } else {
            format!("acknowledged that the inbox discards {shown}: {count} so far")
        }
    });
    let of_unhandled = dismissed.iter().map(|(name, count)| {
        format!(
            "acknowledged {} of {}, which can now be purged. Further ones are reported unless the handler ignores the type",
            messages(*count),
            exact_name(name)
        )
    });

    let lines: Vec<_> = of_discards.chain(of_unhandled).collect();
    output.write(&json!({ "event_types": names, "unhandled_events": dismissed }), || lines.join("\n"))
}
