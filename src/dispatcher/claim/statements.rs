//! The statements of a claim. Most claims need one: expired leases are searched once a second, and the
//! tail is scanned separately only beside a backlog. In live traffic, a cheaper one usually suffices.
//!
//! That statement, `claim_lone.sql`, takes messages that are alone in their aggregate. It runs after a
//! claim that met no blocked message and no run. If it leaves a message, `claim.sql` follows.
//! `claim_untried.sql` lets new messages pass a handler's backlog whose messages keep failing.
//!
//! Beside an event type's backlog, `seek.sql` skips the rows that a claim passes over, and finds late commits.
//!
//! A claim commits synchronously. So no fencing token is issued twice, and no message is claimed before
//! its predecessor's result is durable.
//!
//! The scan's only upper bound is `available_at <= now()`. With a row comparison as a second bound,
//! PostgreSQL 18 reads to the end of the index.

use std::collections::{HashMap, HashSet};

use chrono::TimeDelta;
use serde_json::Value;
use sqlx::Postgres;
use sqlx::pool::PoolConnection;

use super::request::{Claim, ClaimRequest, Extension, Window};
use crate::dispatcher::destination::policy::TypeSet;
use crate::dispatcher::destination::retries::EventTypes;
use crate::dispatcher::lag::{Lag, LagSighting};
use crate::message::{Message, MessageId};
use crate::model::outcome::MAX_CRASHES;
use crate::model::server::ServerStart;
use crate::publisher::link::Linker;
use crate::store::bounds::Bounds;
use crate::store::{Position, Session, StoreError, failed, statement};

/// Maximum rows that one seek reads. Other claims wait for it.
const MAX_SEEK_ROWS: i64 = 20_000;

/// How far a claim looks back: the second span applies if the first has more rows than one seek reads. The message of
/// a longer transaction waits for the next rewind.
const LOOK_BACKS: [TimeDelta; 2] = [TimeDelta::seconds(5), TimeDelta::seconds(1)];

/// Makes a message of a row, if it has one.
macro_rules! message {
    ($row:expr) => {
        (|| {
            use std::time::Duration;
            let row = $row;
            let since = |seconds: f64| Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(Duration::MAX);
            Some($crate::message::Message {
                id: row.id?,
                lease_version: row.lease_version?,
                attempts: row.attempts?,
                aggregate_type: row.aggregate_type?,
                aggregate_id: row.aggregate_id?,
                event_type: row.event_type?,
                payload: row.payload?,
                headers_json: row.headers?,
                first_tried: row.first_tried.map(since),
                created_at: row.created_at?,
                age: since(row.age?),
                key_id: row.key_id,
                revision: row.revision?,
                failed_tries: None,
            })
            .map($crate::message::Message::decoded)
        })()
    };
}

/// What these rows of a claim have in common, if there are any.
macro_rules! sighting {
    ($rows:expr) => {
        $rows.first().map(|row| LagSighting {
            is_any_behind: row.is_any_behind,
            server: row.server,
            keys: row.server_keys.clone(),
        })
    };
}

/// What changes the choice of statements.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClaimOptions {
    /// The aggregate types whose expired leases are released, not taken over.
    pub(crate) refunded: TypeSet,
    /// The aggregate types whose messages carry a revision.
    pub(crate) recorded: TypeSet,
    /// The aggregate types whose messages go to a Rust function, and so carry the number of their tries.
    pub(crate) in_process: TypeSet,
    /// The event types among those whose function calls a provider.
    pub(crate) remote: TypeSet,
    /// After a window of rows that it passes over, it skips any further ones.
    pub(crate) skips: bool,
    /// It also searches behind the tail, for a message that has committed late.
    pub(crate) looks_back: bool,
    /// The aggregate types whose untried messages go first.
    pub(crate) untried_first: TypeSet,
    /// The event types of which only untried messages are claimed.
    pub(crate) excluded_retries: EventTypes,
    /// The due messages are probably alone in their aggregates.
    pub(crate) expects_lone: bool,
    /// The room that each head leaves for successors, in rows. They also get what the heads do not need.
    pub(crate) successors_per_head: f64,
    /// Learns from each statement whether an inbox is behind.
    pub(crate) lag: Lag,
}

/// What a claim has found beside its messages.
#[derive(Debug, Default)]
pub(crate) struct ClaimFindings {
    /// The heads that have a due message behind them, so that their lanes may be extended.
    pub(crate) continued: HashSet<MessageId>,
    /// Every due message was claimed, and none has a successor.
    pub(crate) all_lone: bool,
    /// The server of its first statement that returned a row. A pooler can hide a later failover.
    pub(crate) server: Option<ServerStart>,
    /// The rows of other types that it has skipped.
    pub(crate) skipped_rows: u32,
}

