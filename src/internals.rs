//! What this repository's tests need beyond the public API. It can change in any release.
#![allow(clippy::missing_errors_doc, reason = "documented where they lead")]

use std::collections::BTreeSet;

use crate::dispatcher::claim::request::{Claim, ClaimRequest};
use crate::dispatcher::claim::statements::{self, Special};
use crate::dispatcher::destination::policy::TypeSet;
use crate::store::{Store, StoreError};

/// The statements that `build.rs` composes, with positional parameters.
pub mod sql {
    include!(concat!(env!("OUT_DIR"), "/texts.rs"));
}

/// Claims as for a handler that is failing: expired leases are released, and untried messages go first.
pub async fn claim_for_handler(store: &Store, request: &ClaimRequest) -> Result<Claim, StoreError> {
    let all = TypeSet::new(None);
    let special = Special { refunded: all.clone(), recorded: all.clone(), untried_first: all, expects_lone: false };
    Ok(statements::claim(&mut store.session(), request, &special).await?.0)
}

/// Claims as in live traffic. Also returns whether the cheaper statement sufficed.
pub async fn claim_live(store: &Store, request: &ClaimRequest) -> Result<(Claim, bool), StoreError> {
    let special = Special { expects_lone: true, ..Special::default() };
    let (claim, successors) = statements::claim(&mut store.session(), request, &special).await?;
    Ok((claim, successors.are_absent))
}

/// How many sessions of a handler block a message.
pub async fn blockers(store: &Store) -> Result<usize, StoreError> {
    Ok(crate::inbox::blockers(store).await?.len())
}

/// Those of these aggregate ids that messages have.
pub async fn stored_aggregates(store: &Store, ids: &[String]) -> Result<BTreeSet<String>, StoreError> {
    crate::operator::stored_aggregates(store, ids).await
}

/// The warning for a source that is no URI reference.
#[cfg(feature = "webhook")]
#[must_use]
pub fn source_warning(source: &str) -> Option<String> {
    crate::transport::webhook::source_warning(source)
}

/// The command line, and its subcommands by task.
#[cfg(feature = "cli")]
#[must_use]
pub fn command_line() -> (clap::Command, &'static [(&'static str, &'static [&'static str])]) {
    (<crate::cli::args::Cli as clap::CommandFactory>::command(), &crate::cli::args::TASKS)
}

/// The class of an error code of SQS or SNS: `content`, `unknown`, or a trouble.
#[cfg(feature = "sqs")]
#[must_use]
pub fn aws_error_class(code: &str) -> &'static str {
    use crate::transport::aws::classify::{Cause, cause};
    match cause(code) {
        Some(Cause::Content) => "content",
        Some(Cause::Internal) => "internal",
        Some(Cause::Trouble(trouble)) => trouble.as_str(),
        None => "unknown",
    }
}

/// The class of an error code of Kafka: `content`, or a trouble.
#[cfg(feature = "kafka")]
#[must_use]
pub fn kafka_error_class(code: rdkafka::error::RDKafkaErrorCode) -> &'static str {
    use crate::transport::kafka::fault::{Fault, is_rejection};
    if is_rejection(code) { "content" } else { Fault::from(code).trouble.as_str() }
}
