//! Bulk actions, resends and repairs. Each is a task of this process, so it outlives the tab that started it.
//!
//! A job fixes its selection, then waits for its operator to confirm the count. So a stale page
//! cannot act on anything that it did not show.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use axum::http::StatusCode;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::info;

use super::failure::Failure;

pub(super) mod bulk;
mod job;
pub(super) mod repair;
pub(super) mod resend;

pub(super) use job::{Job, JobState, Phase, Request};

const MAX_KEPT: usize = 100;
/// Each holds its selection in memory.
const MAX_UNFINISHED: usize = 10;

pub(crate) struct Jobs {
    /// Newest first.
    list: Mutex<VecDeque<Arc<Job>>>,
    tasks: TaskTracker,
    shutdown: CancellationToken,
}

impl Jobs {
    pub(crate) fn new(shutdown: CancellationToken) -> Self {
        Self { list: Mutex::default(), tasks: TaskTracker::new(), shutdown }
    }

    /// `work` returns the error that ended it, if any.
    pub(super) fn start<F>(&self, request: Request, work: impl FnOnce(Arc<Job>) -> F) -> Result<Arc<Job>, Failure>
    where
        F: Future<Output = Result<(), String>> + Send + 'static,
    {
        let mut list = self.list.lock().unwrap_or_else(PoisonError::into_inner);

        if list.iter().filter(|job| !job.state().phase.is_over()).count() >= MAX_UNFINISHED {
            let text = format!("{MAX_UNFINISHED} actions are unfinished. Confirm or discard one under Actions first.");
            return Err(Failure::new(StatusCode::TOO_MANY_REQUESTS, text));
        }

        if list.len() >= MAX_KEPT
            && let Some(oldest) = list.iter().rposition(|job| job.state().phase.is_over())
        {
            list.remove(oldest);
        }

        let job = Arc::new(Job::new(request, self.shutdown.child_token()));
        list.push_front(Arc::clone(&job));

        let (work, ended) = (tokio::spawn(work(Arc::clone(&job))), Arc::clone(&job));
        self.tasks.spawn(async move {
            ended
                .finish(work.await.unwrap_or_else(|_| Err("it failed unexpectedly: see the console's log".to_owned())));
            let (JobState { phase, done, total, .. }, Request { live, by, .. }) = (ended.state(), &ended.request);
            live.changed();
            info!(name = live.name, by, result = phase.label(), done, total, "a console action has ended");
        });

        Ok(job)
    }

    pub(super) fn all(&self) -> Vec<Arc<Job>> {
        self.list.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }

    pub(super) fn find(&self, id: &str) -> Result<Arc<Job>, Failure> {
        self.all().into_iter().find(|job| job.id == id).ok_or_else(|| {
            Failure::not_found(
                "This console does not know that action; it may have been restarted. The audit log has what was \
                 done, and Causes has what remains.",
            )
        })
    }

    /// Completes once all jobs have ended.
    pub(crate) async fn finished(&self) {
        self.tasks.close();
        self.tasks.wait().await;
    }
}
