//! Tells an inbox that a message was skipped, since it may have that message's successors and wait for it (P3).
//!
//! A *notice* takes the message's place in the queue, with its id and its link, but without its contents. So the
//! inbox still waits for whatever precedes it, and the queue drops the notice if it has just accepted the message.
//! A repeated or late one changes nothing, so a notice needs no lease.
//!
//! A skip does not know the routes, so it lists a notice whenever some queue has had an inbox that waits. This task
//! ends those that no inbox needs, without sending them.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, timeout};

use super::Task;
use super::route_lease::ClaimableTypes;
use crate::dispatcher::claim::request::routes_as_json;
use crate::dispatcher::shared::SharedState;
use crate::message::{Message, MessageId};
use crate::model::outcome::Outcome;
use crate::publisher::{Publisher, link};
use crate::store::{StoreError, failed, statement};
use crate::telemetry::repeated::{LogRateLimiter, repeated};

const INTERVAL: Duration = Duration::from_secs(2);

/// While no queue can take a notice, a step can only end some.
const QUIET_INTERVAL: Duration = Duration::from_secs(30);

/// The notices of one step, which are sent at once.
const PAGE: usize = 20;

pub(in crate::dispatcher) struct Notices<P> {
    shared: SharedState,
    publisher: Arc<P>,
    /// Those that cannot be sent yet must not keep the others back.
    after: MessageId,
    listed_at: Option<Instant>,
    unsent: LogRateLimiter,
}

impl<P: Publisher> Notices<P> {
    pub(in crate::dispatcher) fn new(shared: &SharedState, publisher: Arc<P>) -> Self {
        Self { shared: shared.clone(), publisher, after: 0, listed_at: None, unsent: LogRateLimiter::default() }
    }

    /// The labels of the queues that can take a notice now. Any other reader than an inbox would take it for an event.
    fn ready_queues(&self) -> Vec<String> {
        let queues = self.shared.destinations.linked_queues().into_iter();
        let ready = queues.filter(|queue| queue.has_waiting_inbox(Instant::now()) && queue.is_closed());
        ready.map(|queue| queue.destination.label().to_owned()).collect()
    }

    /// The next page of skipped messages for the `ready` queues that nothing unfinished precedes, without their
    /// contents. Also ends the notices that no inbox needs.
    async fn due(&mut self, ready: &[String]) -> Result<Vec<Message>, StoreError> {
        let SharedState { store, config, queues, routes, .. } = &self.shared;
        // A paused copy, or a dispatcher in a route conflict, must send nothing.
        let ClaimableTypes::AllExcept(in_conflict) = routes.permit().await?.types else { return Ok(Vec::new()) };

        let routes = routes_as_json(queues, &in_conflict);
        let query = statement!(
            skip_notices,
            routes = routes,
            ready = ready,
            forces_runs = config.group_batching > 1,
            after = self.after,
            max_rows = PAGE as i64
        );
        let rows = query.fetch_all(store.executor()).await.map_err(failed("list the notices of skips"))?;
        self.after = rows.get(PAGE - 1).map_or(0, |last| last.id);

        let notices = rows.into_iter().map(|row| Message {
            id: row.id,
            aggregate_type: row.aggregate_type,
            aggregate_id: row.aggregate_id,
            event_type: row.event_type,
            created_at: row.created_at,
            payload: "null".to_owned(),
            headers_json: "{}".to_owned(),
            ..Message::default()
        });
        Ok(notices.collect())
    }

    /// Returns whether this notice is finished: sent, or impossible.
    async fn send(&self, mut notice: Message) -> bool {
        let Some(destination) = self.publisher.destination(&notice) else { return false };
        let target = self.shared.destinations.target(&destination, &*self.publisher);
        // A queue of another account can have the same label.
        if !target.has_waiting_inbox(Instant::now()) {
            return false;
        }

        link::mark_as_notice(&mut notice);
        let request = [notice];
        let outcomes =
            timeout(self.shared.config.publish_timeout, self.publisher.publish(&destination, &request)).await;
        let outcome = outcomes.ok().and_then(|outcomes| outcomes.into_iter().next());
        if !outcome.as_ref().is_some_and(Outcome::is_published) {
            let class = outcome.as_ref().map_or("timed_out", Outcome::class);
            repeated!(
                self.unsent,
                warn,
                message.id = request[0].id,
                outcome = class,
                "a notice of a skip was not sent"
            );
        }
        matches!(outcome, Some(Outcome::Published { .. } | Outcome::Permanent { .. }))
    }
}

impl<P: Publisher> Task for Notices<P> {
    const NAME: &'static str = "notices";
    const JITTER: f64 = 0.5;
    const IS_PROMPT: bool = false;

    async fn step(&mut self) -> Result<Duration, StoreError> {
        let ready = self.ready_queues();
        if ready.is_empty() && self.listed_at.is_some_and(|time| time.elapsed() < QUIET_INTERVAL) {
            return Ok(INTERVAL);
        }

        self.listed_at = Some(Instant::now());
        let mut notices = self.due(&ready).await?;
        if notices.is_empty() {
            return Ok(INTERVAL);
        }

        let store = &self.shared.store;
        for notice in &mut notices {
            // A linker of its own, or one notice would name another as its predecessor.
            self.shared.linker.clone().link(store.executor(), std::slice::from_mut(notice)).await?;
        }
        let ids: Vec<_> = notices.iter().map(|notice| notice.id).collect();
        let are_finished = join_all(notices.into_iter().map(|notice| self.send(notice))).await;
        let finished: Vec<_> = ids.into_iter().zip(are_finished).filter(|(_, is)| *is).map(|(id, _)| id).collect();

        let query = sqlx::query_file!("src/dispatcher/sql/skip_notices_end.sql", &finished);
        query.execute(store.executor()).await.map_err(failed("record the notices of skips"))?;
        Ok(if self.after == 0 { INTERVAL } else { Duration::ZERO })
    }

    fn failed(&mut self, log: &LogRateLimiter, error: &StoreError, _: u32) -> Duration {
        repeated!(log, warn, %error, "inboxes were not told of skipped messages; retrying");
        INTERVAL
    }
}
