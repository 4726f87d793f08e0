//! Blocked aggregates: those whose head is dead, keeps failing, is deferred, is held, has no route,
//! waits out an outage, or is scheduled for later while messages behind it are due.
//!
//! Commands, the console and metrics all take the state and the cause of a head from here.
//!
//! Candidates are found by index: dead messages, held aggregates, and open rows of `outbox_failure`. A
//! trigger on the finalize writes those rows, so producers pay for no further index. Scheduled heads are
//! found from the far end of the index of due messages or, if it has too many, from the messages that are
//! parked behind them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use chrono::{DateTime, Utc};
use serde::Serialize;
use sqlx::types::Json;

use super::gate_kinds::{KindCounts, gate_kinds};
#[cfg(feature = "cli")]
use super::gates::GateOrder;
use super::gates::{self, GateFilter, MOST_COUNTED};
use super::sample::SETTINGS;
use super::withheld::Withheld;
use crate::message::{MessageId, Status, UnknownStatus};
use crate::model::error_code::ErrorCode;
use crate::model::fingerprint::Fingerprint;
use crate::model::gate_kind::GateKind;
use crate::model::outcome::without_verdict;
use crate::model::target::{Death, HoldKind};
use crate::registry;
use crate::registry::lease::{RouteTable, destination};
use crate::store::executor::To;
use crate::store::{Store, StoreError, failed};

/// Messages per statement, so that each is short.
pub(crate) const PAGE: usize = 1_000;

/// Metrics count no further, which bounds the cost of a sample.
const MAX_SAMPLED: i64 = 10_000;

/// The unfinished aggregates that are searched for heads of a held, unrouted or unavailable type,
/// and those with parked messages that are searched for scheduled heads.
const MAX_WALKED: i64 = 200_000;

/// A cause quotes no more of an event type.
const MAX_EVENT_TYPE_CHARS: usize = 200;

/// Why a head does not move. Where several apply, the first is its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum HeadState {
    Dead,
    Held,
    NoRoute,
    Deferred,
    Failing,
    /// It is due, and is not tried because of its destination's outage.
    Outage,
    /// Its producer delayed it, and a message behind it is due.
    Scheduled,
}

impl HeadState {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Dead => "dead",
            Self::Held => "held",
            Self::NoRoute => "no_route",
            Self::Deferred => "deferred",
            Self::Failing => "failing",
            Self::Outage => "outage",
            Self::Scheduled => "scheduled",
        }
    }

    /// Whether making the head due helps. A retry cannot end a hold or an outage, or add a route.
    pub(crate) const fn is_retryable(self) -> bool {
        matches!(self, Self::Dead | Self::Deferred | Self::Failing | Self::Scheduled)
    }

    pub(crate) const fn label(self) -> &'static str {
        if matches!(self, Self::NoRoute) { "no route" } else { self.as_str() }
    }
}

/// A blocked head. It has no error text, so that hundreds of thousands fit into memory.
#[derive(Clone, Debug)]
pub(crate) struct Blocked {
    /// Its id, its aggregate, and the lease version at which it was read.
    pub(crate) seen: Death,
    /// `Processing` while a retry is in flight.
    pub(crate) status: Status,
    pub(crate) state: HeadState,
    /// Its main kind of gate, if it is dead.
    pub(crate) kind: Option<GateKind>,
    pub(crate) aggregate_type: String,
    pub(crate) event_type: String,
    /// The same while a message is retried and after it has died.
    pub(crate) cause: Arc<Fingerprint>,
    /// A gate's fingerprint, which includes how it died.
    gate_fingerprint: Option<Arc<Fingerprint>>,
    pub(crate) created_at: DateTime<Utc>,
    /// When it first became due. If it is scheduled, when a message behind it did.
    pub(crate) since: DateTime<Utc>,
    /// Counts from `since`.
    pub(crate) age_seconds: f64,
    /// When it will be due, if its state is `Scheduled`.
    pub(crate) scheduled_for: Option<DateTime<Utc>>,
    /// Unfinished messages behind it, capped at 1,000. Only [`count_waiting`] sets it.
    pub(crate) waiting: i64,
    /// One recent failure is no reason to list it, but an operator may already act on it.
    pub(crate) is_confirmed: bool,
    /// False for a dead message behind another.
    pub(crate) is_head: bool,
}

impl Blocked {
    /// Whether only its own failure blocks it.
    pub(crate) const fn has_failed(&self) -> bool {
        matches!(self.state, HeadState::Dead | HeadState::Deferred | HeadState::Failing)
    }

    fn is_of_kind(&self, code: &str) -> bool {
        self.kind.is_some_and(|kind| kind.code() == code)
    }

