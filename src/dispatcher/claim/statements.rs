//! Decodes the columns that every claiming statement returns.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use sqlx::Postgres;
use sqlx::pool::PoolConnection;

use super::request::{Claim, ClaimRequest, Window};
use crate::dispatcher::destination::policy::TypeSet;
use crate::message::{Message, MessageId};
use crate::model::outcome::HANDLER_FAILED;
use crate::store::bounds::Bounds;
use crate::store::{Position, Session, Store, StoreError, failed};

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
            })
            .map($crate::message::Message::decoded)
        })()
    };
}

/// A claim under way.
pub(super) struct Scan<'c> {
    session: &'c Session,
    connection: &'c mut PoolConnection<Postgres>,
    request: &'c ClaimRequest,
    /// As claim.sql wants it.
    routes: Value,
    bounds: Bounds,
    pub(super) messages: Vec<Message>,
    /// The heads that have a due message behind them.
    pub(super) continued: HashSet<MessageId>,
}

/// Some due rows.
struct Part {
    from: Position,
    window: u32,
    skip: u32,
}

/// What became of them.
#[derive(Clone, Copy)]
struct Scanned {
    rows: i64,
    /// Where the next claim continues.
    reached: Position,
    /// Nothing due is left behind them.
    ended: bool,
    /// Some heads had no room.
    is_cut: bool,
    /// The end of the due rows, if they were read.
    end: Option<Position>,
    aggregates: u32,
    waiting: u32,
    excepted: u32,
    lost: u32,
}

