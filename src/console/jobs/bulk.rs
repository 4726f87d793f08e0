//! Resolves the blocked heads of one cause, or one late message.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::time::{Instant, sleep, timeout_at};

use super::job::{Job, Request};
use crate::display::gates::{override_warning, reordering_warning};
use crate::inspect;
use crate::inspect::blocked::{self, Reader};
use crate::inspect::gates::GateFilter;
use crate::message::{MessageId, Status};
use crate::operator::resolution::NewContents;
use crate::operator::{Action, OperatorError, Plan, Progress};
use crate::store::{Store, StoreError};

const CHANGED: &str = "it changed after it was selected: it was resolved, or failed again";
/// A header to remove must be on one of the first this many messages.
const HEADER_SAMPLE: usize = 20;

pub(crate) enum Resolution {
    Retry,
    Skip,
    RemoveHeader(String),
}

pub(crate) enum BulkSelection {
    Cause { filter: GateFilter, include_blocked: bool },
    Message(MessageId),
}

impl BulkSelection {
    async fn plan<'a>(&self, store: &Store, action: Action<'a>) -> Result<Plan<'a>, OperatorError> {
        match self {
            Self::Cause { filter, include_blocked } => Plan::by_cause(store, action, filter, *include_blocked).await,
            Self::Message(id) => {
                let gate = blocked::of(store, *id).await?.ok_or(OperatorError::NoMatch)?;
                let filter = GateFilter { aggregate: Some(gate.seen.aggregate_id.clone()), ..GateFilter::default() };
                Plan::of_heads(store, action, &filter, vec![gate]).await
            }
        }
    }
}

/// How many ids of each list in a [`Progress`] the job's state already has.
#[derive(Default)]
struct Reported {
    resolved: usize,
    changed: usize,
    delivered: usize,
    reordered: usize,
    late: usize,
}

pub(crate) async fn run(
    job: Arc<Job>,
    resolution: Resolution,
    selection: BulkSelection,
    allows_out_of_order: bool,
) -> Result<(), String> {
    let Request { live, by, reason, .. } = &job.request;

    let action = match &resolution {
        Resolution::Retry => Action::retry(by, Some(reason)),
        Resolution::Skip => Action::skip(by, reason),
        Resolution::RemoveHeader(name) => {
            let contents = NewContents { without_headers: std::slice::from_ref(name), ..NewContents::default() };
            Action::replace(contents, by, reason).map_err(|error| error.to_string())?
        }
    };
    let action = if allows_out_of_order { action.allowing_out_of_order() } else { action };

    let select = Box::pin(selection.plan(&live.store, action));
    let plan = match job.stop.run_until_cancelled(select).await {
        None => return Ok(()),
        Some(Err(OperatorError::NoMatch)) => return Err("nothing matches any more, so nothing was changed".to_owned()),
        Some(plan) => plan.map_err(|error| error.to_string())?,
    };

    if let Resolution::RemoveHeader(name) = &resolution
        && !has_header(&live.store, plan.accepted(), name).await.map_err(|error| error.to_string())?
    {
        return Err(format!("the first messages have no header `{name}`: enter its exact name, without quotes"));
    }

    preview(&job, &plan, &resolution, &selection);

    let total = plan.accepted().len() as u64;
    if total == 0 {
        return Err("every matching message was rejected, so nothing was changed".to_owned());
    }
    if !job.confirmed(total).await {
        return Ok(());
    }

    execute(&job, plan, &resolution).await
}

/// Puts what the operator should know before confirming into the job's state.
fn preview(job: &Job, plan: &Plan<'_>, resolution: &Resolution, selection: &BulkSelection) {
    job.update(|state| {
        state.example = plan.accepted().next();
        state.overrides = plan.overrides().iter().map(override_warning).collect();
        state.notes.extend(plan.warning().map(|warning| format!("Warning: {warning}.")));
        state.notes.extend(reordering_warning(plan.reordered()).map(|warning| format!("{warning}.")));
        if matches!(selection, BulkSelection::Cause { include_blocked: true, .. }) {
            state.notes.push("This includes dead messages behind a gate.".to_owned());
        }
        plan.rejected().iter().for_each(|cause| state.reject(cause.id(), &cause.to_string()));
        plan.unsendable().iter().for_each(|(id, cause)| state.reject(*id, cause));
        plan.late().iter().for_each(|refused| state.reject(refused.id, &refused.to_string()));
        state.notes.push(match resolution {
            Resolution::Retry if !plan.overrides().is_empty() => "This cannot be undone.".to_owned(),
            Resolution::Retry => "Each is sent again, and the messages behind it follow in order.".to_owned(),
            Resolution::Skip => "Skipped messages are never delivered. This cannot be undone.".to_owned(),
            Resolution::RemoveHeader(name) => format!("Each is sent again without the header `{name}`."),
        });
    });
}

