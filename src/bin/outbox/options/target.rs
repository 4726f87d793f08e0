//! The messages to resolve: one by id, or many by filter.

use clap::Args;

use crate::options::filter::FilterArgs;
use crate::options::message_ref::MessageRef;
use crate::options::values::Rate;

/// One message, or filters.
#[derive(Args, Debug)]
pub(crate) struct Target {
    /// The message id; in an inbox also `SOURCE/ID` or `/ID` with the producer's id, or `row:ID`
    #[arg(value_parser = MessageRef::parse, allow_negative_numbers = true)]
    #[arg(conflicts_with_all = FILTERS)]
    pub(crate) id: Option<MessageRef>,
    #[command(flatten)]
    pub(crate) filter: FilterArgs,
    #[command(flatten)]
    pub(crate) bulk: Bulk,
}

/// The options of [`FilterArgs`].
pub(crate) const FILTERS: [&str; 5] = ["aggregate", "aggregate_type", "event_type", "fingerprint", "older_than"];

// Set per option: a heading on the struct would also apply to the options after it.
const MANY: &str = "Bulk actions";

/// Options of a bulk action.
#[derive(Args, Debug)]
pub(crate) struct Bulk {
    /// Also select dead messages that wait behind another, such as a run of late arrivals
    #[arg(long, help_heading = MANY, conflicts_with = "id")]
    pub(crate) include_blocked: bool,
    /// Show what would be resolved, without changing anything
    #[arg(long, help_heading = MANY)]
    pub(crate) dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(long, help_heading = MANY)]
    pub(crate) yes: bool,
    /// Maximum messages to resolve per second, to avoid a load spike
    #[arg(long, help_heading = MANY, value_name = "MESSAGES/s", value_parser = Rate::parse, default_value = "100/s")]
    pub(crate) rate: Rate,
}