    /// The filter's fingerprint may name the cause, a gate's fingerprint, or its kind.
    pub(crate) fn matches(&self, filter: &GateFilter) -> bool {
        let allows = |wanted: &Option<String>, name: &str| wanted.as_ref().is_none_or(|wanted| wanted == name);
        let mut fingerprints = std::iter::once(&self.cause).chain(&self.gate_fingerprint);
        allows(&filter.aggregate, &self.seen.aggregate_id)
            && allows(&filter.aggregate_type, &self.aggregate_type)
            && allows(&filter.event_type, &self.event_type)
            && filter.older_than.is_none_or(|min| self.age_seconds > min.as_secs_f64())
            && filter
                .fingerprint
                .as_ref()
                .is_none_or(|wanted| self.is_of_kind(wanted) || fingerprints.any(|it| it.is(wanted)))
    }
}

/// The blocked heads that share a cause.
#[derive(Debug)]
pub(crate) struct Group<'a> {
    /// The head with the lowest id.
    pub(crate) first: &'a Blocked,
    pub(crate) states: BTreeMap<HeadState, u64>,
    /// A cause is a text, which a handler can also write, so its gates can differ in kind.
    pub(crate) kinds: KindCounts,
    pub(crate) waiting: i64,
    /// Whether more messages wait than were counted.
    pub(crate) is_capped: bool,
    pub(crate) oldest: &'a Blocked,
    pub(crate) event_types: BTreeSet<&'a str>,
}

impl Group<'_> {
    pub(crate) fn aggregates(&self) -> u64 {
        self.states.values().sum()
    }
}

/// Groups heads by cause, the largest group first.
pub(crate) fn group<'a>(heads: impl IntoIterator<Item = &'a Blocked>) -> Vec<Group<'a>> {
    let mut groups = HashMap::new();
    for head in heads {
        let group = groups.entry(head.cause.text()).or_insert_with(|| Group {
            first: head,
            states: BTreeMap::new(),
            kinds: KindCounts::default(),
            waiting: 0,
            is_capped: false,
            oldest: head,
            event_types: BTreeSet::new(),
        });

        *group.states.entry(head.state).or_default() += 1;
        if let Some(kind) = head.kind {
            group.kinds.add(kind, head.seen.id);
        }
        group.waiting += head.waiting;
        group.is_capped |= head.waiting >= MOST_COUNTED;
        if head.since < group.oldest.since {
            group.oldest = head;
        }
        group.event_types.insert(head.event_type.as_str());
    }

    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(|group| (Reverse(group.aggregates()), group.first.seen.id));
    groups
}

/// Determines the states of messages, by what dispatchers reported when it was opened.
pub(crate) struct Reader<'a> {
    store: &'a Store,
    labels: RouteTable,
    unrouted: BTreeSet<String>,
    /// The destinations with an outage.
    down: BTreeSet<String>,
    fingerprints: BTreeSet<Arc<Fingerprint>>,
}

impl<'a> Reader<'a> {
    pub(crate) async fn open(store: &'a Store) -> Result<Self, StoreError> {
        let labels = registry::lease::route_leases(store).await?.into_iter().flat_map(|lease| lease.labels).collect();
        let troubles = registry::troubles(store).await?;
        let names_of = |kind| troubles.iter().filter(|it| it.kind == kind).map(|it| it.name.clone()).collect();
        let unrouted = names_of(HoldKind::AggregateType);
        let down = names_of(HoldKind::Queue);
        Ok(Self { store, labels, unrouted, down, fingerprints: BTreeSet::new() })
    }

