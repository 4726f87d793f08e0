//! One outbox or inbox. A task probes it, so that no request waits for a database that is down.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use chrono::{DateTime, Utc};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::cache::{Cache, Reading};
use super::declared::{Declared, RepairPlanner};
use super::failure::Failure;
use crate::display::sentence::{safe, sentence};
use crate::display::waits::WaitRemedies;
use crate::inbox::effects::Contradictions;
use crate::inspect::behind::Behind;
use crate::inspect::blocked::{self, Census};
use crate::inspect::chain::Installation;
use crate::inspect::guard_waits::GuardWait;
use crate::inspect::lookup::{Access, Waiting};
use crate::inspect::sample::PastSample;
use crate::inspect::waits::WaitSummary;
use crate::message::MessageId;
use crate::model::check::Check;
use crate::model::locator::{Locator, UrlSource};
use crate::operator::hold::Hold;
use crate::registry::InTrouble;
use crate::registry::consumers::Consumer;
use crate::registry::lease::RouteConflict;
use crate::repair::reconcile::schedule::{self, Recorded};
use crate::repair::resend;
use crate::repair::resend::records::Resend;
use crate::store::{Login, Store, StoreError};
use crate::transport::Transports;
use crate::transport::inbox::InboxName;
use crate::{inbox, inspect, operator, registry, schema, without_inbox};

/// Requests queue for these, so tabs cannot add load beyond them.
const POOL_SIZE: u32 = 4;
/// How long a page's statement waits for the database's shared connection, before it uses that pool.
const PAGE_PATIENCE: Duration = Duration::from_millis(250);
/// The same for a probe, which nobody waits for.
const PROBE_PATIENCE: Duration = Duration::from_secs(1);
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
pub(super) const MAX_LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
const READ_TIMEOUT: Duration = Duration::from_mins(2);
/// How long a page of several connections waits for one that has not been found unreachable yet.
pub(super) const SHARED_PAGE_WAIT: Duration = Duration::from_millis(700);
/// The status takes at most 5% of the time, and is mostly round trips. Counting blocked heads costs CPU: 2%.
const STATUS_REST: u32 = 20;
const CENSUS_REST: u32 = 50;
/// The oldest this many blocked heads are kept in memory.
pub(super) const MAX_BLOCKED: u32 = 200_000;

/// Messages behind a gate or a hold are counted up to this.
pub(super) const MAX_WAITING: i64 = 1_000;

/// One `--connect`.
pub(crate) struct ConnectionSpec {
    pub(crate) name: String,
    pub(crate) login: Login,
    /// How missing messages reach it, if it is an inbox.
    pub(crate) feed: Option<Transports>,
    /// `None` unless `outbox.toml` describes it.
    pub(crate) declared: Option<Arc<Declared>>,
}

#[derive(Clone)]
pub(crate) struct Connection {
    pub(super) name: String,
    pub(super) feed: Option<Transports>,
    declared: Option<Arc<Declared>>,
    /// The last probe's result; `None` before the first.
    state: watch::Sender<Option<Result<Arc<Live>, String>>>,
    is_for_viewer: bool,
}

/// A reachable outbox or inbox.
#[derive(Clone)]
pub(super) struct Live {
    pub(super) name: String,
    pub(super) store: Store,
    pub(super) is_inbox: bool,
    pub(super) database: String,
    pub(super) schema: String,
    /// Its own source, if the role may read it.
    source: Option<String>,
    pub(super) access: Access,
    /// Whether it is limited to what a viewer may read and do.
    pub(super) is_for_viewer: bool,
    pub(super) declared: Option<Arc<Declared>>,
    /// It has a pool of its own, so that a busy pool does not look like an outage.
    probing: Store,
    probed_at: Instant,
    /// How long a lookup may delay a page of several connections. It grows with the distance.
    lookup_timeout: Duration,
    caches: Arc<Caches>,
    /// Readings have errors in them, so viewers cannot share those of operators.
    viewer_caches: Arc<Caches>,
}

struct Caches {
    status: Cache<Status>,
    census: Cache<Census>,
}

impl Caches {
    fn new() -> Arc<Self> {
        let census = Cache::new(CENSUS_REST).with_max_rest(max_census_rest);
        Arc::new(Self { status: Cache::new(STATUS_REST), census })
    }
}

