//! A request to the inboxes of a direct route, none of which delays another (P12).
//!
//! An inbox that does not take the messages is owed them. Those debts are durable before the request
//! returns, and so before its lanes continue or its messages become done. If no inbox can take the
//! messages, nothing is owed, and they wait as for any destination that is down.
//!
//! A failover of the outbox's database can lose the debts of a lane's earlier messages. So whatever a
//! request reads or stores there counts only on the server of its claim.
//!
//! An inbox refuses a request on a server that is not accepted yet (P13). That is no outage: it is owed
//! the messages, and gets them once healing has found what precedes them.
//!
//! A request first pays up to 100 debts of its own aggregates, so that a hot aggregate can finish
//! catching up. If there are more, its messages are owed too.

use std::collections::BTreeSet;
use std::future::ready;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep_until};

use super::lag::{Lag, ServerKeys};
use crate::message::{Message, MessageId};
use crate::model::outcome::{Outcome, Trouble};
use crate::model::server::{ServerFence, ServerStart};
use crate::publisher::entry::Entry;
use crate::publisher::{Destination, Publisher as _};
use crate::registry::consumers::catch_up::{PROMPT, PayError, Payer};
use crate::registry::consumers::debts::{self, ConsumerId, Missed};
use crate::registry::consumers::standing::{self, ConsumerStanding};
use crate::store::{Store, StoreError};
use crate::telemetry::repeated::{LogRateLimiter, repeated};
use crate::transport::inbox::{Failure, InboxPublisher, Receipt, entries};

/// A request first pays up to this many debts of its own aggregates. Otherwise each new message of a
/// hot aggregate would find the debt of the previous one, and its catching up would never end.
const MAX_PAID_AHEAD: usize = 100;

/// The valid messages of a request.
struct DirectBatch<'m> {
    messages: Vec<(&'m Message, Entry)>,
    /// Where their lanes were claimed.
    server: ServerStart,
    /// Read together with the standings of the inboxes.
    keys: Arc<ServerKeys>,
}

impl DirectBatch<'_> {
    fn fence(&self, inbox: &Destination) -> ServerFence<'_> {
        ServerFence { outbox: Some(self.server), inbox: self.keys.get(inbox.as_str()) }
    }
}

/// Publishes to direct routes.
#[derive(Debug)]
pub(super) struct FanOut {
    store: Store,
    inboxes: InboxPublisher,
    lag: Lag,
    timeout: Duration,
    fell_behind: LogRateLimiter,
}

/// One way in which a request reaches inboxes.
#[derive(Clone, Debug, PartialEq, Eq)]
enum InboxAttempt {
    /// Inboxes of one database, in one transaction.
    Together(Vec<Destination>),
    Alone(Destination),
    /// An inbox that is behind, and may be owed earlier messages of these aggregates.
    AfterDebts(Destination, ConsumerId),
}

enum InboxResponse {
    Stored,
    /// Its inboxes must be tried separately.
    Split,
    /// Too many debts are ahead of the messages, or the inbox has a new server.
    Deferred,
    Failed(Failure),
}

/// The state of the debts that precede a request's messages.
enum EarlierDebts {
    Paid,
    Remain,
}

/// How a request starts.
#[derive(Debug, Default, PartialEq, Eq)]
struct AttemptPlan {
    attempts: Vec<InboxAttempt>,
    /// The inboxes that are not tried.
    missed: Vec<Missed>,
}

impl InboxAttempt {
    fn inboxes(&self) -> &[Destination] {
        match self {
            Self::Together(inboxes) => inboxes,
            Self::Alone(inbox) | Self::AfterDebts(inbox, _) => std::slice::from_ref(inbox),
        }
    }
}

impl AttemptPlan {
    /// `standings` has one for each inbox, in the order of `databases`.
    fn new(databases: &[Vec<Destination>], standings: &[ConsumerStanding]) -> Self {
        // If no other inbox is available, this request is the probe of the route's own circuit breaker.
        let has_available =
            standings.iter().any(|it| !it.is_held && !it.is_off_route && !it.is_suspended && !it.has_trouble);

        let mut standings = standings.iter();
        let mut plan = Self::default();
        for inboxes in databases {
            let mut current = Vec::new();
            for (inbox, standing) in inboxes.iter().zip(&mut standings) {
                let must_wait =
                    standing.is_held || standing.is_off_route || standing.has_unlisted || standing.is_suspended;
                if must_wait || standing.has_trouble && has_available {
                    plan.missed.push(missed(inbox, None));
                } else if let Some(consumer) = standing.id.filter(|_| standing.is_behind) {
                    plan.attempts.push(InboxAttempt::AfterDebts(inbox.clone(), consumer));
                } else {
                    current.push(inbox.clone());
                }
            }

            if current.len() > 1 {
                plan.attempts.push(InboxAttempt::Together(current));
            } else {
                plan.attempts.extend(current.into_iter().map(InboxAttempt::Alone));
            }
        }

        plan
    }
}

