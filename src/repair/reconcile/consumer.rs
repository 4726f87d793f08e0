//! What a consumer has recorded.

use chrono::{DateTime, Utc};

use super::{absent, server};
use crate::inspect;
use crate::message::MessageId;
use crate::model::gate_kind::GateKind;
use crate::store::{Store, StoreError, failed};

/// Where a consumer keeps its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Table {
    Inbox,
    Marks,
    /// `outbox_consumed`: only the highest id of each aggregate.
    Legacy,
}

/// Whose records are compared.
#[derive(Debug)]
pub(crate) struct Subject {
    pub(crate) table: Table,
    pub(crate) source: String,
    /// Empty for an inbox and for the legacy form.
    pub(crate) consumer: String,
    may_have_legacy_marks: bool,
    /// No other consumer or source shares them.
    pub(crate) owns_legacy_marks: bool,
    /// It is an inbox that waits for predecessors, and this login can see for which.
    pub(super) can_wait: bool,
}

/// A recorded id, which is also a position in its table. Names that the table lacks are empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct Record {
    pub(crate) aggregate_id: String,
    pub(crate) consumer: String,
    pub(crate) aggregate_type: String,
    pub(crate) source: String,
    /// 0 for an unused mark, or a message that no outbox sent.
    pub(crate) id: MessageId,
    pub(crate) recorded_at: Option<DateTime<Utc>>,
}

/// What a consumer knows of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, sqlx::Type)]
#[sqlx(type_name = "text", rename_all = "snake_case")]
pub(crate) enum State {
    Applied,
    Waiting,
    Dismissed,
    Late,
    Gated,
    Unapplied,
    Absent,
    /// Absent, while a later message is present.
    Overtaken,
    Expired,
    LegacyMark,
}

/// A message to look up.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub(super) aggregate_id: &'a str,
    pub(super) id: MessageId,
    pub(super) aggregate_type: &'a str,
    /// If not, its [`Lookup::versions`] may be left out.
    pub(super) needs_versions: bool,
}

pub(crate) struct Lookup {
    pub(crate) state: State,
    /// Another source with a record of the same aggregate and id. It may be left out for an applied message.
    pub(crate) other_source: Option<String>,
    /// If it has a cause: the ids of its first version and of all replays, including its own.
    pub(crate) versions: Vec<MessageId>,
}

impl Subject {
    pub(crate) fn owns(&self, record: &Record) -> bool {
        let is_legacy = record.consumer.is_empty() && record.source.is_empty();
        let is_named = record.consumer == self.consumer && record.source == self.source;
        record.id > 0 && (is_named || (is_legacy && self.owns_legacy_marks))
    }
}

/// The names of recently active consumers. The legacy form has an empty name.
pub(super) async fn consumers(store: &Store) -> Result<Vec<String>, StoreError> {
    let query = sqlx::query_file_scalar!("src/repair/reconcile/sql/consumers.sql");
    query.fetch_all(server::read_only(store)).await.map_err(failed("list consumers"))
}

pub(super) async fn subject(
    store: &Store,
    table: Table,
    consumer: String,
    source: String,
) -> Result<Subject, StoreError> {
    let (may_have_legacy_marks, owns_legacy_marks) = match table {
        Table::Inbox => (false, false),
        Table::Legacy => (true, true),
        Table::Marks => {
            let query = sqlx::query_file!("src/repair/reconcile/sql/assignment.sql", consumer, source);
            let row =
                query.fetch_one(server::read_only(store)).await.map_err(failed("read the assignment of marks"))?;
            (row.may_cover, row.is_exclusive)
        }
    };
    let can_wait = table == Table::Inbox && absent::is_readable(store).await?;
    Ok(Subject { table, source, consumer, may_have_legacy_marks, owns_legacy_marks, can_wait })
}

/// The next page of a table, in index order. It includes records that the subject does not own.
pub(super) async fn records_after(
    store: &Store,
    table: Table,
    subject: &Subject,
    after: &Record,
    page_size: usize,
) -> Result<Vec<Record>, StoreError> {
    let Record { aggregate_id, consumer, aggregate_type, source, id, .. } = after;
    let (limit, database) = (page_size as i64, server::read_only(store));
    let page = match table {
        Table::Inbox => {
            // Records without an id sort last in their source, so continue with the next source.
            let source = if *id == 0 { format!("{source}\u{1}") } else { source.clone() };

            sqlx::query_file_as!(Record, "src/repair/reconcile/sql/inbox_records.sql", aggregate_id, source, id, limit)
                .fetch_all(database)
                .await
        }
        Table::Marks => {
            sqlx::query_file_as!(
                Record,
                "src/repair/reconcile/sql/marks_records.sql",
                aggregate_id,
                consumer,
                aggregate_type,
                source,
                id,
                limit,
                subject.consumer
            )
            .fetch_all(database)
            .await
        }
        Table::Legacy => {
            sqlx::query_file_as!(Record, "src/repair/reconcile/sql/legacy_records.sql", aggregate_id, id, limit)
                .fetch_all(database)
                .await
        }
    };
    page.map_err(failed("read records"))
}