impl Connection {
    pub(crate) fn open(ConnectionSpec { name, login, feed, declared }: ConnectionSpec) -> Arc<Self> {
        let connection = Arc::new(Self { name, feed, declared, state: watch::Sender::new(None), is_for_viewer: false });
        tokio::spawn(Arc::clone(&connection).watch(login));
        connection
    }

    /// The same connection, which withholds handlers' texts and allows no action, as a reader's login does.
    pub(super) fn for_viewer(&self) -> Arc<Self> {
        Arc::new(Self { is_for_viewer: true, ..self.clone() })
    }

    pub(crate) async fn first_probe(&self) {
        drop(self.state.subscribe().wait_for(Option::is_some).await);
    }

    pub(super) fn live(&self) -> Result<Arc<Live>, Failure> {
        match self.state.borrow().clone() {
            Some(Ok(live)) if self.is_for_viewer => Ok(Arc::new(live.for_viewer())),
            Some(Ok(live)) => Ok(live),
            Some(Err(error)) => Err(Failure::unavailable(format!("{} is unavailable: {error}", self.name))),
            None => Err(Failure::unavailable(format!("{} has not responded yet. Reload in a moment.", self.name))),
        }
    }

    /// Runs `read`, but does not wait long for it unless the page has no other connection.
    pub(super) async fn briefly<T, F>(&self, is_alone: bool, read: impl FnOnce(Arc<Live>) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        let live = self.live()?;
        let result = timeout(if is_alone { MAX_LOOKUP_TIMEOUT } else { live.lookup_timeout }, read(live)).await;
        let result =
            result.map_err(|_| Failure::unavailable(format!("{} did not respond in time. Reload.", self.name)))?;
        result.map_err(|error| Failure::unavailable(format!("{} failed: {error}", self.name)))
    }

    pub(crate) async fn close(&self) {
        if let Ok(live) = self.live() {
            tokio::join!(live.store.close(), live.probing.close());
        }
    }

    async fn watch(self: Arc<Self>, login: Login) {
        loop {
            let previous = self.live().ok();
            let probe = async {
                match &previous {
                    Some(live) => live.probe().await,
                    None => Live::connect(&self.name, login.clone(), self.declared.clone()).await?.probe().await,
                }
            };
            let probed = timeout(if previous.is_some() { PROBE_TIMEOUT } else { CONNECT_TIMEOUT }, probe).await;
            let probed = probed.context("the database does not respond; check the server and the network").flatten();
            let probed = probed.map(Arc::new).map_err(|error| safe(&sentence(&error)));
            let was_down = matches!(self.state.send_replace(Some(probed.clone())), Some(Err(_)));
            match probed {
                Err(error) if !was_down => {
                    warn!(name = self.name, error, "the console cannot use a database");
                }
                Ok(_) if was_down => info!(name = self.name, "the console has reconnected"),
                _ => {}
            }
            sleep(PROBE_INTERVAL).await;
        }
    }
}

impl Live {
    async fn connect(name: &str, login: Login, declared: Option<Arc<Declared>>) -> anyhow::Result<Self> {
        let store = Store::log_in_by(login.clone(), POOL_SIZE).await?.sharing_a_connection(PAGE_PATIENCE);
        let probing = Store::log_in_by(login, 1).await?.sharing_a_connection(PROBE_PATIENCE);

        let surroundings = inspect::surroundings(&store).await?;
        ensure!(
            surroundings.has_outbox,
            "{} has no outbox or inbox that this role can see: check the schema's name and the role's USAGE \
             privilege on it, or run `outbox migrate`",
            surroundings.place()
        );
        schema::check_schema(&store).await?;

        Ok(Self {
            name: name.to_owned(),
            is_inbox: inbox::is_inbox(&store).await?,
            database: surroundings.database,
            schema: surroundings.schema.unwrap_or_default(),
            source: schema::source(&store).await.ok(),
            access: inspect::access(&store).await?,
            is_for_viewer: false,
            declared,
            probing,
            probed_at: Instant::now(),
            lookup_timeout: MAX_LOOKUP_TIMEOUT,
            caches: Caches::new(),
            viewer_caches: Caches::new(),
            store,
        })
    }

