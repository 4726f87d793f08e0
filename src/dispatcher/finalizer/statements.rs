//! How a claimed message leaves `processing`, fenced by its lease version (P4).

use std::sync::Arc;
use std::time::Duration;

use crate::message::{Message, MessageId};
use crate::model::error_code::ErrorCode;
use crate::model::fingerprint::Fingerprint;
use crate::model::outcome::Verdict;
use crate::model::server::ServerStart;
use crate::store::{Session, StoreError, failed, statement};

/// The longest delay that is stored, which keeps `now() + delay` within PostgreSQL's range.
const MAX_DELAY: Duration = Duration::from_hours(87600);

/// What to write for one claimed message.
#[derive(Clone, Debug, Default, PartialEq)]
#[cfg_attr(not(feature = "internals"), expect(unreachable_pub, reason = "only tests reach it"))]
pub struct Settlement {
    pub(crate) id: MessageId,
    pub(crate) lease_version: i64,
    /// `None` if the message was not tried, and is released.
    pub(crate) verdict: Option<Verdict>,
    pub(crate) error_code: Option<ErrorCode>,
    /// The label of the destination that accepted it.
    pub(crate) queue: Option<Arc<str>>,
    /// For a success on a direct route: the only server on which it counts (P12).
    pub(crate) server: Option<ServerStart>,
    /// Its successor was not claimed with it, and becomes due once this one is done.
    pub(crate) ends_lane: bool,
    /// Write it even if that successor is locked, which then waits for a sweep.
    pub(crate) is_forced: bool,
    /// The message was never tried before, so a release leaves no trace of the claim.
    pub(crate) is_first_try: bool,
}

impl Settlement {
    /// The settlement of the last message of a lane.
    pub(crate) fn new(message: &Message, verdict: Option<Verdict>) -> Self {
        let id = message.id;
        let lease_version = message.lease_version;
        let is_first_try = message.first_tried.is_none();
        Self { id, lease_version, verdict, ends_lane: true, is_first_try, ..Self::default() }
    }

    /// Whether it only returns an untried message to `pending`.
    pub(super) const fn is_release(&self) -> bool {
        self.verdict.is_none()
    }
}

/// Whether a result was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::enum_variant_names, reason = "the usual result, beside two failures")]
pub enum Finalized {
    /// The result was written.
    Finalized,
    /// The lease was taken over or reaped. The message may have been sent; its new holder decides.
    LeaseLost,
    /// The message or its successor is locked. Try again.
    Busy,
}

fn column<'a, R, T>(rows: &'a [R], value: impl Fn(&'a R) -> T) -> Vec<T> {
    rows.iter().map(value).collect()
}

/// Writes verdicts atomically, and returns one result for each, in order. Waits for no lock.
///
/// Safe to repeat after an error: a verdict that was written gives `LeaseLost`, and changes nothing.
pub(crate) async fn finalize(session: &mut Session, tried: &[Settlement]) -> Result<Vec<Finalized>, StoreError> {
    let rows: Vec<_> = tried.iter().filter_map(|it| it.verdict.as_ref()).map(VerdictRow::of).collect();
    let verdicts = column(&rows, |row| row.name);
    let delays = column(&rows, |row| row.delay.min(MAX_DELAY).as_secs_f64());
    let errors = column(&rows, |row| row.error);
    let cause_keys = column(&rows, |row| row.error.and_then(Fingerprint::key_to_store));
    let broker_message_ids = column(&rows, |row| row.broker_message_id);
    let broker_sequences = column(&rows, |row| row.broker_sequence);

    let ids = column(tried, |it| it.id);
    let lease_versions = column(tried, |it| it.lease_version);
    let queues = column(tried, |it| it.queue.as_deref());
    let servers = column(tried, |it| it.server);
    let error_codes = column(tried, |it| it.error_code.map(ErrorCode::as_str));
    let ends_lane = column(tried, |it| it.ends_lane);
    let forced = column(tried, |it| it.is_forced);

    let query = statement!(
        finalize,
        ids = &ids,
        lease_versions = &lease_versions,
        verdicts = &verdicts as &[&str],
        delays = &delays,
        errors = &errors as &[Option<&str>],
        broker_message_ids = &broker_message_ids as &[Option<&str>],
        broker_sequences = &broker_sequences as &[Option<&str>],
        queues = &queues as &[Option<&str>],
        ends_lane = &ends_lane,
        forced = &forced,
        error_codes = &error_codes as &[Option<&str>],
        cause_keys = &cause_keys as &[Option<String>],
        servers = &servers as &[Option<ServerStart>],
    );

    let mut connection = session.connection("finalize").await?;
    let written = query.map(|row| row.id).fetch_all(session.executor(&mut connection)).await;
    let written = written.map_err(failed("finalize"))?;
    session.keep(connection);

    results(session, tried, written).await
}

