//! The transaction of a *group*: several events whose functions share it.
//!
//! One statement records all of them. Each function is then followed by a statement that checks the transaction, and
//! sets the next cause (P11). Without that check, the functions after a ROLLBACK would commit statement by statement.
//!
//! The deferred trigger `outbox_protect_group` makes a function's COMMIT fail.

use std::sync::Arc;

use sqlx::{AssertSqlSafe, Executor as _, PgConnection, PgTransaction};

use super::error::HandlerError;
use super::transaction::{
    APPLY_FAILED, Applier, Deadline, TransactionIdentity, not_committed, says_rolled_back, without_header,
};
use super::{Event, TransactionFn};
use crate::message::MessageId;
use crate::model::server::ServerStart;

/// The first version of PostgreSQL that counts a session's subtransactions.
const COUNTS_SUBTRANSACTIONS: u32 = 160_000;

/// The statements of a group, for one schema.
pub(crate) struct GroupApplier {
    applier: Applier,
    record: Arc<str>,
    next_member: Arc<str>,
    take_back: Arc<str>,
    subtransactions: Arc<str>,
}

/// A group whose records are written, and not committed yet.
pub(crate) struct Group<'a> {
    statements: &'a GroupApplier,
    identity: TransactionIdentity,
    /// In the order of their calls.
    members: Vec<Member>,
    /// How many of their functions have succeeded.
    called: usize,
}

struct Member {
    /// Its index among the messages that were given to [`GroupApplier::record`].
    index: usize,
    id: MessageId,
    aggregate_id: String,
    cause: String,
    /// What its aggregate had applied last before this group.
    applied_before: Option<MessageId>,
}

impl GroupApplier {
    pub(crate) fn new(quoted_schema: &str) -> Self {
        let applier = Applier::new(quoted_schema);
        let statement = |file| without_header(file).replace("{schema}", quoted_schema).into();
        Self {
            record: statement(include_str!("sql/apply_group.sql")),
            next_member: without_header(include_str!("sql/next_member.sql")).replace("{check}", &applier.check).into(),
            take_back: statement(include_str!("sql/take_back.sql")),
            subtransactions: statement(include_str!("sql/subtransactions.sql")),
            applier,
        }
    }

    /// Records the usual ones of these messages, which then are the group's members. Each message is an id and an
    /// aggregate id, and those of one aggregate are in order.
    pub(crate) async fn record(
        &self,
        tx: &mut PgConnection,
        source: &str,
        messages: &[(MessageId, &str)],
    ) -> Result<Group<'_>, HandlerError> {
        type Recorded = (i64, ServerStart, Vec<Option<String>>, Vec<Option<MessageId>>);

        let (ids, aggregate_ids): (Vec<_>, Vec<_>) = messages.iter().copied().unzip();
        let record = sqlx::query_as(AssertSqlSafe(Arc::clone(&self.record))).bind(source).bind(ids).bind(aggregate_ids);
        let (id, server, causes, applied_before): Recorded =
            record.fetch_one(tx).await.map_err(HandlerError::of_own_step(APPLY_FAILED))?;

        let results = messages.iter().zip(causes).zip(applied_before).enumerate();
        let members = results.filter_map(|(index, ((&(id, aggregate_id), cause), applied_before))| {
            Some(Member { index, id, aggregate_id: aggregate_id.to_owned(), cause: cause?, applied_before })
        });
        Ok(Group {
            statements: self,
            identity: TransactionIdentity { id, server },
            members: members.collect(),
            called: 0,
        })
    }
}

impl Group<'_> {
    /// The indexes of the recorded messages, in the order in which their functions must be called.
    pub(crate) fn members(&self) -> Vec<usize> {
        self.members.iter().map(|member| member.index).collect()
    }

    /// Calls the function of the next member, whose event this must be. After a failure, drop `tx`.
    pub(crate) async fn call_next(
        &mut self,
        tx: &mut PgTransaction<'_>,
        event: Event,
        function: &TransactionFn,
        deadline: Option<Deadline<'_>>,
    ) -> Result<(), HandlerError> {
        let applier = &self.statements.applier;
        let returned = applier.call(tx, self.identity, event, function, deadline).await;
        if returned.as_ref().is_err_and(|error| error.is_timed_out() || error.is_transaction_ended()) {
            return returned;
        }

        let next_cause = self.members.get(self.called + 1).map_or("", |next| &next.cause);
        match (self.continue_with(tx, next_cause).await, returned) {
            (Err(check), returned) if says_rolled_back(&check) => Err(HandlerError::transaction_ended(returned.err())),
            (_, Err(error)) => Err(error),
            // That error may have been left by a statement which the function has cancelled.
            (Err(_), Ok(())) if applier.was_rolled_back(tx, self.identity.id).await => {
                Err(HandlerError::transaction_ended(None))
            }
            (Err(check), Ok(())) => Err(not_committed(check)),
            (Ok(()), Ok(())) => {
                self.called += 1;
                Ok(())
            }
        }
    }

    async fn continue_with(&self, tx: &mut PgConnection, cause: &str) -> sqlx::Result<()> {
        let next = sqlx::query(AssertSqlSafe(Arc::clone(&self.statements.next_member)));
        next.bind(self.identity.id).bind(cause).execute(tx).await.map(drop)
    }

    /// Commits the members whose functions were called. Returns how many subtransactions they have used, if the
    /// server says that. The caller then checks that the transaction [has ended](super::transaction::ensure_ended).
    pub(crate) async fn commit(self, mut tx: PgTransaction<'_>) -> Result<Option<u32>, HandlerError> {
        if self.called < self.members.len() {
            self.take_back(&mut tx).await.map_err(not_committed)?;
        }

        let mut subtransactions: Option<i32> = None;
        if tx.server_version_num() >= Some(COUNTS_SUBTRANSACTIONS) {
            let count = sqlx::query_scalar(AssertSqlSafe(Arc::clone(&self.statements.subtransactions)));
            subtransactions = count.fetch_optional(&mut *tx).await.map_err(not_committed)?;
        }

        tx.execute(r#"SET LOCAL outbox."group" = 'complete'"#).await.map_err(not_committed)?;
        tx.commit().await.map_err(not_committed)?;
        Ok(subtransactions.map(i32::unsigned_abs))
    }

    async fn take_back(&self, tx: &mut PgConnection) -> sqlx::Result<()> {
        // A deferred trigger must not enqueue under the cause of an event that has not been applied.
        self.continue_with(tx, "").await?;

        let (called, uncalled) = self.members.split_at(self.called);
        let last_applied = |member: &Member| {
            let predecessor = called.iter().rfind(|other| other.aggregate_id == member.aggregate_id);
            predecessor.map(|predecessor| predecessor.id).or(member.applied_before)
        };
        let (ids, last_applied): (Vec<_>, Vec<_>) =
            uncalled.iter().map(|member| (member.id, last_applied(member))).unzip();

        let take_back = sqlx::query(AssertSqlSafe(Arc::clone(&self.statements.take_back)));
        take_back.bind(ids).bind(last_applied).execute(tx).await.map(drop)
    }
}
