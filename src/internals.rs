//! What this repository's tests need beyond the public API. It can change in any release.
#![allow(clippy::missing_errors_doc, reason = "documented where they lead")]

use std::collections::BTreeSet;
use std::time::Duration;

pub use crate::config::dispatcher::DEDUPLICATION_WINDOW;
pub use crate::dispatcher::claim::cursor::Cursor;
pub use crate::dispatcher::claim::request::{Claim, ClaimRequest, Extension, Look, QueueOf, Window};
use crate::dispatcher::claim::runs::RunShare;
use crate::dispatcher::claim::statements::{self, ClaimOptions};
use crate::dispatcher::destination::policy::TypeSet;
use crate::dispatcher::finalizer::statements as results;
pub use crate::dispatcher::finalizer::statements::Finalized;
pub use crate::dispatcher::finalizer::statements::Settlement;
pub use crate::dispatcher::tasks::bounds::Survey;
pub use crate::dispatcher::tasks::inversions::Inversions;
pub use crate::dispatcher::tasks::listener::{Listener, News};
pub use crate::dispatcher::tasks::parking::{Parked, Swept};
pub use crate::dispatcher::tasks::purge::Purged;
use crate::dispatcher::tasks::recovery;
pub use crate::inbox::Receipt;
pub use crate::inspect::audit::{Answered, AuditFilter};
pub use crate::inspect::gates::{Gate, GateOrder};
pub use crate::inspect::history::{History, HistoryPart};
pub use crate::inspect::lookup::Access;
pub use crate::inspect::sample::{PastSample, Sample};
pub use crate::inspect::show::{Contents, Original, Row};
pub use crate::inspect::stats::{Failing, Stats};
pub use crate::inspect::verify::found::{
    Finding, Found, FoundOfAKind, QueueChange, QueueChanges, Verification, Verified,
};
use crate::message::{Message, MessageId, Status};
use crate::model::check::Check;
pub use crate::model::check::DriftFixes;
use crate::model::error_code::ErrorCode;
pub use crate::model::fingerprint::Fingerprint;
pub use crate::model::outcome::Verdict;
use crate::model::outcome::{Outcome, Patience};
pub use crate::model::publish_error::Origin;
pub use crate::model::target::Death;
pub use crate::operator::hold::Hold;
pub use crate::operator::recover::{Recovered, Untried};
use crate::operator::replacement::{NewFields, Replacement, replace_head};
pub use crate::operator::resolution::Replaced;
use crate::operator::resolution::{self, Answer, AnswerError};
use crate::publisher::Limits;
pub use crate::registry::InTrouble;
pub use crate::registry::agreement::check_route_conflicts;
pub use crate::registry::lease::RouteConflict;
pub use crate::schema::roles::InvalidRolePrefix;
pub use crate::schema::script::Script;
pub use crate::schema::source::{NewSource, SourceError};
pub use crate::schema::{RolePrefix, RolesError, known_version};
pub use crate::store::bounds::Position;
pub use crate::store::session::Session;
use crate::store::{Store, StoreError, failed};
pub use crate::telemetry::metrics;
pub use crate::without_inbox::marks::{Assignment, AuditRecord, LateMessage, Refusal, Resolution};

mod methods;

/// What `outbox adopt` runs.
pub mod adopt {
    pub use crate::schema::adopt::*;
}

/// The statements that `build.rs` composes, with positional parameters.
pub mod sql {
    include!(concat!(env!("OUT_DIR"), "/texts.rs"));
}

impl Settlement {
    /// The verdict on the last message of a lane.
    #[must_use]
    pub fn tried(message: &Message, verdict: Verdict) -> Self {
        Self::new(message, Some(verdict))
    }

    /// The release of a message.
    #[must_use]
    pub fn untried(message: &Message) -> Self {
        Self::new(message, None)
    }

    /// The release of a first claim.
    #[must_use]
    pub fn first_try(id: MessageId, lease_version: i64) -> Self {
        Self { id, lease_version, is_first_try: true, ..Self::default() }
    }

