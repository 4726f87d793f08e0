//! Whether to wait for the result of a retry or replacement.

use std::time::Duration;

use clap::Args;

use crate::options::target::FILTERS;
use crate::options::values::Span;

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
