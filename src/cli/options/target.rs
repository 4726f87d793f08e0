//! The messages to resolve: one by id, or many by filter.

use std::time::Duration;

use clap::Args;

use super::filter::FilterArgs;
use crate::config::input::message_ref::MessageRef;
use crate::config::input::values::{Rate, Span};
use crate::operator::{Action, CallDecision, OperatorError, OverridableGate};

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
pub(crate) const FILTERS: [&str; 6] = ["aggregate", "aggregate_type", "event_type", "cause", "dead", "older_than"];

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

/// The risks that a retry or replacement takes only if it is told to.
#[derive(Args, Debug)]
pub(crate) struct Consent {
    /// Admit the gates of this kind, although an effect can then be applied twice: ChangedReplay, ConflictingId,
    /// PossibleDuplicate, NotApplied or TransactionEnded; repeatable. Check your data first
    #[arg(long = "override", value_name = "KIND", value_parser = OverridableGate::parse, value_delimiter = ',')]
    #[arg(requires = "reason")]
    #[expect(clippy::doc_markdown, reason = "help text")]
    overridden: Vec<OverridableGate>,
    /// In an inbox: apply it although the handler committed `outbox_apply` and then failed. Check
    /// first that the effect is missing
    #[arg(long, requires = "reason")]
    apply_again: bool,
    /// In an inbox: admit a late message although its order cannot be restored. Check first that it
    /// overwrites no newer state
    #[arg(long)]
    out_of_order: bool,
    /// Confirm that the provider has executed no call of these messages, so that it is called again
    /// and the lifetime of their idempotency keys starts anew
    #[arg(long, requires = "reason", group = "call")]
    not_executed: bool,
}

impl Consent {
    /// `call` is the decision of one of the command's own options, which exclude `--not-executed`.
    pub(crate) fn of<'a>(
        &self,
        action: Action<'a>,
        call: Option<CallDecision<'a>>,
    ) -> Result<Action<'a>, OperatorError> {
        let action = self.overridden.iter().copied().fold(action, Action::overriding);
        let action = if self.apply_again { action.applying_again() } else { action };
        let action = if self.out_of_order { action.allowing_out_of_order() } else { action };

        let decision = call.or(self.not_executed.then_some(CallDecision::NotExecuted));
        decision.map_or(Ok(action), |decision| action.deciding(decision))
    }
}

/// For one message.
#[derive(Args, Debug)]
pub(crate) struct Wait {
    /// With an ID, wait until the message is sent or dead again, and fail unless it is sent; the
    /// default timeout is 30s
    // with `=`, or the id behind it would be taken for the duration
    #[arg(long, value_name = "DURATION", num_args = 0..=1, require_equals = true, default_missing_value = "30s")]
    #[arg(value_parser = Span::positive, requires = "id", conflicts_with = "dry_run", conflicts_with_all = FILTERS)]
    wait: Option<Span>,
}

impl Wait {
    pub(crate) fn timeout(&self) -> Option<Duration> {
        self.wait.map(|span| span.0)
    }
}