/// Leases heads and the messages right behind them (P2). Waits for no lock.
///
/// Read the monotonic clock before calling: the lease starts before the response arrives (P6).
/// After an error, messages may be leased anyway.
pub(crate) async fn claim(
    session: &mut Session,
    request: &ClaimRequest,
    options: &ClaimOptions,
) -> Result<(Claim, ClaimFindings), StoreError> {
    let mut connection = session.connection("claim").await?;
    let mut scan = ClaimInProgress {
        successors_per_head: options.successors_per_head,
        excluded_retries: options.excluded_retries.to_json(),
        skips: options.skips,
        ..ClaimInProgress::new(session, &mut connection, request)
    };
    let lag = options.lag.reading();
    let window = scan.all(options).await?;
    lag.saw(scan.sighting);
    let messages = scan.messages;
    let findings = scan.findings;
    session.keep(connection);
    Ok((Claim { messages: complete(session, messages, options).await?, window }, findings))
}

/// Leases the messages that follow these lanes. The caller must send them only after all earlier
/// messages of their lane were published (P2), and name an aggregate at most once.
///
/// `request` supplies the lease, the byte limit and the routes. A message's owner is that of its lane,
/// followed by `owner_suffix`.
pub(crate) async fn extend(
    session: &mut Session,
    request: &ClaimRequest,
    owner_suffix: &str,
    lanes: &[Extension],
    options: &ClaimOptions,
) -> Result<Vec<Message>, StoreError> {
    let (last_ids, owners, max_rows): (Vec<_>, Vec<_>, Vec<_>) =
        lanes.iter().map(|lane| (lane.after, lane.owner.clone(), i64::from(lane.rows))).collect();
    let horizon = session.store.bounds().horizon;

    let mut connection = session.connection("claim").await?;
    let query = statement!(
        extend,
        owner_suffix = owner_suffix,
        lease = request.lease.as_secs_f64(),
        routes = request.routes(),
        last_ids = &last_ids,
        owners = &owners,
        max_rows = &max_rows,
        max_bytes = i64::from(request.batch_bytes),
        horizon = horizon.id,
        horizon_server = horizon.server,
    );

    let lag = options.lag.reading();
    let rows = query.fetch_all(session.executor(&mut connection)).await.map_err(failed("claim"))?;
    lag.saw(sighting!(rows));
    session.keep(connection);

    complete(session, rows.into_iter().filter_map(|row| message!(row)).collect(), options).await
}

/// Sorts claimed messages by aggregate and id, and completes them for their destinations.
async fn complete(
    session: &mut Session,
    mut messages: Vec<Message>,
    options: &ClaimOptions,
) -> Result<Vec<Message>, StoreError> {
    messages.sort_by(|one, other| (&one.aggregate_id, one.id).cmp(&(&other.aggregate_id, other.id)));
    add_tries(session, &mut messages, options).await?;

    for message in messages.iter_mut().filter(|message| !options.recorded.contains(message)) {
        (message.key_id, message.revision) = (None, 0);
    }
    Ok(messages)
}

/// Tells Rust functions of their messages' earlier tries. Only a call needs a statement for a first lease, since a
/// restore can have lost its tries.
async fn add_tries(session: &mut Session, messages: &mut [Message], options: &ClaimOptions) -> Result<(), StoreError> {
    let may_have_tries = |message: &&Message| {
        options.remote.contains(message) || message.lease_version > 1 && options.in_process.contains(message)
    };
    let (ids, times): (Vec<_>, Vec<_>) =
        messages.iter().filter(may_have_tries).map(|it| (it.id, it.created_at)).unzip();

    if ids.is_empty() {
        return Ok(());
    }

    let mut connection = session.connection("claim").await?;
    let query = sqlx::query_file!("src/dispatcher/sql/tries.sql", &ids, &times);
    let rows = query.fetch_all(session.executor(&mut connection)).await.map_err(failed("read earlier tries"))?;
    session.keep(connection);

    let failed_tries: HashMap<_, _> = rows.into_iter().map(|row| (row.id, count(row.failed_tries))).collect();
    for message in messages {
        message.failed_tries = failed_tries.get(&message.id).copied();
    }
    Ok(())
}

/// Lets the claimed messages for SQS and SNS name their predecessors (P10).
pub(super) async fn link(
    session: &mut Session,
    linker: &mut Linker,
    messages: &mut [Message],
) -> Result<(), StoreError> {
    if linker.applies_to(messages) {
        let mut connection = session.connection("claim").await?;
        linker.link(session.executor(&mut connection), messages).await?;
        session.keep(connection);
    }
    Ok(())
}

