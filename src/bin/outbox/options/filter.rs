//! Which gates, by what they have in common.

use clap::Args;
use ordered_outbox::store::GateFilter;

use crate::options::values::{Span, name};

const FILTERS: &str = "Filters";

/// Which gates.
#[derive(Args, Debug, Default)]
pub(crate) struct FilterArgs {
    /// The gate of this aggregate
    #[arg(long, help_heading = FILTERS, value_name = "ID", value_parser = name)]
    aggregate: Option<String>,
    /// Gates of this aggregate type
    #[arg(long, help_heading = FILTERS, value_name = "NAME", value_parser = name)]
    aggregate_type: Option<String>,
    /// Gates whose dead message is of this event type
    #[arg(long, help_heading = FILTERS, value_name = "NAME", value_parser = name)]
    event_type: Option<String>,
    /// Gates with this error fingerprint (the error without ids, numbers and quoted strings): its text,
    /// or the hex key from `outbox gates`
    #[arg(long, help_heading = FILTERS, value_name = "FINGERPRINT", value_parser = name)]
    fingerprint: Option<String>,
    /// Gates whose dead message is older than this, for example 2h
    #[arg(long, help_heading = FILTERS, value_name = "DURATION", value_parser = Span::any)]
    older_than: Option<Span>,
}

impl FilterArgs {
    pub(crate) fn filter(self) -> GateFilter {
        GateFilter {
            aggregate: self.aggregate,
            aggregate_type: self.aggregate_type,
            event_type: self.event_type,
            fingerprint: self.fingerprint,
            older_than: self.older_than.map(|span| span.0),
        }
    }
}
