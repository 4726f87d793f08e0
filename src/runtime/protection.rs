//! Warns of set-ups in which a message can be lost unnoticed. No finding is worse than a warning, and a query
//! that fails gives none.

use tokio::time::timeout;

use super::setup::{Inflow, Setup};
use crate::inbox;
use crate::inspect::check::risks::check_replication;
use crate::model::check::{CHECK_TIMEOUT, Check};
use crate::model::warning::Warning;
use crate::repair::reconcile::schedule;
use crate::store::Store;

/// The warnings that the part does not ignore.
pub(crate) async fn protection_checks(setup: &Setup, store: &Store) -> Vec<Check> {
    let is_wanted = |warning| !setup.ignored_warnings.contains(&warning);
    let read = async {
        let mut checks = Vec::new();
        if is_wanted(Warning::Replication) && depends_on_its_commits(setup, store).await {
            checks.extend(check_replication(store).await);
        }
        if is_wanted(Warning::Reconciliation) {
            checks.extend(check_reconciliation(setup, store).await);
        }
        checks
    };
    timeout(CHECK_TIMEOUT, read).await.unwrap_or_default()
}

/// An inbox of a direct route or of Kafka gets lost messages again by itself. A queue has deleted them.
async fn depends_on_its_commits(setup: &Setup, store: &Store) -> bool {
    matches!(setup.inflow, Some(Inflow::Queues(_))) || matches!(inbox::is_inbox(store).await, Ok(false))
}

/// For a service without a file. With one, the check of the whole file finds this.
async fn check_reconciliation(setup: &Setup, store: &Store) -> Option<Check> {
    let service = setup.host.service().filter(|service| !service.has_own_schedules)?;
    setup.routing().filter(|routing| routing.has(|kind| kind.traits().needs_reconciliation))?;
    if schedule::is_running(store).await.ok()? {
        return None;
    }

    Some(Warning::Reconciliation.check(&format!(
        "{} sends to SQS or SNS, and nothing reconciles it with its consumers, so a message that is lost there goes \
         unnoticed: call `reconcile` for each of them",
        service.name()
    )))
}