/// A claim in progress.
struct ClaimInProgress<'c> {
    session: &'c Session,
    connection: &'c mut PoolConnection<Postgres>,
    request: &'c ClaimRequest,
    routes: Value,
    excluded_retries: Value,
    bounds: Bounds,
    messages: Vec<Message>,
    findings: ClaimFindings,
    successors_per_head: f64,
    skips: bool,
    /// As of the last statement that returned a row.
    sighting: Option<LagSighting>,
}

/// A range of due rows.
struct ScanRange {
    from: Position,
    window: u32,
    skip: u32,
}

/// The result of scanning a [`ScanRange`].
#[derive(Clone, Copy)]
struct ScanResult {
    rows: i64,
    /// Where the next claim continues.
    reached: Position,
    /// Nothing due is left behind the scanned rows.
    ended: bool,
    /// Some heads did not fit.
    is_cut: bool,
    /// The end of the due rows, if they were read.
    end: Option<Position>,
    aggregates: u32,
    waiting: u32,
    excepted: u32,
    lost: u32,
}

/// Where a seek has ended.
struct Sought {
    /// A scan from here begins with the last row that it has read.
    before_last: Position,
    rows: i64,
    /// Whether the claim may take that row.
    is_wanted: bool,
}

fn count(count: i64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

impl<'c> ClaimInProgress<'c> {
    fn new(session: &'c Session, connection: &'c mut PoolConnection<Postgres>, request: &'c ClaimRequest) -> Self {
        Self {
            session,
            connection,
            request,
            routes: request.routes(),
            excluded_retries: Value::Null,
            bounds: session.store.bounds(),
            messages: Vec::new(),
            findings: ClaimFindings::default(),
            successors_per_head: 0.0,
            skips: false,
            sighting: None,
        }
    }

    /// Claims expired leases, then the backlog, then the tail, as far as there is room.
    async fn all(&mut self, options: &ClaimOptions) -> Result<Window, StoreError> {
        let look = &self.request.look;
        let mut window = Window::before(look, self.bounds.fronts.position());

        if look.takes_over {
            if !options.refunded.is_empty() {
                self.release_expired(&options.refunded).await?;
            }
            self.take_over(&options.refunded).await?;
            window.expired = self.messages.len() as u32;
        }

        if !options.untried_first.is_empty() && self.room() > 0 {
            self.claim_untried(&options.untried_first).await?;
        }

        if let Some(tail) = look.tail.filter(|_| options.looks_back && self.room() > 0) {
            self.claim_late_commits(tail).await?;
        }

        // In live traffic, the cheaper statement usually takes all that is due.
        let tail = look.tail.or(look.from);
        let is_at_tail = look.from.is_some() && look.from == tail && look.tail_skip == 0;
        if options.expects_lone
            && options.excluded_retries.is_empty()
            && is_at_tail
            && self.messages.is_empty()
            && let Some(end) = self.claim_lone(window.tail).await?
        {
            self.findings.all_lone = true;
            let aggregates = self.messages.len() as u32;
            return Ok(Window { reached: end, tail: end, ended: true, aggregates, ..window });
        }

        let has_backlog = look.from.is_none() || look.from < tail;
        if has_backlog && self.room() > 0 {
            let scanned = self.scan(ScanRange { from: window.reached, window: look.window, skip: look.skip }).await?;
            window.add_backlog(&scanned, tail);
            if scanned.ended || scanned.is_cut {
                return Ok(window);
            }
        }

        if self.room() > 0 {
            let range = ScanRange { from: window.tail, window: look.tail_window, skip: look.tail_skip };
            window.add_tail(&self.scan(range).await?);
        }
        Ok(window)
    }

    /// Notes what a statement has read beside its messages.
    fn saw(&mut self, sighting: Option<LagSighting>) {
        self.findings.server = self.findings.server.or(sighting.as_ref().map(|it| it.server));
        self.sighting = sighting.or(self.sighting.take());
    }

    /// Rows that this claim may still take.
    fn room(&self) -> i64 {
        i64::from(self.request.batch_size) - self.messages.len() as i64
    }

    fn bytes(&self) -> i64 {
        i64::from(self.request.batch_bytes)
            - self.messages.iter().map(|message| message.size_bytes() as i64).sum::<i64>()
    }

    /// Claims the heads whose lease has expired.
    ///
    /// It leaves out the `refunded` types. A lease of theirs may have expired since `release_expired`,
    /// and taking it over would spend an attempt and hide the crash (P7).
    async fn take_over(&mut self, refunded: &TypeSet) -> Result<(), StoreError> {
        if refunded.is_all() {
            return Ok(());
        }
        let mut routes = self.routes.clone();
        for aggregate_type in refunded.names() {
            routes[aggregate_type] = Value::Null;
        }

        let rows = statement!(
            take_over,
            owner = self.request.owner,
            lease = self.request.lease.as_secs_f64(),
            routes = routes,
            max_attempts = i32::try_from(self.request.max_attempts).unwrap_or(i32::MAX),
            max_rows = self.room(),
            max_bytes = self.bytes(),
            front = self.bounds.fronts.leased,
        )
        .fetch_all(self.session.executor(self.connection))
        .await
        .map_err(failed("claim"))?;
        self.saw(sighting!(rows));
        self.messages.extend(rows.into_iter().filter_map(|row| message!(row)));
        Ok(())
    }

    async fn release_expired(&mut self, types: &TypeSet) -> Result<(), StoreError> {
        let front = self.bounds.fronts.leased;
        sqlx::query_file!("src/dispatcher/sql/release_expired.sql", types.names(), front, MAX_CRASHES)
            .execute(self.session.executor(self.connection))
            .await
            .map_err(failed("claim"))?;
        Ok(())
    }

    async fn claim_untried(&mut self, types: &TypeSet) -> Result<(), StoreError> {
        let rows = statement!(
            claim_untried,
            owner = self.request.owner,
            lease = self.request.lease.as_secs_f64(),
            routes = self.routes,
            types = types.names(),
            max_rows = self.room(),
            max_bytes = self.bytes(),
            front = self.bounds.fronts.due,
        )
        .fetch_all(self.session.executor(self.connection))
        .await
        .map_err(failed("claim"))?;
        self.saw(sighting!(rows));
        self.messages.extend(rows.into_iter().filter_map(|row| message!(row)));
        Ok(())
    }

    /// Claims messages that are alone in their aggregate. Returns the end of the due rows, if it has claimed them all.
    async fn claim_lone(&mut self, from: Position) -> Result<Option<Position>, StoreError> {
        let room = self.room();
        let rows = statement!(
            claim_lone,
            owner = self.request.owner,
            lease = self.request.lease.as_secs_f64(),
            routes = self.routes,
            from_at = from.at,
            from_id = from.id,
            max_rows = room,
            max_bytes = self.bytes(),
            horizon = self.bounds.horizon.id,
            horizon_server = self.bounds.horizon.server,
        )
        .fetch_all(self.session.executor(self.connection))
        .await
        .map_err(failed("claim"))?;
        let seen = rows.first().map(|seen| (seen.rows, Position::new(seen.end, 0)));
        self.saw(sighting!(rows));
        self.messages.extend(rows.into_iter().filter_map(|row| message!(row)));
        Ok(seen.filter(|(rows, _)| *rows < room && *rows == self.messages.len() as i64).map(|(_, end)| end))
    }

    async fn scan(&mut self, part: ScanRange) -> Result<ScanResult, StoreError> {
        let Some(start) = self.start(&part).await? else { return Ok(ScanResult::nothing(part.from)) };
        let is_first = self.messages.is_empty();
        let room = self.room();
        let bytes = self.bytes();
        let mut scanned = self.claim(start, part.window, room, bytes).await?;
        if is_first && self.messages.is_empty() && scanned.is_cut {
            // A row that exceeds the byte limit is claimed alone.
            scanned = self.claim(start, part.window, 1, i64::MAX).await?;
        }
        if part.skip > 0 && scanned.rows < i64::from(part.window) {
            scanned.reached = part.from;
            scanned.ended = false;
        }

        let has_only_other_types = !scanned.ended && scanned.rows > 0 && i64::from(scanned.excepted) == scanned.rows;
        if self.skips
            && has_only_other_types
            && part.skip == 0
            && let Some(sought) = self.seek(scanned.reached, false).await?
        {
            scanned.reached = sought.before_last;
            self.findings.skipped_rows += count(sought.rows);
        }
        Ok(scanned)
    }

    /// Claims from the first head on that has appeared behind this tail, if there is one. No position moves.
    async fn claim_late_commits(&mut self, tail: Position) -> Result<(), StoreError> {
        for span in LOOK_BACKS {
            let Some(sought) = self.seek(Position::new(tail.at - span, 0), true).await? else { break };
            if sought.is_wanted && sought.before_last < tail {
                self.claim(sought.before_last, self.request.look.tail_window, self.room(), self.bytes()).await?;
            }
            if sought.is_wanted || sought.rows < MAX_SEEK_ROWS {
                break;
            }
        }
        Ok(())
    }

    /// Reads past the due rows that this claim passes over. `None` if nothing is due after `from`.
    async fn seek(&mut self, from: Position, only_heads: bool) -> Result<Option<Sought>, StoreError> {
        let query = statement!(
            seek,
            routes = self.routes,
            from_at = from.at,
            from_id = from.id,
            max_rows = MAX_SEEK_ROWS,
            only_heads = only_heads,
        );
        let row = query.fetch_optional(self.session.executor(self.connection)).await.map_err(failed("claim"))?;
        Ok(row.map(|row| Sought {
            before_last: Position::new(row.at, row.id - 1),
            rows: row.rows,
            is_wanted: row.is_wanted,
        }))
    }

    /// The position after the skipped rows; `None` if there are not that many.
    async fn start(&mut self, part: &ScanRange) -> Result<Option<Position>, StoreError> {
        if part.skip == 0 {
            return Ok(Some(part.from));
        }
        sqlx::query_file_as!(
            Position,
            "src/dispatcher/sql/step_over.sql",
            part.from.at,
            part.from.id,
            i64::from(part.skip)
        )
        .fetch_optional(self.session.executor(self.connection))
        .await
        .map_err(failed("claim"))
    }

    async fn claim(&mut self, from: Position, window: u32, room: i64, bytes: i64) -> Result<ScanResult, StoreError> {
        let rows = statement!(
            claim,
            owner = self.request.owner,
            lease = self.request.lease.as_secs_f64(),
            routes = self.routes,
            from_at = from.at,
            from_id = from.id,
            window = i64::from(window),
            max_heads = (f64::from(count(room)) / (1.0 + self.successors_per_head)).ceil() as i64,
            max_bytes = bytes,
            run_length = i64::from(self.request.run_length),
            fill_up_to = room.min(i64::from(self.request.fill_up_to) - self.messages.len() as i64),
            horizon = self.bounds.horizon.id,
            horizon_server = self.bounds.horizon.server,
            excluded_retries = self.excluded_retries,
        )
        .fetch_all(self.session.executor(self.connection))
        .await
        .map_err(failed("claim"))?;

        // The statement always returns a row.
        let Some(seen) = rows.first() else { return Ok(ScanResult::nothing(from)) };
        let ended = seen.passed == seen.rows && seen.rows < i64::from(window);
        let end = Position::new(seen.end, 0);
        let reached = seen.reached_at.zip(seen.reached_id).map(|(at, id)| Position::new(at, id));
        let scanned = ScanResult {
            rows: seen.rows,
            reached: if ended { end } else { reached.unwrap_or(from) },
            ended,
            is_cut: seen.passed < seen.rows,
            end: Some(end),
            aggregates: count(seen.aggregates),
            waiting: count(seen.waiting),
            excepted: count(seen.excepted),
            lost: count(seen.lost),
        };

        self.findings.continued.extend(rows.iter().filter(|row| row.has_more == Some(true)).filter_map(|row| row.id));
        self.saw(sighting!(rows));
        self.messages.extend(rows.into_iter().filter_map(|row| message!(row)));
        Ok(scanned)
    }
}

impl ScanResult {
    const fn nothing(from: Position) -> Self {
        Self {
            rows: 0,
            reached: from,
            ended: false,
            is_cut: false,
            end: None,
            aggregates: 0,
            waiting: 0,
            excepted: 0,
            lost: 0,
        }
    }
}

impl Window {
    /// Adds the scan of the backlog. `tail` is that of the previous claim, if there was one.
    fn add_backlog(&mut self, scanned: &ScanResult, tail: Option<Position>) {
        self.add(scanned);
        self.lost_of_backlog = scanned.lost;
        self.reached = scanned.reached;
        self.ended = scanned.ended;

        // A window may reach beyond the tail.
        let tail = tail.or(scanned.end).filter(|_| !scanned.ended);
        self.tail = tail.map_or(scanned.reached, |tail| tail.max(scanned.reached));
    }

    /// Adds the scan at the tail. Without a backlog, the position moves with it.
    fn add_tail(&mut self, scanned: &ScanResult) {
        self.add(scanned);
        self.lost_of_tail = scanned.lost;

        if self.reached == self.tail {
            self.reached = scanned.reached;
            self.ended = scanned.ended;
        }
        self.tail = scanned.reached;
    }

    const fn add(&mut self, scanned: &ScanResult) {
        self.aggregates += scanned.aggregates;
        self.waiting += scanned.waiting;
        self.excepted += scanned.excepted;
    }
}