    /// `false` if the message's successor was claimed with it.
    #[must_use]
    pub fn ending_lane(self, ends_lane: bool) -> Self {
        Self { ends_lane, ..self }
    }

    /// Whether to write it even if its successor is locked.
    #[must_use]
    pub fn forced(self, is_forced: bool) -> Self {
        Self { is_forced, ..self }
    }

    /// With this value of `error_code`.
    #[must_use]
    pub fn with_error_code(self, code: &str) -> Self {
        Self { error_code: ErrorCode::parse(Some(code)), ..self }
    }

    /// Under another lease.
    #[must_use]
    pub fn with_lease_version(self, lease_version: i64) -> Self {
        Self { lease_version, ..self }
    }
}

/// The verdict of the retry policy for a broker, without any wait after an outage.
#[must_use]
pub fn verdict(patience: &Patience, message: &Message, outcome: Outcome) -> Option<Verdict> {
    patience.verdict(message, outcome, Duration::ZERO)
}

/// How many messages of these sizes fit into one request.
pub fn fit(limits: Limits, sizes: impl IntoIterator<Item = usize>) -> usize {
    limits.fit(sizes)
}

/// A check as `outbox check --strict` counts it.
#[must_use]
pub fn strict(check: Check) -> Check {
    check.strict()
}

/// Claims as for a broker.
pub async fn claim(store: &Store, request: &ClaimRequest) -> Result<Claim, StoreError> {
    claim_in(&mut store.session(), request).await
}

/// Like [`claim`], on the session's connection.
pub async fn claim_in(session: &mut Session, request: &ClaimRequest) -> Result<Claim, StoreError> {
    Ok(statements::claim(session, request, &ClaimOptions::default()).await?.0)
}

/// Consecutive claims for a broker, which leave room for runs as a dispatcher's do.
#[derive(Debug)]
pub struct BrokerClaims(RunShare);

impl Default for BrokerClaims {
    fn default() -> Self {
        Self(RunShare::new(TypeSet::default(), TypeSet::new(None)))
    }
}

impl BrokerClaims {
    /// Also returns whether the claim was filled.
    pub async fn next(&mut self, session: &mut Session, request: &ClaimRequest) -> Result<(Claim, bool), StoreError> {
        let options =
            ClaimOptions { successors_per_head: self.0.successors_per_head(request), ..ClaimOptions::default() };
        let (claim, findings) = statements::claim(session, request, &options).await?;
        let is_filled = self.0.learn(request, &claim.messages, &findings.continued);
        Ok((claim, is_filled))
    }
}

/// Claims the next messages of these lanes.
pub async fn extend_in(
    session: &mut Session,
    request: &ClaimRequest,
    lanes: &[Extension],
) -> Result<Vec<Message>, StoreError> {
    statements::extend(session, request, &request.owner, lanes, &ClaimOptions::default()).await
}

/// Writes verdicts.
pub async fn finalize(store: &Store, tried: &[Settlement]) -> Result<Vec<Finalized>, StoreError> {
    finalize_in(&mut store.session(), tried).await
}

/// Like [`finalize`], on the session's connection.
pub async fn finalize_in(session: &mut Session, tried: &[Settlement]) -> Result<Vec<Finalized>, StoreError> {
    results::finalize(session, tried).await
}

/// Returns messages that were not tried.
pub async fn release(store: &Store, untried: &[Settlement]) -> Result<Vec<Finalized>, StoreError> {
    release_in(&mut store.session(), untried).await
}

/// Like [`release`], on the session's connection.
pub async fn release_in(session: &mut Session, untried: &[Settlement]) -> Result<Vec<Finalized>, StoreError> {
    results::release(session, untried).await
}

/// Marks messages dead whose last lease has expired.
pub async fn reap(store: &Store, max_attempts: u32, limit: u32) -> Result<Vec<MessageId>, StoreError> {
    recovery::reap(store, &TypeSet::default(), max_attempts, limit).await
}