/// One result per message, in order.
pub(super) async fn states(
    store: &Store,
    subject: &Subject,
    messages: &[Wanted<'_>],
) -> Result<Vec<Lookup>, StoreError> {
    if messages.is_empty() {
        return Ok(Vec::new());
    }

    let (aggregates, ids, types): (Vec<_>, Vec<_>, Vec<_>) =
        messages.iter().map(|it| (it.aggregate_id, it.id, it.aggregate_type)).collect();
    let database = server::read_only(store);
    let states = match subject.table {
        Table::Inbox => return inbox_states(store, subject, messages).await,
        Table::Marks => {
            sqlx::query_file_as!(
                Lookup,
                "src/repair/reconcile/sql/marks_states.sql",
                &aggregates as &[&str],
                &ids,
                &types as &[&str],
                subject.source,
                subject.consumer,
                subject.may_have_legacy_marks,
                subject.owns_legacy_marks
            )
            .fetch_all(database)
            .await
        }
        Table::Legacy => {
            sqlx::query_file_as!(Lookup, "src/repair/reconcile/sql/legacy_states.sql", &aggregates as &[&str], &ids)
                .fetch_all(database)
                .await
        }
    };
    states.map_err(failed("look up records"))
}

/// Nearly all messages are applied, which a cheap statement shows. It examines only the others.
async fn inbox_states(store: &Store, subject: &Subject, messages: &[Wanted<'_>]) -> Result<Vec<Lookup>, StoreError> {
    let (aggregates, ids): (Vec<_>, Vec<_>) = messages.iter().map(|it| (it.aggregate_id, it.id)).unzip();
    let query = sqlx::query_file_scalar!(
        "src/repair/reconcile/sql/inbox_applied.sql",
        &aggregates as &[&str],
        &ids,
        subject.source
    );
    let are_applied = query.fetch_one(server::read_only(store)).await.map_err(failed("look up applied messages"))?;

    let (places, others): (Vec<_>, Vec<Wanted<'_>>) =
        messages.iter().copied().enumerate().filter(|(place, it)| !are_applied[*place] || it.needs_versions).unzip();

    let applied = |_| Lookup { state: State::Applied, other_source: None, versions: Vec::new() };
    let mut lookups: Vec<_> = messages.iter().map(applied).collect();
    for (place, lookup) in places.into_iter().zip(examine(store, subject, &others).await?) {
        lookups[place] = lookup;
    }
    Ok(lookups)
}

async fn examine(
    store: &Store,
    Subject { source, can_wait, .. }: &Subject,
    messages: &[Wanted<'_>],
) -> Result<Vec<Lookup>, StoreError> {
    if messages.is_empty() {
        return Ok(Vec::new());
    }

    let (aggregates, ids): (Vec<_>, Vec<_>) = messages.iter().map(|it| (it.aggregate_id, it.id)).unzip();
    let query = sqlx::query_file!("src/repair/reconcile/sql/inbox_states.sql", &aggregates as &[&str], &ids, source);
    let rows = query.fetch_all(server::read_only(store)).await.map_err(failed("look up records"))?;

    // In this order, a gate whose wait ends meanwhile has no kind, and so counts as open too.
    let mut gates: Vec<_> = rows.iter().flat_map(|row| row.gates.iter().copied()).collect();
    if *can_wait && !gates.is_empty() {
        let waiting = absent::waiting_gates(store, &gates).await?;
        gates.retain(|id| !waiting.contains(id));
    }
    let kinds = inspect::gate_kinds(store, &gates).await?;

    let is_open = |id: &MessageId| kinds.all(*id).is_empty();
    // A placeholder cannot be admitted like a late message, so it counts as another gate.
    let is_late = |id: &MessageId| {
        kinds.main(*id) == GateKind::LateArrival && !kinds.all(*id).contains(&GateKind::InvalidContent)
    };
    let lookups = rows.into_iter().map(|row| Lookup {
        state: match row.state {
            State::Gated if row.gates.iter().all(is_open) => State::Waiting,
            State::Gated if row.gates.iter().any(is_late) => State::Late,
            state => state,
        },
        other_source: row.other_source,
        versions: row.versions,
    });
    Ok(lookups.collect())
}