fn missed(inbox: &Destination, trouble: Option<String>) -> Missed {
    Missed { inbox: inbox.to_string(), trouble }
}

/// The error that is stored for an inbox that misses the deadline.
pub(super) fn slow(inbox: &Destination) -> String {
    format!("{inbox} responds slowly or not at all: check its database, and the network to it")
}

impl FanOut {
    pub(super) const fn new(store: Store, inboxes: InboxPublisher, lag: Lag, timeout: Duration) -> Self {
        Self { store, inboxes, lag, timeout, fell_behind: LogRateLimiter::new() }
    }

    pub(super) fn has_route(&self, destination: &Destination) -> bool {
        !self.inboxes.databases(destination).is_empty()
    }

    /// A payer for each inbox, with its aggregate types. `None` stands for all.
    pub(super) fn payers(&self) -> Vec<(Payer, Option<Vec<String>>)> {
        let routes = self.inboxes.destinations();
        let of_route = |route| self.inboxes.databases(route).iter().flatten();
        let inboxes: BTreeSet<_> = routes.iter().flat_map(of_route).collect();
        let payers = inboxes.into_iter().map(|inbox| {
            let own = routes.iter().filter(|route| of_route(route).any(|member| member == inbox));
            let types: Option<Vec<_>> = own.map(|route| self.inboxes.aggregate_types(route)).collect();
            (self.payer(inbox), types.map(|types| types.concat()))
        });
        payers.collect()
    }

    fn payer(&self, inbox: &Destination) -> Payer {
        Payer { store: self.store.clone(), inboxes: self.inboxes.clone(), inbox: inbox.clone(), timeout: self.timeout }
    }

    /// Returns one outcome for each message. `server` is `None` if they were claimed on several.
    pub(super) async fn publish(
        &self,
        route: &Destination,
        messages: &[Message],
        server: Option<ServerStart>,
    ) -> Vec<Outcome> {
        let (messages, mut outcomes) = entries(self.inboxes.source(), messages);
        let delivered = match server {
            _ if messages.is_empty() => Ok(()),
            Some(server) => self.deliver(route, messages, server).await,
            None => Err(Failure::other_server()),
        };
        if let Err(failure) = delivered {
            outcomes = failure.applied_to(outcomes);
        }
        outcomes
    }

    /// Stores the messages in the route's inboxes. Succeeds once each inbox has them, or is owed them.
    async fn deliver(
        &self,
        route: &Destination,
        messages: Vec<(&Message, Entry)>,
        server: ServerStart,
    ) -> Result<(), Failure> {
        let started = Instant::now();
        let (standings, keys) = self.standings(route, &messages, server).await?;
        let AttemptPlan { attempts, mut missed } = AttemptPlan::new(self.inboxes.databases(route), &standings);
        let batch = &DirectBatch { messages, server, keys };

        let mut unanswered: BTreeSet<_> = attempts.iter().flat_map(InboxAttempt::inboxes).cloned().collect();
        let mut attempts: FuturesUnordered<_> = attempts.into_iter().map(|it| self.attempt(it, batch)).collect();

        let mut failure = None;
        let mut has_available = false;
        let mut has_stored = false;
        let mut deadline = None;
        let mut responses = Vec::new();

        while !attempts.is_empty() || !responses.is_empty() {
            let (attempt, response) = tokio::select! {
                biased;
                Some(next) = ready(responses.pop()) => next,
                Some(next) = attempts.next() => next,
                () = sleep_until(deadline.unwrap_or(started)), if deadline.is_some() => {
                    let late = unanswered.iter().map(|inbox| self::missed(inbox, Some(slow(inbox))));
                    let all: Vec<_> = missed.iter().cloned().chain(late).collect();
                    if while_polling(self.owe(&all, batch), &mut attempts, &mut responses).await.is_ok() {
                        return Ok(());
                    }
                    // Nothing can be owed now, so only the inboxes themselves can complete the request.
                    deadline = None;
                    continue;
                }
            };

            let inboxes = attempt.inboxes();
            match response {
                InboxResponse::Split => {
                    attempts
                        .extend(inboxes.iter().map(|inbox| self.attempt(InboxAttempt::Alone(inbox.clone()), batch)));
                    continue;
                }
                InboxResponse::Stored if has_stored => {}
                InboxResponse::Stored => {
                    has_stored = true;
                    has_available = true;
                    // Under a load that slows all of them, none is late.
                    deadline = Some(Instant::now() + PROMPT + 2 * started.elapsed());
                }
                InboxResponse::Deferred => {
                    has_available = true;
                    missed.extend(inboxes.iter().map(|inbox| self::missed(inbox, None)));
                }
                InboxResponse::Failed(cause) => {
                    missed.extend(inboxes.iter().map(|inbox| self::missed(inbox, Some(cause.error.clone()))));
                    failure.get_or_insert(cause);
                }
            }
            unanswered.retain(|inbox| !inboxes.contains(inbox));
        }

        match failure {
            Some(failure) if !has_available => Err(failure),
            _ if missed.is_empty() => Ok(()),
            failure => self.owe(&missed, batch).await.map_err(|error| match failure {
                Some(Failure { trouble, error: cause }) => Failure { trouble, error: format!("{cause}; {error}") },
                None => unrecorded(&error),
            }),
        }
    }