/// Releases the claims of these owners, whose responses were lost.
pub async fn release_lost(store: &Store, owners: &[String], lease: Duration) -> Result<Vec<MessageId>, StoreError> {
    recovery::release_lost(store, owners, lease).await
}

/// The statements behind a retry, replacement or skip. Returns the messages that they have changed.
pub async fn resolve(
    store: &Store,
    deaths: &[Death],
    answer: Answer<'_>,
    by: &str,
    reason: Option<&str>,
) -> Result<Vec<MessageId>, StoreError> {
    resolve_with_status(store, deaths, Status::Dead, answer, by, reason).await
}

/// Resolves one message by those statements, without the checks and waits of an `Action`.
pub async fn resolve_one(store: &Store, id: MessageId, answer: Answer<'_>) -> Result<(), AnswerError> {
    let (death, status) = resolution::resolvable(store, id, answer).await?;
    let resolved = resolve_with_status(store, &[death], status, answer, "ann", Some("test")).await?;
    if resolved.is_empty() { Err(AnswerError::Changed(id)) } else { Ok(()) }
}

async fn resolve_with_status(
    store: &Store,
    deaths: &[Death],
    status: Status,
    answer: Answer<'_>,
    by: &str,
    reason: Option<&str>,
) -> Result<Vec<MessageId>, StoreError> {
    let mut tx = store.begin().await.map_err(failed("resolve"))?;
    let mut resolved = Vec::new();

    if let Answer::Replace(contents) = answer {
        let audit = Some((by, reason.unwrap_or_default()));
        for death in deaths {
            let replaced = replace_head(store, &mut tx, (death, status), contents, NewFields::default(), audit).await?;
            resolved.extend(matches!(replaced, Replacement::Done { .. }).then_some(death.id));
        }
        resolved.sort_unstable();
    } else {
        resolved = resolution::write(store, &mut tx, deaths, status, answer, by, reason).await?;
    }

    resolution::commit(store, tx).await.map_err(failed("resolve"))?;
    Ok(resolved)
}

/// Claims as for a handler that is failing: expired leases are released, and untried messages go first.
pub async fn claim_for_handler(store: &Store, request: &ClaimRequest) -> Result<Claim, StoreError> {
    let all = TypeSet::new(None);
    let options =
        ClaimOptions { refunded: all.clone(), recorded: all.clone(), untried_first: all, ..ClaimOptions::default() };
    Ok(statements::claim(&mut store.session(), request, &options).await?.0)
}

/// Claims as in live traffic. Also returns whether the cheaper statement sufficed.
pub async fn claim_live(store: &Store, request: &ClaimRequest) -> Result<(Claim, bool), StoreError> {
    let options = ClaimOptions { expects_lone: true, ..ClaimOptions::default() };
    let (claim, successors) = statements::claim(&mut store.session(), request, &options).await?;
    Ok((claim, successors.all_lone))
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
    use crate::transport::aws::classify::{ErrorClass, cause};
    match cause(code) {
        Some(ErrorClass::Content) => "content",
        Some(ErrorClass::Internal) => "internal",
        Some(ErrorClass::Trouble(trouble)) => trouble.as_str(),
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

/// The advice for each kind of gate, as `outbox show --json` prints it.
#[must_use]
pub fn gate_kinds() -> Vec<serde_json::Value> {
    crate::model::gate_kind::GateKind::ALL.iter().map(|kind| serde_json::json!(kind.guidance())).collect()
}

/// The JSON Schema of `outbox.toml`.
#[cfg(feature = "cli")]
#[must_use]
pub fn system_schema() -> serde_json::Value {
    crate::config::system::keys::json_schema()
}

/// What calls a service's functions, so that a test can choose the messages of a request.
pub async fn handler(
    service: &crate::service::Service,
    store: &Store,
    timeout: Duration,
) -> Result<crate::inbox::handler::Handler<()>, StoreError> {
    service.handler(store, timeout).await
}