    async fn probe(&self) -> anyhow::Result<Self> {
        let started = Instant::now();
        schema::check_schema(&self.probing).await?;
        let access = inspect::access(&self.probing).await?;
        let lookup_timeout = (SHARED_PAGE_WAIT + 4 * started.elapsed()).min(MAX_LOOKUP_TIMEOUT);
        Ok(Self { access, probed_at: Instant::now(), lookup_timeout, ..self.clone() })
    }

    fn for_viewer(&self) -> Self {
        Self {
            store: Store { withholds_texts: true, ..self.store.clone() },
            access: Access { can_operate: false, exceeds_responder: false, ..self.access.clone() },
            is_for_viewer: true,
            caches: Arc::clone(&self.viewer_caches),
            ..self.clone()
        }
    }

    /// The database clock (P6).
    pub(super) fn now(&self) -> DateTime<Utc> {
        self.access.now + self.probed_at.elapsed()
    }

    pub(super) const fn kind(&self) -> &'static str {
        if self.is_inbox { "inbox" } else { "outbox" }
    }

    /// What happened to a message at its `created_at`.
    pub(super) const fn created(&self) -> &'static str {
        if self.is_inbox { "received" } else { "written" }
    }

    /// A row id as commands take it.
    pub(super) fn reference(&self, id: MessageId) -> String {
        format!("{}{id}", if self.is_inbox { "row:" } else { "" })
    }

    /// Whether this is the inbox that `outbox` has recorded as `consumer`. Until a dispatcher has
    /// connected to that inbox, only its name is known.
    pub(super) fn is_consumer(&self, outbox: &Self, consumer: &Consumer) -> bool {
        if let Some((recorded, own)) = consumer.inbox_source.as_ref().zip(self.source.as_ref()) {
            return self.is_inbox && recorded == own;
        }
        let Ok(InboxName { schema, database }) = InboxName::parse(&consumer.inbox) else { return false };
        let service = self.declared.as_ref().map_or(&self.name, |declared| &declared.service);
        let is_there = database.map_or(self.database == outbox.database, |name| name == service);
        self.is_inbox && is_there && schema == self.schema
    }

    /// Set for an inbox that the console can repair.
    pub(super) fn repair_planner(&self) -> Option<&RepairPlanner> {
        self.declared.as_ref()?.repair_planner.as_ref()
    }

    /// Like every command of the console, these expect the file, or else this database in `DATABASE_URL`.
    pub(super) fn wait_remedies(&self) -> WaitRemedies {
        let inbox = Locator {
            service: self.declared.as_ref().map(|declared| declared.service.clone()),
            service_options: Vec::new(),
            url: self
                .declared
                .as_ref()
                .map_or_else(|| UrlSource::Variable("DATABASE_URL".to_owned()), |it| it.url.clone()),
            has_file_variable: false,
            uses_rds_iam: false,
            schema: Some(self.schema.clone()),
        };
        WaitRemedies { inbox, has_declared_producer: self.declared.as_ref().is_some_and(|it| it.has_producer) }
    }

    /// For a search of several connections.
    pub(super) fn installation(&self) -> Installation {
        Installation {
            name: self.name.clone(),
            store: self.store.clone(),
            is_inbox: self.is_inbox,
            sources: self.access.sources.clone(),
            timeout: self.lookup_timeout,
        }
    }

    /// The role that the login's privileges amount to.
    pub(super) const fn role(&self) -> &'static str {
        match (self.access.can_operate, self.access.exceeds_responder) {
            (true, true) => "operator",
            (true, false) => "responder",
            (false, true) => "read-only",
            (false, false) => "reader",
        }
    }

    /// Whether to offer actions. `access` and the database's privileges enforce this.
    pub(super) const fn allows_actions(&self) -> bool {
        self.access.can_operate
    }

    /// Whether to offer more than retries and holds.
    pub(super) const fn allows_all(&self) -> bool {
        self.allows_actions() && self.access.exceeds_responder
    }

    pub(super) async fn status(&self, wait: Duration) -> Option<Arc<Reading<Status>>> {
        let live = self.clone();
        let read = Box::pin(async move { Status::read(&live.store, live.now()).await });
        self.caches.status.get(wait, bounded(read)).await
    }

    pub(super) async fn blocked(&self, wait: Duration) -> Option<Arc<Reading<Census>>> {
        let store = self.store.clone();
        self.caches.census.get(wait, bounded(async move { blocked::census(&store, MAX_BLOCKED).await })).await
    }

    /// Call this after an action, so that the next page shows its effect.
    pub(super) fn changed(&self) {
        for caches in [&self.caches, &self.viewer_caches] {
            caches.status.expire();
            caches.census.expire();
        }
    }
}

