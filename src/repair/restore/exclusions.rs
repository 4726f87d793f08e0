//! Tells the inbox of the messages that a backfill leaves out on purpose, so that it waits for them neither now nor
//! when a successor names them.
//!
//! Such a message can hide a lost one before it. So this step follows the backfill, and trusts only the comparison
//! after that (P10).

use tokio_util::sync::CancellationToken;

use super::backfill::{Backfill, Extent};
use super::error::{RestoreError, at};
use super::request::Mandate;
use crate::store::failed;

/// Each can move hundreds of messages, while its aggregate's receivers wait.
const PER_STATEMENT: usize = 20;

impl Backfill {
    /// Compares again if there were any.
    pub(super) async fn exclude(&mut self, mandate: Mandate<'_>, stop: &CancellationToken) -> Result<(), RestoreError> {
        let (link, survey) = (&self.link, &self.comparison.survey);
        let exclusions: Vec<_> = survey.exclusions().iter().filter(|it| !survey.hides_loss(it)).collect();
        if exclusions.is_empty() || self.extent() == Extent::Nothing {
            return Ok(());
        }

        let (Mandate { by, reason, .. }, count) = (mandate, exclusions.len() as i64);
        let aggregates: Vec<_> = exclusions.iter().map(|it| it.aggregate_id.clone()).collect();
        let audit = sqlx::query_file!(
            "src/repair/restore/sql/audit_exclusions.sql",
            self.destination,
            count,
            by,
            reason,
            &aggregates
        );
        audit
            .execute(link.producer.store.executor())
            .await
            .map_err(failed("audit the backfill"))
            .map_err(at(&link.subject))?;

        for batch in exclusions.chunks(PER_STATEMENT) {
            if stop.is_cancelled() {
                return Err(RestoreError::Interrupted);
            }
            let (aggregates, ids, discarded_types): (Vec<_>, Vec<_>, Vec<_>) =
                batch.iter().map(|it| (it.aggregate_id.as_str(), it.id, it.discarded_type.as_deref())).collect();
            let query = sqlx::query_file_scalar!(
                "src/repair/restore/sql/exclude.sql",
                self.server.as_str(),
                link.source,
                &aggregates as &[&str],
                &ids,
                &discarded_types as &[Option<&str>]
            );

            let excluded = query.fetch_one(link.consumer.store.executor()).await.map_err(failed("exclude messages"));
            let Some(excluded) = excluded.map_err(at(&link.subject))? else {
                return Err(RestoreError::OtherServer(link.subject.clone()));
            };
            self.report.excluded += excluded.unsigned_abs();
        }
        self.compare(stop).await
    }
}
