//! `outbox repartition`

use anyhow::Context as _;
use clap::Args;
use serde_json::json;

use crate::cli::options::by::By;
use crate::cli::output::Output;
use crate::config::input::values::not_blank;
use crate::config::options::database::DatabaseArgs;
use crate::config::options::kafka::topic;
use crate::transport::KAFKA_PREFIX;
use crate::transport::kafka::layout;

/// The topic that has changed.
#[derive(Args, Debug)]
pub(crate) struct RepartitionArgs {
    /// The topic
    #[arg(value_name = "kafka:TOPIC", value_parser = topic)]
    topic: String,
    /// Confirm that every consumer group has read the topic to its end; this command cannot check that
    #[arg(long, required = true)]
    caught_up: bool,
    /// Reason, for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: String,
    #[command(flatten)]
    by: By,
}

/// Lets dispatchers send by the topic's current cluster and partition count.
pub(crate) async fn execute(args: RepartitionArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let (name, store) = (format!("{KAFKA_PREFIX}{}", args.topic), database.open_to_write().await?);
    let before = layout::forget(&store, &name, &args.by.name(), &args.reason).await?.with_context(|| {
        format!("nothing was sent to {name}, or nothing since its last repartition: check the topic's name")
    })?;
    // A hold that is released next must not let a dispatcher send by the old layout.
    tokio::time::sleep(layout::MAX_AGE).await;
    output.write(&json!({ "name": name, "before": before }), || {
        format!("{name} had {} partitions; dispatchers now use those that it has", before.partitions)
    })
}
