//! A feed carries later claims of an aggregate from the claimer to its lane.
//!
//! A run reaches the lane only if every message before it was published (P2). Once a lane has
//! failed, its feed rejects all further runs.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::time::Instant;

use crate::dispatcher::capacity::ClaimedMessage;

/// Consecutive messages under one lease.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) messages: VecDeque<ClaimedMessage>,
    pub(crate) start_by: Instant,
}

/// The claimer's end.
#[derive(Debug)]
pub(crate) struct Feed(Arc<Mutex<FeedState>>);

/// The lane's end. Dropping it counts as a failure, unless the lane has published everything.
#[derive(Debug)]
pub(super) struct Intake(Option<Arc<Mutex<FeedState>>>);

#[derive(Debug)]
struct FeedState {
    runs: VecDeque<Run>,
    /// Unpublished messages, in the lane and in `runs`. At 0 there is no lane.
    left: usize,
    /// The claimer wants to be woken when `left` falls to this.
    wake_at: Option<usize>,
    has_failed: bool,
}

/// What became of a run.
pub(super) enum PushResult {
    Queued,
    /// The lane had published everything, so the run starts a new one.
    Restarts(Run, Intake),
    /// The run must be released.
    Rejected(Run),
}

fn lock(shared: &Mutex<FeedState>) -> MutexGuard<'_, FeedState> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// For a lane with this many messages.
pub(super) fn open(left: usize) -> (Feed, Intake) {
    let shared = Arc::new(Mutex::new(FeedState { runs: VecDeque::new(), left, wake_at: None, has_failed: false }));
    (Feed(Arc::clone(&shared)), Intake(Some(shared)))
}

impl Feed {
    /// The lane's unpublished messages, or `None` if it failed. Requests a wake-up for when they
    /// have fallen to `wake_at`.
    pub(crate) fn watch(&self, wake_at: Option<usize>) -> Option<usize> {
        let mut shared = lock(&self.0);
        shared.wake_at = wake_at;
        (!shared.has_failed).then_some(shared.left)
    }

    pub(super) fn push(&self, run: Run) -> PushResult {
        let mut shared = lock(&self.0);
        if shared.has_failed {
            return PushResult::Rejected(run);
        }
        let has_lane = shared.left > 0;
        shared.left += run.messages.len();
        if !has_lane {
            return PushResult::Restarts(run, Intake(Some(Arc::clone(&self.0))));
        }
        shared.runs.push_back(run);
        PushResult::Queued
    }
}

impl Intake {
    pub(super) const NONE: Self = Self(None);

    /// Records that all was published but `waiting` messages of the current run. If that is 0,
    /// returns the next run.
    pub(super) fn advance(&mut self, waiting: usize) -> Option<Run> {
        let mut shared = lock(self.0.as_ref()?);
        shared.left = waiting + shared.runs.iter().map(|run| run.messages.len()).sum::<usize>();
        if shared.left > 0 {
            return if waiting == 0 { shared.runs.pop_front() } else { None };
        }
        drop(shared);
        self.0 = None;
        None
    }

    pub(super) fn left(&self) -> Option<usize> {
        Some(lock(self.0.as_ref()?).left)
    }

    /// Whether to wake the claimer. True once per request.
    pub(super) fn runs_low(&self) -> bool {
        self.0.as_ref().is_some_and(|shared| {
            let FeedState { left, wake_at, .. } = &mut *lock(shared);
            wake_at.take_if(|wake_at| *left <= *wake_at).is_some()
        })
    }

    /// Rejects further runs, and returns the queued messages in order.
    pub(super) fn close(&mut self) -> Vec<ClaimedMessage> {
        let Some(shared) = self.0.take() else { return Vec::new() };
        let mut shared = lock(&shared);
        shared.has_failed = true;
        shared.runs.drain(..).flat_map(|run| run.messages).collect()
    }
}

impl Drop for Intake {
    fn drop(&mut self) {
        // their leases expire
        drop(self.close());
    }
}
