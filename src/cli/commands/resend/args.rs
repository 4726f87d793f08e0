//! The command line of `outbox resend`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};

use crate::cli::options::by::By;
use crate::config::input::name::Name;
use crate::config::input::time::moment;
use crate::config::input::values::{Rate, name, not_blank};
use crate::config::options::transports::TransportArgs;
use crate::model::moment::Moment;
use crate::repair::resend::Selection;
use crate::store::{Store, StoreError};

const SELECTION: &str = "Selection";
const FILTERS: [&str; 5] = ["aggregate", "aggregate_type", "event_type", "since", "until"];

/// What to do with sent messages.
#[derive(Args, Debug)]
pub(crate) struct ResendArgs {
    #[command(subcommand)]
    pub(super) command: Command,
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Send messages to one queue, Kafka topic or inbox under their original ids; a consumer ignores those that it has
    #[command(group = selection().arg("from"))]
    Missing {
        /// The consumer's SQS FIFO queue, or kafka:TOPIC or inbox:SCHEMA as in --route; routes and
        /// subscription filters do not apply
        #[arg(long = "destination", value_name = "URL", value_parser = name)]
        queue_url: String,
        /// The missing messages in this output of `outbox reconcile --json`; `-` is standard input
        #[arg(long, help_heading = SELECTION, value_name = "FILE", conflicts_with_all = FILTERS)]
        from: Option<PathBuf>,
        /// Do not hold the aggregates meanwhile; only for a queue that gets no live messages
        #[arg(long)]
        no_hold: bool,
        /// The dispatchers' --source, if they have one [default: the stored source]
        #[arg(long, env = "OUTBOX_SOURCE", hide_env_values = true, value_name = "NAME", value_parser = name)]
        source: Option<String>,
        #[command(flatten)]
        filters: Filters,
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        transports: Box<TransportArgs>,
    },
    /// Append copies with new ids to an outbox or inbox; its consumers process them a second time
    #[command(group = selection())]
    Again {
        /// Also copy messages that an earlier resend has copied
        #[arg(long)]
        repeat: bool,
        /// Leave out messages that an earlier resend has copied, for example when you widen a period
        #[arg(long, conflicts_with = "repeat")]
        skip_copied: bool,
        /// Apply --since and --until to the time a message was created (in an inbox: received),
        /// instead of the time it was applied (in an outbox: sent)
        #[arg(long)]
        by_creation: bool,
        #[command(flatten)]
        filters: Filters,
        #[command(flatten)]
        common: Common,
    },
    /// List unfinished and recent resends
    List,
    /// Continue an interrupted resend; after a kill, this first waits up to 15s for its lease
    Resume {
        /// The id from `outbox resend list`
        id: i64,
        /// Maximum messages per second [default: as before]
        #[arg(long, value_name = "MESSAGES/s", value_parser = Rate::parse)]
        rate: Option<Rate>,
        #[command(flatten)]
        transports: Box<TransportArgs>,
    },
    /// End an unfinished resend, and release its holds
    Cancel {
        /// The id from `outbox resend list`
        id: i64,
        /// Reason for the audit log
        #[arg(long, value_name = "TEXT", value_parser = not_blank)]
        reason: String,
        #[command(flatten)]
        by: By,
    },
}

impl Command {
    pub(super) const fn is_read_only(&self) -> bool {
        match self {
            Self::Missing { common, .. } | Self::Again { common, .. } => common.dry_run,
            Self::List => true,
            Self::Resume { .. } | Self::Cancel { .. } => false,
        }
    }
}

fn selection() -> ArgGroup {
    ArgGroup::new("selection").args(FILTERS).required(true).multiple(true)
}

#[derive(Args, Debug)]
pub(super) struct Filters {
    /// Messages of this aggregate; repeatable
    #[arg(long, alias = "aggregate-id", help_heading = SELECTION, value_name = "ID", value_parser = Name::parse)]
    aggregate: Vec<Name>,
    /// Messages of this aggregate type; repeatable
    #[arg(long, help_heading = SELECTION, value_name = "NAME", value_parser = not_blank)]
    aggregate_type: Vec<String>,
    /// Messages of this event type; repeatable. For `missing`, a name covers its versions (`NAME.v2`)
    #[arg(long, help_heading = SELECTION, value_name = "NAME", value_parser = not_blank)]
    event_type: Vec<String>,
    /// Messages created (for `again`: applied) since then, for example 2h or 2027-01-31T08:00:00Z
    #[arg(long, help_heading = SELECTION, value_name = "TIME", value_parser = moment)]
    since: Option<Moment>,
    /// Messages created (for `again`: applied) before then
    #[arg(long, help_heading = SELECTION, value_name = "TIME", value_parser = moment)]
    until: Option<Moment>,
}

impl Filters {
    pub(super) async fn selection(self, store: &Store) -> Result<Selection, StoreError> {
        Ok(Selection {
            aggregates: Name::resolve_all(&self.aggregate, store).await?,
            aggregate_types: self.aggregate_type.into_iter().collect(),
            event_types: self.event_type.into_iter().collect(),
            since: self.since,
            until: self.until,
            ..Selection::default()
        })
    }
}

#[derive(Args, Debug)]
pub(super) struct Common {
    /// Reason for the audit log
    #[arg(long, value_name = "TEXT", value_parser = not_blank, required_unless_present = "dry_run")]
    pub(super) reason: Option<String>,
    #[command(flatten)]
    pub(super) by: By,
    /// Show what would be resent, without changing anything
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub(super) yes: bool,
    /// Maximum messages per second
    #[arg(long, value_name = "MESSAGES/s", value_parser = Rate::parse, default_value = "500/s")]
    pub(super) rate: Rate,
}
