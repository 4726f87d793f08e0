//! A person on call, who retries, replaces and skips what is dead.

use std::time::Duration;

use ordered_outbox::internals::{Gate, GateOrder};
use ordered_outbox::operator::{self, Applied, OperatorError};
use ordered_outbox::store::{AnswerError, GateFilter, Overtaken};
use ordered_outbox::{MessageId, Store};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use test_support::replacement;
use tokio_util::sync::CancellationToken;

use crate::journal::Journal;
use crate::queue::POISONED;

const NAME: &str = "ann";
const REASON: &str = "by chance";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Retry,
    Replace,
    Skip,
}

/// An answer that was tried: it may have failed, and it may have been taken although it failed.
#[derive(Clone, Debug)]
pub(crate) struct Answer {
    pub(crate) id: MessageId,
    pub(crate) aggregate_id: String,
    pub(crate) action: Action,
    /// It was dead by then at the latest.
    pub(crate) seen: Duration,
    /// And until then at the least.
    pub(crate) given: Duration,
}

/// Answers until all is over; at random, and once it is quiet so that nothing stays dead.
pub(crate) async fn answer(
    store: &Store,
    random_seed: u64,
    journal: &Journal,
    quiet: &CancellationToken,
    over: &CancellationToken,
) -> Vec<Answer> {
    let mut random = StdRng::seed_from_u64(random_seed);
    let mut answers = Vec::new();
    while !over.is_cancelled() {
        // the database is away now and then
        let gates = store.gates(&GateFilter::default(), GateOrder::OLDEST, 100).await.unwrap_or_default();
        let seen = journal.now();
        tokio::time::sleep(Duration::from_millis(random.random_range(100..1_500))).await;
        for Gate { id, aggregate_id, last_error, .. } in gates {
            // What may have been accepted is skipped only if it is in vain to retry it: it could still arrive, behind what came after it.
            let is_poison = last_error.is_some_and(|error| error.contains(POISONED));
            let mut action = match random.random_range(0..4) {
                _ if !is_poison => Action::Retry,
                0 | 1 if !quiet.is_cancelled() => Action::Retry,
                0 | 2 => Action::Skip,
                _ => Action::Replace,
            };
            let given = journal.now();
            let mut answered = give(store, id, action).await;
            if let Err(OperatorError::Resolve(AnswerError::Overtaken(Overtaken::Sent { .. }))) = answered {
                action = Action::Skip;
                answered = give(store, id, action).await;
            }
            if let Err(error) = answered {
                journal.say(&format!("answer to {id} refused: {error}"));
            }
            answers.push(Answer { id, aggregate_id, action, seen, given });
        }
    }
    answers
}

async fn give(store: &Store, id: MessageId, action: Action) -> Result<Applied, OperatorError> {
    match action {
        Action::Retry => operator::Action::retry(NAME, None).apply(store, id).await,
        Action::Replace => replacement(r#"{"mended":true}"#, NAME, REASON).apply(store, id).await,
        Action::Skip => operator::Action::skip(NAME, REASON).apply(store, id).await,
    }
}