/// Resolves the confirmed messages, and keeps the job's counts current.
async fn execute(job: &Arc<Job>, plan: Plan<'_>, resolution: &Resolution) -> Result<(), String> {
    let Request { live, rate, .. } = &job.request;

    let (retried, receiver) = mpsc::unbounded_channel();
    if !matches!(resolution, Resolution::Skip) {
        job.update(|state| state.fate.get_or_insert_default().is_watched = true);
        tokio::spawn(follow(Arc::clone(job), receiver));
    }

    let mut reported = Reported::default();
    let is_retry = matches!(resolution, Resolution::Retry);
    let mut report = |Progress { resolved, changed, delivered, reordered, late }: &Progress| {
        // A message that has moved is followed under its new id.
        let moved = reordered[reported.reordered..].iter().flat_map(|it| &it.moved);
        let new_ids: HashMap<_, _> = moved.filter_map(|it| Some((it.id, it.new_id?))).collect();
        let new_resolved: Vec<_> =
            resolved[reported.resolved..].iter().map(|id| *new_ids.get(id).unwrap_or(id)).collect();
        let new_changed = &changed[reported.changed..];
        let new_delivered = &delivered[reported.delivered..];
        // To a retry, a message that was delivered before its turn is a success.
        let delivered_meanwhile = if is_retry { new_delivered } else { &[] };
        let too_late = if is_retry { &[] } else { new_delivered };
        // Nothing follows a skip.
        let _closed = new_resolved.iter().chain(delivered_meanwhile).try_for_each(|id| retried.send(*id));
        job.update(|state| {
            state.done += (new_resolved.len() + delivered_meanwhile.len()) as u64;
            for (ids, cause) in [(new_changed, CHANGED), (too_late, "it was delivered after it was selected")] {
                for id in ids {
                    state.reject(*id, cause);
                }
            }
            for refused in &late[reported.late..] {
                state.reject(refused.id, &refused.to_string());
            }
        });
        reported = Reported {
            resolved: resolved.len(),
            changed: changed.len(),
            delivered: delivered.len(),
            reordered: reordered.len(),
            late: late.len(),
        };
    };

    let Err(stopped) = plan.execute(&live.store, rate.per_second(), job.stop.cancelled(), &mut report).await else {
        return Ok(());
    };
    report(&stopped.progress);
    stopped.failure.map_or(Ok(()), |error| Err(format!("{error}; start it again for the rest")))
}

/// Removing a header that no message has would only retry them. An empty selection passes.
async fn has_header(store: &Store, ids: impl Iterator<Item = MessageId>, name: &str) -> Result<bool, StoreError> {
    let ids: Vec<_> = ids.take(HEADER_SAMPLE).collect();
    for id in &ids {
        let written = inspect::original(store, *id).await?.and_then(|original| original.headers);
        let stored = inspect::contents(store, *id).await?.map(|contents| contents.headers);
        let has_it =
            |json: &String| serde_json::from_str(json).is_ok_and(|it: serde_json::Value| it.get(name).is_some());
        if written.iter().chain(&stored).any(has_it) {
            return Ok(true);
        }
    }
    Ok(ids.is_empty())
}

const INTERVAL: Duration = Duration::from_millis(500);
/// Messages per statement.
const BATCH: usize = 1_000;
/// How long the job is followed after the last message was retried.
const TIMEOUT: Duration = Duration::from_mins(10);

/// `retried` is bounded by the job's selection.
pub(super) async fn follow(job: Arc<Job>, mut retried: UnboundedReceiver<MessageId>) {
    let mut unsettled = VecDeque::new();
    let mut deadline = Instant::now() + TIMEOUT;
    while Instant::now() < deadline && !(retried.is_closed() && retried.is_empty() && unsettled.is_empty()) {
        sleep(INTERVAL).await;

        while let Ok(id) = retried.try_recv() {
            unsettled.push_back(id);
            deadline = Instant::now() + TIMEOUT;
        }

        let ids: Vec<_> = unsettled.drain(..unsettled.len().min(BATCH)).collect();
        let Ok(Ok((waiting, failed))) = timeout_at(deadline, unfinished(&job.request.live.store, &ids)).await else {
            unsettled.extend(ids);
            continue;
        };
        unsettled.extend(&waiting);

        job.update(|state| {
            let fate = state.fate.get_or_insert_default();
            fate.failed_again += failed as u64;
            // A message that is missing was done, and then purged.
            fate.finished += (ids.len() - waiting.len() - failed) as u64;
        });
    }

    job.update(|state| state.fate.get_or_insert_default().is_watched = false);
    job.request.live.changed();
}

/// Those of these messages that still wait for their turn, and how many have failed again.
async fn unfinished(store: &Store, ids: &[MessageId]) -> Result<(Vec<MessageId>, usize), StoreError> {
    let heads = Reader::open(store).await?.read(ids).await?;
    let failed: HashSet<_> = heads.iter().filter(|head| head.has_failed()).map(|head| head.seen.id).collect();
    let rows = inspect::rows(store, ids).await?.into_iter().filter(|row| row.status != Status::Done);
    let (failed, waiting): (Vec<_>, Vec<_>) = rows.map(|row| row.id).partition(|id| failed.contains(id));
    Ok((waiting, failed.len()))
}