fn count(count: i64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

impl<'c> Scan<'c> {
    pub(super) fn new(
        session: &'c Session,
        connection: &'c mut PoolConnection<Postgres>,
        request: &'c ClaimRequest,
    ) -> Self {
        let (routes, bounds) = (request.routes(), session.store.bounds());
        Self { session, connection, request, routes, bounds, messages: Vec::new(), continued: HashSet::new() }
    }

    /// Leases that ran out, then the backlog, then the tail, as far as there is room.
    pub(super) async fn all(&mut self, handlers: &TypeSet, untried_first: &TypeSet) -> Result<Window, StoreError> {
        let look = &self.request.look;
        let mut window = Window::before(look, self.bounds.fronts.position());
        if look.takes_over {
            if !handlers.is_empty() {
                self.release_expired(handlers).await?;
            }
            self.take_over().await?;
            window.expired = self.messages.len() as u32;
        }
        if !untried_first.is_empty() && self.room() > 0 {
            self.claim_untried(untried_first).await?;
        }
        let tail = look.tail.or(look.from);
        if (look.from.is_none() || look.from < tail) && self.room() > 0 {
            let scanned = self.scan(Part { from: window.reached, window: look.window, skip: look.skip }).await?;
            window.add(&scanned);
            window.lost_of_backlog = scanned.lost;
            (window.reached, window.ended) = (scanned.reached, scanned.ended);
            // a window may reach beyond the tail
            window.tail = tail.or(scanned.end).map_or(scanned.reached, |tail| tail.max(scanned.reached));
            if scanned.ended {
                window.tail = scanned.reached;
            }
            if scanned.ended || scanned.is_cut {
                return Ok(window);
            }
        }
        if self.room() > 0 {
            let scanned = self.scan(Part { from: window.tail, window: look.tail_window, skip: look.tail_skip }).await?;
            window.add(&scanned);
            window.lost_of_tail = scanned.lost;
            if window.reached == window.tail {
                (window.reached, window.ended) = (scanned.reached, scanned.ended);
            }
            window.tail = scanned.reached;
        }
        Ok(window)
    }

    /// Rows that this claim may still take.
    fn room(&self) -> i64 {
        i64::from(self.request.batch_size) - self.messages.len() as i64
    }

    fn bytes(&self) -> i64 {
        i64::from(self.request.batch_bytes)
            - self.messages.iter().map(|message| message.size_bytes() as i64).sum::<i64>()
    }

    async fn take_over(&mut self) -> Result<(), StoreError> {
        let rows = sqlx::query_file!(
            "src/dispatcher/sql/take_over.sql",
            self.request.owner,
            self.request.lease.as_secs_f64(),
            self.routes,
            i32::try_from(self.request.max_attempts).unwrap_or(i32::MAX),
            self.room(),
            self.bytes(),
            self.bounds.fronts.leased
        )
        .fetch_all(self.session.executor(self.connection))
        .await
        .map_err(failed("claim"))?;
        self.messages.extend(rows.into_iter().filter_map(|row| message!(row)));
        Ok(())
    }

    async fn release_expired(&mut self, handlers: &TypeSet) -> Result<(), StoreError> {
        let error = format!("{HANDLER_FAILED}the lease expired without a result (dispatcher crash?)");
        sqlx::query_file!("src/dispatcher/sql/release_expired.sql", handlers.names(), self.bounds.fronts.leased, error)
            .execute(self.session.executor(self.connection))
            .await
            .map_err(failed("claim"))?;
        Ok(())
    }

    async fn claim_untried(&mut self, types: &TypeSet) -> Result<(), StoreError> {
        let rows = sqlx::query_file!(
            "src/dispatcher/sql/claim_untried.sql",
            self.request.owner,
            self.request.lease.as_secs_f64(),
            self.routes,
            types.names(),
            self.room(),
            self.bytes(),
            self.bounds.fronts.due
        )
        .fetch_all(self.session.executor(self.connection))
        .await
        .map_err(failed("claim"))?;
        self.messages.extend(rows.into_iter().filter_map(|row| message!(row)));
        Ok(())
    }

    async fn scan(&mut self, part: Part) -> Result<Scanned, StoreError> {
        let Some(start) = self.start(&part).await? else { return Ok(Scanned::nothing(part.from)) };
        let is_first = self.messages.is_empty();
        let (room, bytes) = (self.room(), self.bytes());
        let mut scanned = self.claim(start, part.window, room, bytes).await?;
        if is_first && self.messages.is_empty() && scanned.is_cut {
            // a row that is larger than all room is taken alone
            scanned = self.claim(start, part.window, 1, i64::MAX).await?;
        }
        if part.skip > 0 && scanned.rows < i64::from(part.window) {
            (scanned.reached, scanned.ended) = (part.from, false);
        }
        Ok(scanned)
    }

    /// Behind what is to be stepped over; `None`: nothing is there.
    async fn start(&mut self, part: &Part) -> Result<Option<Position>, StoreError> {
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

    async fn claim(&mut self, from: Position, window: u32, room: i64, bytes: i64) -> Result<Scanned, StoreError> {
        let rows = sqlx::query_file!(
            "src/dispatcher/sql/claim.sql",
            self.request.owner,
            self.request.lease.as_secs_f64(),
            self.routes,
            from.at,
            from.id,
            i64::from(window),
            room,
            bytes,
            i64::from(self.request.run_length),
            i64::from(self.request.fill_up_to) - self.messages.len() as i64,
            self.bounds.horizon.id,
            self.bounds.horizon.server
        )
        .fetch_all(self.session.executor(self.connection))
        .await
        .map_err(failed("claim"))?;
        // the statement never answers without a row
        let Some(seen) = rows.first() else { return Ok(Scanned::nothing(from)) };
        let ended = seen.dealt == seen.rows && seen.rows < i64::from(window);
        let end = Position::new(seen.end, 0);
        let reached = seen.reached_at.zip(seen.reached_id).map(|(at, id)| Position::new(at, id));
        let scanned = Scanned {
            rows: seen.rows,
            reached: if ended { end } else { reached.unwrap_or(from) },
            ended,
            is_cut: seen.dealt < seen.rows,
            end: Some(end),
            aggregates: count(seen.aggregates),
            waiting: count(seen.waiting),
            excepted: count(seen.excepted),
            lost: count(seen.lost),
        };
        self.continued.extend(rows.iter().filter(|row| row.has_more == Some(true)).filter_map(|row| row.id));
        self.messages.extend(rows.into_iter().filter_map(|row| message!(row)));
        Ok(scanned)
    }
}

impl Scanned {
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
    const fn add(&mut self, scanned: &Scanned) {
        self.aggregates += scanned.aggregates;
        self.waiting += scanned.waiting;
        self.excepted += scanned.excepted;
    }
}

/// A request for more messages of one lane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extension {
    /// The lane's last message.
    pub after: MessageId,
    /// The owner of the claim that started the lane. No other claim's owner may start with it.
    pub owner: String,
    /// Maximum rows to claim.
    pub rows: u32,
}

/// Returns the messages in (aggregate id, id) order. The caller must send them only after all
/// earlier messages of their lane were published (P2), and name an aggregate at most once.
///
/// `request` supplies the lease, the byte limit and the routes. Its owner is appended to the lane's.
///
/// # Errors
/// As [`Session::claim`].
pub(crate) async fn extend(
    session: &mut Session,
    request: &ClaimRequest,
    lanes: &[Extension],
) -> Result<Vec<Message>, StoreError> {
    let (after, owners, rows): (Vec<_>, Vec<_>, Vec<_>) =
        lanes.iter().map(|lane| (lane.after, lane.owner.clone(), i64::from(lane.rows))).collect();
    let horizon = session.store.bounds().horizon;
    let mut connection = session.connection("claim").await?;
    let rows = sqlx::query_file!(
        "src/dispatcher/sql/extend.sql",
        request.owner,
        request.lease.as_secs_f64(),
        request.routes(),
        &after,
        &owners,
        &rows,
        i64::from(request.batch_bytes),
        horizon.id,
        horizon.server
    )
    .fetch_all(session.executor(&mut connection))
    .await
    .map_err(failed("claim"))?;
    session.keep(connection);
    let mut messages: Vec<_> = rows.into_iter().filter_map(|row| message!(row)).collect();
    messages.sort_by(|one, other| (&one.aggregate_id, one.id).cmp(&(&other.aggregate_id, other.id)));
    Ok(messages)
}

/// Sets the revision of the claimed messages that go to handlers. It matches their payload,
/// because an operator cannot retry or replace a leased message.
pub(crate) async fn add_revisions(
    session: &mut Session,
    messages: &mut [Message],
    handlers: &TypeSet,
) -> Result<(), StoreError> {
    let messages: Vec<_> = messages.iter_mut().filter(|message| handlers.contains(message)).collect();
    if messages.is_empty() {
        return Ok(());
    }
    let ids: Vec<_> = messages.iter().map(|message| message.id).collect();
    let mut connection = session.connection("claim").await?;
    let rows = sqlx::query_file!("src/dispatcher/sql/revisions.sql", &ids)
        .fetch_all(session.executor(&mut connection))
        .await
        .map_err(failed("read revisions"))?;
    session.keep(connection);
    let revisions: HashMap<_, _> = rows.into_iter().map(|row| (row.id, row.revision)).collect();
    for message in messages {
        message.set_revision(revisions.get(&message.id).copied());
    }
    Ok(())
}

/// One [`Session::claim`] on any connection of the pool.
///
/// # Errors
/// As [`Session::claim`].
pub(crate) async fn claim_once(store: &Store, request: &ClaimRequest) -> Result<Claim, StoreError> {
    claim(&mut store.session(), request).await
}

/// Takes up to `batch_size` rows: `lease_version` and `attempts` + 1.
///
/// Only heads of aggregates and the rows right behind them (P2). Waits for no lock. Read the monotonic clock
/// *before* calling: the lease begins at the database while the reply is still on its way (P6).
///
/// # Errors
/// A statement failed. Rows may be claimed all the same, if only the reply was lost; their lease runs out.
pub(crate) async fn claim(session: &mut Session, request: &ClaimRequest) -> Result<Claim, StoreError> {
    Ok(claim_lanes(session, request, &TypeSet::default(), &TypeSet::default()).await?.0)
}

/// Also returns the heads that have a due message behind them, whose lanes may be extended.
///
/// The types `handlers` go to handlers. Of those in `untried_first`, untried messages go first.
pub(crate) async fn claim_lanes(
    session: &mut Session,
    request: &ClaimRequest,
    handlers: &TypeSet,
    untried_first: &TypeSet,
) -> Result<(Claim, HashSet<MessageId>), StoreError> {
    let mut connection = session.connection("claim").await?;
    let mut scan = Scan::new(session, &mut connection, request);
    let window = scan.all(handlers, untried_first).await?;
    let (mut messages, continued) = (scan.messages, scan.continued);
    // each statement answers in this order, but there may have been several
    messages.sort_by(|one, other| (&one.aggregate_id, one.id).cmp(&(&other.aggregate_id, other.id)));
    session.keep(connection);
    add_revisions(session, &mut messages, handlers).await?;
    Ok((Claim { messages, window }, continued))
}