    /// Those of these messages that are dead, or are blocked heads. A first failure counts.
    pub(crate) async fn read(&mut self, ids: &[MessageId]) -> Result<Vec<Blocked>, StoreError> {
        let query = sqlx::query_file!("src/inspect/sql/blocked.sql", ids, Json(&self.labels) as _);
        let rows = query.fetch_all(self.store.executor()).await.map_err(failed("read blocked heads"))?;

        let dead: Vec<_> = rows.iter().filter(|row| row.status == Status::Dead.as_str()).map(|row| row.id).collect();
        let kinds = gate_kinds(self.store, &dead).await?;
        let errors: Vec<_> = rows.iter().map(|row| (row.id, row.last_error.as_deref())).collect();
        let withheld = Withheld::of_last_errors(self.store, &errors).await?;

        let mut found = Vec::new();
        for row in rows {
            let unknown =
                |error: UnknownStatus| StoreError::Row { step: "read", id: row.id, reason: error.to_string() };
            let status = row.status.parse().map_err(unknown)?;

            let error = &withheld.last_error(row.id, row.last_error).unwrap_or_default();
            let is_deferred = row.error_code.as_deref() == Some(ErrorCode::Deferred.as_str());
            let of_error = || withheld.fingerprint(row.id, without_verdict(error));
            let (state, cause) = match &row.hold_reason {
                _ if status == Status::Dead => (HeadState::Dead, of_error()),
                _ if !row.is_head => continue,
                Some(reason) => (HeadState::Held, Fingerprint::verbatim(format!("held: {reason}"))),
                None if self.unrouted.contains(&row.aggregate_type) => {
                    (HeadState::NoRoute, Fingerprint::verbatim(format!("no route for {}", row.aggregate_type)))
                }
                None if row.scheduled_for.is_some() => {
                    let event_type: String = row.event_type.chars().take(MAX_EVENT_TYPE_CHARS).collect();
                    (HeadState::Scheduled, Fingerprint::verbatim(format!("{event_type} is scheduled for later")))
                }
                None if row.is_repeated.is_none() => match destination(&self.labels, &row.aggregate_type) {
                    Some(name) if row.is_due && self.down.contains(name) => {
                        (HeadState::Outage, Fingerprint::verbatim(format!("not tried during the outage of {name}")))
                    }
                    _ => continue,
                },
                None => (if is_deferred { HeadState::Deferred } else { HeadState::Failing }, of_error()),
            };

            let has_verdict = state == HeadState::Dead && without_verdict(error) != error;
            found.push(Blocked {
                seen: Death { id: row.id, aggregate_id: row.aggregate_id, lease_version: row.lease_version },
                status,
                state,
                kind: (state == HeadState::Dead).then(|| kinds.main(row.id)),
                aggregate_type: row.aggregate_type,
                event_type: row.event_type,
                cause: self.shared(cause),
                gate_fingerprint: has_verdict.then(|| self.shared(withheld.fingerprint(row.id, error))),
                created_at: row.created_at,
                since: row.since,
                age_seconds: row.age_seconds,
                scheduled_for: row.scheduled_for.filter(|_| state == HeadState::Scheduled),
                waiting: 0,
                is_confirmed: !matches!(state, HeadState::Deferred | HeadState::Failing)
                    || row.is_repeated == Some(true),
                is_head: row.is_head,
            });
        }

        Ok(found)
    }

    fn shared(&mut self, fingerprint: Fingerprint) -> Arc<Fingerprint> {
        self.fingerprints.get(&fingerprint).cloned().unwrap_or_else(|| {
            let shared = Arc::new(fingerprint);
            self.fingerprints.insert(Arc::clone(&shared));
            shared
        })
    }

    /// The blocked heads that `keep` accepts, by ascending id. It reads up to `limit` candidates per search.
    async fn scan(
        &mut self,
        limit: i64,
        with_gates: bool,
        keep: impl Fn(&Blocked) -> bool,
    ) -> Result<Vec<Blocked>, StoreError> {
        let candidates = self.candidates(limit, with_gates).await?;
        self.read_first(&candidates, usize::MAX, keep).await
    }

    /// The messages that may be blocked heads, by ascending id.
    async fn candidates(&self, limit: i64, with_gates: bool) -> Result<Vec<MessageId>, StoreError> {
        let wide_hold = sqlx::query_file_scalar!("src/inspect/sql/wide_hold.sql").fetch_one(self.store.executor());
        let walks = wide_hold.await.map_err(failed("read holds"))? || self.unrouted.len() + self.down.len() > 0;
        let walked = if walks { limit.min(MAX_WALKED) } else { 0 };
        let store = self.store;
        let executor = || store.through(To::OwnTransaction(store, Some(if with_gates { ORDERED } else { SETTINGS })));
        let query = sqlx::query_file_scalar!("src/inspect/sql/blocked_candidates.sql", limit, with_gates, walked);
        let mut candidates = query.fetch_all(executor()).await.map_err(failed("search for blocked heads"))?;
        let query = sqlx::query_file_scalar!("src/inspect/sql/blocked_scheduled.sql", limit.min(MAX_WALKED));
        candidates.extend(query.fetch_all(executor()).await.map_err(failed("search for scheduled heads"))?);
        candidates.sort_unstable();
        candidates.dedup();
        Ok(candidates)
    }

    /// Reads candidates until it has at least `count` blocked heads that `keep` accepts.
    async fn read_first(
        &mut self,
        candidates: &[MessageId],
        count: usize,
        keep: impl Fn(&Blocked) -> bool,
    ) -> Result<Vec<Blocked>, StoreError> {
        let mut found = Vec::new();
        for ids in candidates.chunks(PAGE) {
            found.extend(self.read(ids).await?.into_iter().filter(|it| it.is_confirmed && keep(it)));
            if found.len() >= count {
                break;
            }
        }
        Ok(found)
    }
}