/// A small count is slow only because the database is busy or far away, and must not hide a new incident.
fn max_census_rest(census: &Census) -> Duration {
    if census.heads.len() < 2_000 { Duration::from_secs(5) } else { Duration::MAX }
}

async fn bounded<T>(read: impl Future<Output = Result<T, StoreError>>) -> Result<T, String> {
    let result = timeout(READ_TIMEOUT, read).await;
    result.map_err(|_| "reading it timed out; check for locks in pg_stat_activity")?.map_err(|error| error.to_string())
}

/// Holds are counted up to this.
pub(crate) const MAX_HOLDS: u32 = 100;
pub(super) const OLDEST_LISTED: u32 = 5;

pub(crate) struct Status {
    /// Ages count until then, since a waiting message may have been sent afterwards.
    pub(crate) read_at: DateTime<Utc>,
    pub(crate) samples: Vec<PastSample>,
    pub(crate) dispatchers: usize,
    pub(crate) oldest: Vec<Waiting>,
    pub(crate) gates: Vec<Waiting>,
    pub(crate) waits: WaitSummary,
    pub(crate) guard_waits: Vec<GuardWait>,
    pub(crate) holds: Vec<Hold>,
    pub(crate) outages: Vec<InTrouble>,
    pub(crate) behind: Vec<Behind>,
    pub(crate) pause: Option<String>,
    pub(crate) conflicts: Vec<RouteConflict>,
    pub(crate) shared_inbox: Vec<String>,
    pub(crate) broken_adoptions: Vec<String>,
    pub(crate) gaps: Vec<inbox::gaps::Gap>,
    /// Of an inbox that discards all others.
    pub(crate) event_types: Vec<String>,
    pub(crate) discards: Vec<inbox::discards::Discard>,
    pub(crate) unhandled: Vec<inbox::external::Unhandled>,
    pub(crate) late: Vec<Check>,
    pub(crate) contradictions: Contradictions,
    pub(crate) unfinished_resends: Vec<Resend>,
    pub(crate) reconciliations: Vec<Recorded>,
}

impl Status {
    pub(super) async fn read(store: &Store, now: DateTime<Utc>) -> Result<Self, StoreError> {
        Ok(Self {
            read_at: now,
            reconciliations: schedule::recorded(store).await?,
            samples: inspect::sample_history(store).await?,
            dispatchers: registry::running_dispatchers(store).await?,
            oldest: inspect::oldest_waiting(store, OLDEST_LISTED).await?,
            gates: inspect::lookup::first_gates(store, OLDEST_LISTED).await?,
            waits: inspect::waits::summary(store, OLDEST_LISTED).await?,
            guard_waits: inspect::guard_waits(store).await?,
            holds: operator::holds_from(store, None, MAX_HOLDS, 0).await?,
            outages: registry::troubles(store).await?,
            behind: inspect::behind(store).await?,
            pause: schema::pause::reason(store, None, &[]).await?,
            conflicts: registry::route_conflicts(store).await?,
            shared_inbox: registry::shared_inbox(store).await?,
            broken_adoptions: inspect::broken_adoptions(store).await?,
            gaps: inbox::gaps::gaps(store).await?,
            event_types: inbox::subscription::read(store).await?.names(),
            discards: inbox::discards::discards(store).await?,
            unhandled: inbox::external::unhandled(store).await?,
            late: without_inbox::late_checks(store).await,
            contradictions: inbox::contradictions(store, OLDEST_LISTED as usize, false).await?,
            unfinished_resends: resend::resends(store)
                .await?
                .into_iter()
                .filter(|it| it.finished_at.is_none())
                .collect(),
        })
    }
}