    /// Reads how each inbox of the route stands. That needs no statement while no inbox is behind or held.
    async fn standings(
        &self,
        route: &Destination,
        messages: &[(&Message, Entry)],
        server: ServerStart,
    ) -> Result<(Vec<ConsumerStanding>, Arc<ServerKeys>), Failure> {
        let names: Vec<_> = self.inboxes.databases(route).iter().flatten().map(Destination::as_str).collect();
        if let Some(keys) = self.lag.lowered_on(server) {
            return Ok((vec![ConsumerStanding::default(); names.len()], keys));
        }
        let types: BTreeSet<_> = messages.iter().map(|(message, _)| message.aggregate_type.as_str()).collect();
        let standings = standing::standings(&self.store, &names, &Vec::from_iter(types)).await;
        let standings = standings.map_err(|error| unrecorded(&error))?;
        if standings.iter().any(|standing| standing.server != server) {
            return Err(Failure::other_server());
        }
        let keys = names.into_iter().zip(&standings).filter_map(|(name, it)| Some((name.to_owned(), it.key.clone()?)));
        let keys = Arc::new(keys.collect());
        Ok((standings, keys))
    }

    async fn attempt(&self, attempt: InboxAttempt, batch: &DirectBatch<'_>) -> (InboxAttempt, InboxResponse) {
        let response = match &attempt {
            InboxAttempt::Together(inboxes) => {
                match self.inboxes.store_together(inboxes, &batch.messages, |inbox| batch.fence(inbox)).await {
                    Ok(Receipt::Stored) => InboxResponse::Stored,
                    Ok(Receipt::Refused) => InboxResponse::Split,
                    Err(failure) => InboxResponse::Failed(failure),
                }
            }
            InboxAttempt::Alone(inbox) => self.store(inbox, batch).await,
            InboxAttempt::AfterDebts(inbox, consumer) => match self.pay_ahead(inbox, *consumer, batch).await {
                Ok(EarlierDebts::Paid) => self.store(inbox, batch).await,
                Ok(EarlierDebts::Remain) | Err(PayError::Outbox(_) | PayError::OtherServer) => InboxResponse::Deferred,
                Err(PayError::Inbox(error)) => InboxResponse::Failed(Failure { trouble: Trouble::Network, error }),
            },
        };
        (attempt, response)
    }

    async fn store(&self, inbox: &Destination, batch: &DirectBatch<'_>) -> InboxResponse {
        match self.inboxes.store(inbox, self.inboxes.source(), &batch.messages, batch.fence(inbox)).await {
            Ok(Receipt::Stored) => InboxResponse::Stored,
            Ok(Receipt::Refused) => InboxResponse::Deferred,
            Err(failure) => InboxResponse::Failed(failure),
        }
    }

    /// Pays the debts that precede the batch, unless they are too many or not due.
    async fn pay_ahead(
        &self,
        inbox: &Destination,
        consumer: ConsumerId,
        batch: &DirectBatch<'_>,
    ) -> Result<EarlierDebts, PayError> {
        let mut heads = keys(batch);
        heads.dedup_by_key(|(aggregate, _)| *aggregate);
        let earlier = debts::earlier(&self.store, consumer, &heads, batch.server, MAX_PAID_AHEAD + 1).await?;
        if earlier.len() > MAX_PAID_AHEAD || earlier.iter().any(|debt| !debt.is_due) {
            return Ok(EarlierDebts::Remain);
        }
        self.payer(inbox).pay(consumer, &earlier, batch.fence(inbox)).await.map(|_| EarlierDebts::Paid)
    }

