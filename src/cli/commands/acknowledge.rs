//! `outbox acknowledge`

use anyhow::ensure;
use clap::Args;
use serde_json::json;

use crate::cli::options::by::By;
use crate::cli::options::database::DatabaseArgs;
use crate::cli::options::kafka::topic;
use crate::cli::output::Output;
use crate::display::gaps::summary;
use crate::inbox::gaps::acknowledge;
use crate::input::values::not_blank;
use crate::transport::KAFKA_PREFIX;

/// The topic whose gaps were dealt with.
#[derive(Args, Debug)]
pub(crate) struct AcknowledgeArgs {
    /// The topic, as `outbox status` names it
    #[arg(value_name = "kafka:TOPIC", value_parser = topic)]
    topic: String,
    /// Reason, for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank)]
    reason: String,
    #[command(flatten)]
    by: By,
}

/// Moves a topic's gaps into the audit log, which ends their alert.
pub(crate) async fn execute(args: AcknowledgeArgs, database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let (source, store) = (format!("{KAFKA_PREFIX}{}", args.topic), database.open_to_write().await?);
    let gaps = acknowledge(&store, &source, &args.by.name(), &args.reason).await?;
    ensure!(!gaps.is_empty(), "{source} has no gap: check the topic and --schema; `outbox status` lists the gaps");
    output.write(&json!({ "gaps": gaps }), || {
        gaps.iter().map(|gap| format!("acknowledged {}", summary(gap))).collect::<Vec<_>>().join("\n")
    })
}