/// A verdict, as `finalize.sql` takes it.
#[derive(Default)]
struct VerdictRow<'v> {
    name: &'static str,
    delay: Duration,
    error: Option<&'v str>,
    broker_message_id: Option<&'v str>,
    broker_sequence: Option<&'v str>,
}

impl<'v> VerdictRow<'v> {
    fn of(verdict: &'v Verdict) -> Self {
        let empty = Self::default();
        match verdict {
            Verdict::Done { broker_message_id, broker_sequence } => Self {
                name: "done",
                broker_message_id: broker_message_id.as_deref(),
                broker_sequence: broker_sequence.as_deref(),
                ..empty
            },
            Verdict::Backoff { delay, error } => Self { name: "backoff", delay: *delay, error: Some(error), ..empty },
            Verdict::Defer { delay, error } => Self { name: "defer", delay: *delay, error: Some(error), ..empty },
            Verdict::Dead { error } => Self { name: "dead", error: Some(error), ..empty },
        }
    }
}

/// Like [`finalize`], after a write that failed and may have committed. A message that this write
/// made done has not lost its lease.
pub(super) async fn finalize_again(session: &mut Session, tried: &[Settlement]) -> Result<Vec<Finalized>, StoreError> {
    let mut results = finalize(session, tried).await?;
    if !results.contains(&Finalized::LeaseLost) {
        return Ok(results);
    }
    let ids = column(tried, |it| it.id);
    let lease_versions = column(tried, |it| it.lease_version);
    let mut connection = session.connection("finalize").await?;
    let done = sqlx::query_file_scalar!("src/dispatcher/sql/already_done.sql", &ids, &lease_versions)
        .fetch_all(session.executor(&mut connection))
        .await
        .map_err(failed("finalize, search for written rows"))?;
    session.keep(connection);
    for (result, _) in results.iter_mut().zip(&ids).filter(|(_, id)| done.contains(id)) {
        *result = Finalized::Finalized;
    }
    Ok(results)
}

/// Releases untried messages atomically, and refunds their attempts. One result for each, in order.
pub(crate) async fn release(session: &mut Session, untried: &[Settlement]) -> Result<Vec<Finalized>, StoreError> {
    let ids = column(untried, |it| it.id);
    let lease_versions = column(untried, |it| it.lease_version);
    let is_first_try = column(untried, |it| it.is_first_try);
    let mut connection = session.connection("release").await?;
    let written = sqlx::query_file_scalar!("src/dispatcher/sql/release.sql", &ids, &lease_versions, &is_first_try)
        .fetch_all(session.executor(&mut connection))
        .await
        .map_err(failed("release"))?;
    session.keep(connection);
    results(session, untried, written).await
}

/// The result of each settlement, given the ids that were written. It queries why a row was not written
/// only if there is one, so the usual batch takes one round trip.
async fn results(
    session: &mut Session,
    settlements: &[Settlement],
    mut written: Vec<MessageId>,
) -> Result<Vec<Finalized>, StoreError> {
    const STEP: &str = "finalize, search for locked rows";
    if written.len() == settlements.len() {
        return Ok(vec![Finalized::Finalized; written.len()]);
    }

    written.sort_unstable();
    let is_written = |id: MessageId| written.binary_search(&id).is_ok();
    let (ids, lease_versions): (Vec<_>, Vec<_>) =
        settlements.iter().filter(|it| !is_written(it.id)).map(|it| (it.id, it.lease_version)).unzip();

    let mut connection = session.connection(STEP).await?;
    let busy = sqlx::query_file_scalar!("src/dispatcher/sql/busy.sql", &ids, &lease_versions)
        .fetch_all(session.executor(&mut connection))
        .await
        .map_err(failed(STEP))?;
    session.keep(connection);

    Ok(column(settlements, |it| match it.id {
        id if is_written(id) => Finalized::Finalized,
        id if busy.contains(&id) => Finalized::Busy,
        _ => Finalized::LeaseLost,
    }))
}