    async fn owe(&self, missed: &[Missed], batch: &DirectBatch<'_>) -> Result<(), StoreError> {
        debts::owe(&self.store, missed, &keys(batch), self.inboxes.source()).await?;
        self.lag.raise();
        for Missed { inbox, trouble } in missed.iter().filter(|missed| missed.trouble.is_some()) {
            repeated!(
                self.fell_behind,
                warn,
                queue = inbox,
                error = trouble,
                "an inbox is behind; the others of its route continue"
            );
        }
        Ok(())
    }
}

/// Awaits `statement`, and collects the responses that arrive meanwhile. An attempt that is not polled
/// would keep its connection to the outbox, for which the statement may be waiting.
async fn while_polling<T, A: Future>(
    statement: impl Future<Output = T>,
    attempts: &mut FuturesUnordered<A>,
    responses: &mut Vec<A::Output>,
) -> T {
    let mut statement = pin!(statement);
    loop {
        tokio::select! {
            result = &mut statement => return result,
            Some(response) = attempts.next() => responses.push(response),
        }
    }
}

fn keys<'m>(batch: &DirectBatch<'m>) -> Vec<(&'m str, MessageId)> {
    batch.messages.iter().map(|(message, _)| (message.aggregate_id.as_str(), message.id)).collect()
}

/// The outbox's own database has failed, which spends no attempt either (P7).
fn unrecorded(error: &StoreError) -> Failure {
    Failure { trouble: Trouble::Internal, error: error.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEHIND: ConsumerStanding = ConsumerStanding {
        id: Some(1),
        is_behind: true,
        has_trouble: false,
        is_held: false,
        has_unlisted: false,
        is_off_route: false,
        is_suspended: false,
        key: None,
        server: ServerStart::UNIX_EPOCH,
    };

    fn failing() -> ConsumerStanding {
        ConsumerStanding { has_trouble: true, ..BEHIND }
    }

    fn inbox(name: &str) -> Destination {
        Destination::new(name)
    }

    fn plan(standings: &[ConsumerStanding; 2]) -> AttemptPlan {
        AttemptPlan::new(&[vec![inbox("a"), inbox("b")]], standings)
    }

    #[tokio::test(start_paused = true)]
    async fn a_statement_gets_the_connection_of_a_late_attempt() {
        let pool = tokio::sync::Semaphore::new(1);
        let connection = pool.acquire().await.unwrap();
        let mut attempts = FuturesUnordered::from_iter([async {
            drop(connection);
            "stored"
        }]);
        let mut responses = Vec::new();
        let statement = while_polling(pool.acquire(), &mut attempts, &mut responses);
        assert!(tokio::time::timeout(PROMPT, statement).await.is_ok());
        assert_eq!(responses, ["stored"]);
    }

    #[test]
    fn healthy_inboxes_of_one_database_share_a_transaction() {
        let attempts = vec![InboxAttempt::Together(vec![inbox("a"), inbox("b")])];
        assert_eq!(
            plan(&[ConsumerStanding::default(), ConsumerStanding::default()]),
            AttemptPlan { attempts, missed: Vec::new() }
        );
    }

    #[test]
    fn an_inbox_that_fails_is_suspended_is_held_is_off_the_route_or_has_unlisted_debts_is_not_tried() {
        let held = ConsumerStanding { is_held: true, ..ConsumerStanding::default() };
        let off_route = ConsumerStanding { is_off_route: true, ..ConsumerStanding::default() };
        for standing in [
            failing(),
            ConsumerStanding { is_suspended: true, ..BEHIND },
            held,
            off_route,
            ConsumerStanding { has_unlisted: true, ..BEHIND },
        ] {
            let expected = AttemptPlan {
                attempts: vec![InboxAttempt::Alone(inbox("a"))],
                missed: vec![missed(&inbox("b"), None)],
            };
            assert_eq!(plan(&[ConsumerStanding::default(), standing]), expected);
        }
    }

    #[test]
    fn if_all_inboxes_fail_each_is_tried_behind_its_debts() {
        let attempts = vec![InboxAttempt::AfterDebts(inbox("a"), 1), InboxAttempt::AfterDebts(inbox("b"), 1)];
        assert_eq!(plan(&[failing(), failing()]), AttemptPlan { attempts, missed: Vec::new() });
    }
}
