//! One job's state machine.

use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, Utc};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::config::input::values::Rate;
use crate::console::command::Command;
use crate::console::connection::Live;
use crate::message::MessageId;

const CONFIRMATION_TIMEOUT: Duration = Duration::from_mins(15);
const MAX_LISTED: usize = 200;

/// What an operator asked for.
pub(crate) struct Request {
    pub(crate) live: Arc<Live>,
    /// Such as `Retry`.
    pub(crate) verb: &'static str,
    /// What it applies to.
    pub(crate) subject: String,
    /// The page that shows the subject.
    pub(crate) href: String,
    pub(crate) by: String,
    pub(crate) reason: String,
    pub(crate) rate: Rate,
    pub(crate) command: Command,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Selecting,
    Unconfirmed,
    Running,
    Done,
    Stopped,
    Failed,
    /// It ended before it was confirmed, and changed nothing.
    Discarded,
}

impl Phase {
    pub(crate) const fn is_over(self) -> bool {
        !matches!(self, Self::Selecting | Self::Unconfirmed | Self::Running)
    }

    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Selecting => "Selecting",
            Self::Unconfirmed => "Unconfirmed",
            Self::Running => "Running",
            Self::Done => "Done",
            Self::Stopped => "Stopped",
            Self::Failed => "Failed",
            Self::Discarded => "Discarded",
        }
    }
}

/// What has become of the messages that a job retried.
#[derive(Clone, Copy, Default)]
pub(crate) struct Fate {
    pub(crate) finished: u64,
    pub(crate) failed_again: u64,
    /// Whether these can still change.
    pub(crate) is_watched: bool,
}

#[derive(Clone, Default)]
pub(crate) struct JobState {
    pub(crate) phase: Phase,
    /// The count that the operator confirms.
    pub(crate) total: u64,
    pub(crate) done: u64,
    /// `None` for a skip or a resend.
    pub(crate) fate: Option<Fate>,
    /// Messages that matched and were left alone, at selection or later.
    pub(crate) rejected: u64,
    /// The first of those, with the cause.
    pub(crate) rejections: Vec<(MessageId, String)>,
    /// The first selected gate. Its error is read for each user, since viewers may not see all of it.
    pub(crate) example: Option<MessageId>,
    /// The warning for each kind of gate on which the action overrides a promise.
    pub(crate) overrides: Vec<String>,
    /// What to know before confirming.
    pub(crate) notes: Vec<String>,
    /// What a repair has done, and what it has left.
    pub(crate) results: Vec<String>,
    /// Why it is waiting or has failed.
    pub(crate) problem: Option<String>,
    pub(crate) stopped_by: Option<String>,
    started: Option<Instant>,
    ended: Option<Instant>,
}

impl JobState {
    pub(super) fn reject(&mut self, id: MessageId, cause: &str) {
        self.rejected += 1;
        if self.rejections.len() < MAX_LISTED {
            self.rejections.push((id, cause.to_owned()));
        }
    }

    /// How long it has run.
    pub(crate) fn elapsed(&self) -> Duration {
        self.started.map_or_default(|started| self.ended.unwrap_or_else(Instant::now) - started)
    }
}

pub(crate) struct Job {
    /// Random, so that a page from before a restart cannot confirm another job.
    pub(crate) id: String,
    pub(crate) request: Request,
    pub(crate) created_at: DateTime<Utc>,
    pub(super) stop: CancellationToken,
    state: watch::Sender<JobState>,
}

impl Job {
    pub(super) fn new(request: Request, stop: CancellationToken) -> Self {
        let id = format!("{:016x}", rand::random::<u64>());
        let created_at = request.live.now();
        Self { id, request, created_at, stop, state: watch::Sender::default() }
    }

    pub(crate) fn state(&self) -> JobState {
        self.state.borrow().clone()
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut JobState)) {
        self.state.send_modify(change);
    }

    /// Waits up to `limit` for a phase.
    pub(crate) async fn reach(&self, limit: Duration, is_reached: impl Fn(Phase) -> bool) {
        drop(timeout(limit, self.state.subscribe().wait_for(|state| is_reached(state.phase))).await);
    }

    /// Offers the selection for confirmation, and returns whether it was confirmed.
    pub(super) async fn confirmed(&self, total: u64) -> bool {
        self.update(|state| {
            state.phase = Phase::Unconfirmed;
            state.total = total;
        });
        self.stop.run_until_cancelled(self.reach(CONFIRMATION_TIMEOUT, |phase| phase == Phase::Running)).await;
        !self.advance(Phase::Unconfirmed, Phase::Discarded)
    }

    /// For a job that has found nothing to change, and so is done without a confirmation.
    pub(super) fn skip_confirmation(&self) {
        self.advance(Phase::Selecting, Phase::Running);
    }

    /// Returns whether it was waiting for this.
    pub(crate) fn confirm(&self) -> bool {
        self.advance(Phase::Unconfirmed, Phase::Running)
    }

    /// Takes effect between batches.
    pub(crate) fn request_stop(&self, by: &str) {
        self.update(|state| {
            if !state.phase.is_over() {
                state.stopped_by.get_or_insert_with(|| by.to_owned());
            }
        });
        self.stop.cancel();
    }

    fn advance(&self, from: Phase, to: Phase) -> bool {
        self.state.send_if_modified(|state| {
            let is_expected = state.phase == from;
            if is_expected {
                state.phase = to;
                state.started = Some(Instant::now());
            }
            is_expected
        })
    }

    pub(super) fn finish(&self, result: Result<(), String>) {
        self.update(|state| {
            state.phase = match (&result, state.phase) {
                (Err(_), _) => Phase::Failed,
                (Ok(()), Phase::Running) if self.stop.is_cancelled() && state.done < state.total => Phase::Stopped,
                (Ok(()), Phase::Running) => Phase::Done,
                (Ok(()), _) => Phase::Discarded,
            };
            state.problem = result.err();
            state.ended = Some(Instant::now());
        });
    }
}