/// Without statistics, a bitmap scan would collect and sort rows that an index has in order.
const ORDERED: &str = "SET LOCAL enable_bitmapscan = off";

/// The state of one message, if it is dead or a blocked head. A first failure counts.
pub(crate) async fn of(store: &Store, id: MessageId) -> Result<Option<Blocked>, StoreError> {
    Ok(Reader::open(store).await?.read(&[id]).await?.pop())
}

/// The blocked heads that match, by ascending id. With `include_behind`, also dead messages behind one.
pub(crate) async fn select(
    store: &Store,
    filter: &GateFilter,
    include_behind: bool,
) -> Result<Vec<Blocked>, StoreError> {
    Reader::open(store).await?.scan(i64::MAX, true, |it| (it.is_head || include_behind) && it.matches(filter)).await
}

/// The first `count` blocked heads in that order, among those that `keep` accepts. Only the order `Widest` reads all
/// heads, and counts what waits behind them.
#[cfg(feature = "cli")]
pub(crate) async fn first(
    store: &Store,
    order: GateOrder,
    count: usize,
    keep: impl Fn(&Blocked) -> bool,
) -> Result<Vec<Blocked>, StoreError> {
    let mut reader = Reader::open(store).await?;
    let mut candidates = reader.candidates(i64::MAX, true).await?;
    let keep = |head: &Blocked| head.is_head && keep(head);

    let mut heads;
    if let GateOrder::Widest(..) = order {
        heads = reader.read_first(&candidates, usize::MAX, keep).await?;
        count_waiting(store, &mut heads).await?;
    } else {
        candidates.retain(|id| order.key(0, *id) > order.begins_after());
        candidates.sort_unstable_by_key(|id| order.key(0, *id));
        heads = reader.read_first(&candidates, count, keep).await?;
    }

    let key = |head: &Blocked| order.key(head.waiting, head.seen.id);
    heads.retain(|head| key(head) > order.begins_after());
    heads.sort_unstable_by_key(key);
    heads.truncate(count);
    Ok(heads)
}

/// Everything that is blocked, so that a front end can group, filter and page without a query.
pub(crate) struct Census {
    /// The blocked heads by ascending id, with the count of what waits behind each.
    pub(crate) heads: Vec<Blocked>,
    /// Dead messages that will be gates once the heads before them are resolved.
    pub(crate) dead_behind: Vec<Blocked>,
}

/// The census keeps the oldest `limit` heads.
pub(crate) async fn census(store: &Store, limit: u32) -> Result<Census, StoreError> {
    let mut heads = Reader::open(store).await?.scan(limit.into(), true, |_| true).await?;
    let dead_behind = heads.extract_if(.., |it| !it.is_head).collect();
    heads.truncate(limit as usize);
    count_waiting(store, &mut heads).await?;
    Ok(Census { heads, dead_behind })
}

pub(crate) async fn count_waiting(store: &Store, heads: &mut [Blocked]) -> Result<(), StoreError> {
    for heads in heads.chunks_mut(PAGE) {
        let seen: Vec<_> = heads.iter().map(|head| &head.seen).collect();
        let counts = gates::count_waiting(store, &seen, MOST_COUNTED).await?;
        for (head, count) in heads.iter_mut().zip(counts) {
            head.waiting = count;
        }
    }
    Ok(())
}

/// The blocked aggregates of one state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Count {
    pub(crate) state: HeadState,
    pub(crate) aggregates: u64,
    pub(crate) waiting: u64,
}

/// One count for every state but `Dead`, which the shared sample has.
pub(crate) async fn count_without_gates(store: &Store) -> Result<Vec<Count>, StoreError> {
    let heads = Reader::open(store).await?.scan(MAX_SAMPLED, false, |_| true).await?;
    let mut counts = Vec::new();
    for state in [
        HeadState::Held,
        HeadState::NoRoute,
        HeadState::Deferred,
        HeadState::Failing,
        HeadState::Outage,
        HeadState::Scheduled,
    ] {
        let own = heads.iter().filter(|head| head.state == state);
        let (ids, aggregates): (Vec<_>, Vec<_>) = own.map(|head| (head.seen.id, &*head.seen.aggregate_id)).unzip();
        let mut count = Count { state, aggregates: ids.len() as u64, waiting: 0 };

        if !ids.is_empty() {
            let query = sqlx::query_file_scalar!(
                "src/inspect/sql/blocked_waiting.sql",
                &ids,
                &aggregates as &[&str],
                MAX_SAMPLED
            );
            count.waiting = query.fetch_one(store.executor()).await.map_err(failed("count waiting messages"))? as u64;
        }
        counts.push(count);
    }
    Ok(counts)
}
