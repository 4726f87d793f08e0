//! People who answer, replace, skip and hold at the very moment at which dispatchers claim, finalize, die and are reaped.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ordered_outbox::internals::{self, AuditFilter, ClaimRequest, Finalized, GateOrder, Settlement, Verdict};
use ordered_outbox::operator::{Action, OperatorError};
use ordered_outbox::store::{AnswerError, GateFilter, HoldError, HoldKind, Overtaken};
use ordered_outbox::{Message, MessageId, Store};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use test_support::{Postgres, eventually, replacement, request, seed};
use tokio_util::sync::CancellationToken;

use super::{done, outbox, parked, random_seeds, sweep};

const AGGREGATES: usize = 8;
const ROWS: usize = 120;
const MAX_ATTEMPTS: u32 = 2;

/// What happens to a message when it is tried. After these it is sent, and all is well.
#[derive(Clone, Copy, Debug)]
enum Fate {
    Refused,
    Fails,
    /// Its dispatcher dies, before it sent it or after that.
    Killed {
        is_sent: bool,
    },
    /// Its dispatcher comes to itself when its lease is over.
    Late,
}

/// SQS, which takes a message once.
#[derive(Debug, Default)]
struct Queue {
    accepted: Mutex<Vec<(String, MessageId)>>,
    fates: Mutex<BTreeMap<MessageId, Vec<Fate>>>,
}

impl Queue {
    fn new(random: &mut StdRng) -> Self {
        let fate = |random: &mut StdRng| match random.random_range(0..6) {
            0 | 1 => Fate::Refused,
            2 => Fate::Fails,
            3 => Fate::Killed { is_sent: false },
            4 => Fate::Killed { is_sent: true },
            _ => Fate::Late,
        };
        let fates = (1..=ROWS as MessageId).map(|id| {
            let trials = if random.random_range(0..3) == 0 { random.random_range(1..4) } else { 0 };
            (id, (0..trials).map(|_| fate(random)).collect())
        });
        Self { fates: Mutex::new(fates.collect()), ..Self::default() }
    }

    fn accept(&self, message: &Message) {
        let mut accepted = self.accepted.lock().unwrap();
        let sent = (message.aggregate_id.clone(), message.id);
        if !accepted.contains(&sent) {
            accepted.push(sent);
        }
    }

    /// A lane, as a dispatcher sends it: one after the other, up to the first that is not sent.
    async fn send(&self, store: &Store, lane: &[Message]) {
        for (nth, message) in lane.iter().enumerate() {
            let fate = self.fates.lock().unwrap().get_mut(&message.id).and_then(Vec::pop);
            let verdict = match fate {
                None => None,
                Some(Fate::Refused) => Some(Verdict::Dead { error: "refused".into() }),
                Some(Fate::Fails) => Some(Verdict::Backoff { delay: Duration::ZERO, error: "failed".into() }),
                Some(Fate::Killed { is_sent }) => {
                    if is_sent {
                        self.accept(message);
                    }
                    return end_leases(store, &lane[nth..]).await;
                }
                Some(Fate::Late) => {
                    self.accept(message);
                    end_leases(store, &lane[nth..]).await;
                    tokio::task::yield_now().await;
                    // whoever has it by then decides
                    internals::finalize(store, &[done(message)]).await.unwrap();
                    return;
                }
            };
            let Some(verdict) = verdict else {
                self.accept(message);
                write(store, done(message)).await;
                continue;
            };
            write(store, Settlement::tried(message, verdict)).await;
            return hand_back(store, &lane[nth + 1..]).await;
        }
    }
}

/// As if their time had passed.
async fn end_leases(store: &Store, lane: &[Message]) {
    let ids: Vec<_> = lane.iter().map(|message| message.id).collect();
    let end =
        "UPDATE outbox SET lease_until = now() - interval '1 second' WHERE id = ANY ($1) AND status = 'processing'";
    sqlx::query(end).bind(ids).execute(store.pool()).await.unwrap();
}

/// Repeated for as long as somebody else has a row locked that it needs.
async fn write(store: &Store, verdict: Settlement) {
    loop {
        match internals::finalize(store, std::slice::from_ref(&verdict)).await.unwrap()[0] {
            Finalized::Finalized => return,
            Finalized::Busy => tokio::task::yield_now().await,
            Finalized::LeaseLost => panic!("{verdict:?} came too late, and its lease was not over"),
        }
    }
}

async fn hand_back(store: &Store, untried: &[Message]) {
    let mut left: Vec<_> = untried.iter().map(Settlement::untried).collect();
    while !left.is_empty() {
        let answers = internals::release(store, &left).await.unwrap();
        assert!(!answers.contains(&Finalized::LeaseLost), "{left:?}");
        left = left
            .into_iter()
            .zip(answers)
            .filter(|(_, answer)| *answer == Finalized::Busy)
            .map(|(row, _)| row)
            .collect();
    }
}

async fn dispatch(store: Store, queue: Arc<Queue>, stop: CancellationToken) {
    while !stop.is_cancelled() {
        let run = ClaimRequest { run_length: 3, max_attempts: MAX_ATTEMPTS, ..request("w", 6) };
        let claimed = internals::claim(&store, &run).await.unwrap().messages;
        for lane in claimed.chunk_by(|a, b| a.aggregate_id == b.aggregate_id) {
            queue.send(&store, lane).await;
        }
        internals::reap(&store, MAX_ATTEMPTS, 10).await.unwrap();
        store.park(None, 500, Duration::ZERO).await.unwrap();
    }
}

/// Answers whatever is gated, and holds an aggregate now and then; how many answers were taken.
async fn answer(store: Store, by: &'static str, mut random: StdRng, stop: CancellationToken) -> usize {
    let mut taken = 0;
    while !stop.is_cancelled() {
        let name = format!("order-{}", random.random_range(0..AGGREGATES));
        let hold = store.hold(HoldKind::Aggregate, &name, by, "by chance").await;
        for gate in store.gates(&GateFilter::default(), GateOrder::OLDEST, 100).await.unwrap() {
            let answered = match random.random_range(0..4) {
                0 => Action::skip(by, "by chance").apply(&store, gate.id).await,
                1 => replacement("{}", by, "by chance").apply(&store, gate.id).await,
                _ => Action::retry(by, None).apply(&store, gate.id).await,
            };
            match answered {
                Ok(_) => taken += 1,
                // the other one was faster, or its dispatcher has not handed back the rest of its lane yet
                Err(OperatorError::Resolve(
                    AnswerError::NotDead { .. }
                    | AnswerError::Changed(_)
                    | AnswerError::Overtaken(Overtaken::OnItsWay { .. }),
                )) => {}
                Err(error) => panic!("{error}"),
            }
        }
        match hold {
            Ok(()) => {
                if random.random_range(0..4) == 0
                    && let Some(head) = store.head(&name).await.unwrap()
                {
                    match Action::skip(by, "by chance").apply(&store, head.id).await {
                        Ok(_) => taken += 1,
                        Err(OperatorError::Resolve(AnswerError::NotDead { .. } | AnswerError::Changed(_))) => {}
                        Err(error) => panic!("{error}"),
                    }
                }
                store.unhold(HoldKind::Aggregate, &name, by, None).await.unwrap();
            }
            Err(HoldError::AlreadyHeld { .. }) => {}
            Err(error) => panic!("{error}"),
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    taken
}

async fn survive(random_seed: u64, postgres: Postgres) {
    let (_database, store) = outbox(postgres, &[]).await;
    let mut random = StdRng::seed_from_u64(random_seed);
    let names: Vec<_> = (0..ROWS).map(|_| format!("order-{}", random.random_range(0..AGGREGATES))).collect();
    seed(&store, &names.iter().map(|name| (name.as_str(), "e")).collect::<Vec<_>>()).await;
    let (queue, stop) = (Arc::new(Queue::new(&mut random)), CancellationToken::new());
    let dispatchers: Vec<_> =
        (0..3).map(|_| tokio::spawn(dispatch(store.clone(), Arc::clone(&queue), stop.clone()))).collect();
    let people = ["ann", "bob"].map(|by| {
        let random = StdRng::seed_from_u64(random.random());
        tokio::spawn(answer(store.clone(), by, random, stop.clone()))
    });
    eventually("nothing is unfinished", || async {
        let unfinished = "SELECT count(*) FROM outbox WHERE status <> 'done'";
        sqlx::query_scalar::<_, i64>(unfinished).fetch_one(store.pool()).await.unwrap() == 0
    })
    .await;
    stop.cancel();
    for dispatcher in dispatchers {
        dispatcher.await.unwrap();
    }
    let mut taken = 0;
    for person in people {
        taken += person.await.unwrap();
    }
    assert_eq!((parked(&store).await, sweep(&store).await), (vec![], vec![]));

    let accepted = queue.accepted.lock().unwrap().clone();
    let mut last = BTreeMap::new();
    for (aggregate, id) in &accepted {
        let before = last.insert(aggregate, *id);
        assert!(before < Some(*id), "{id} was accepted after {before:?}, seed {random_seed}");
    }
    let accepted: BTreeSet<_> = accepted.iter().map(|(_, id)| *id).collect();
    let skipped: Vec<MessageId> = sqlx::query_scalar("SELECT id FROM outbox WHERE skip_reason IS NOT NULL")
        .fetch_all(store.pool())
        .await
        .unwrap();
    let missing: Vec<_> =
        (1..=ROWS as MessageId).filter(|id| !accepted.contains(id) && !skipped.contains(id)).collect();
    assert_eq!(missing, [0; 0], "seed {random_seed}");
    let record = store.audit(AuditFilter::default(), 10_000).await.unwrap();
    assert_eq!(record.iter().filter(|answered| answered.kind == "message").count(), taken, "each answer is on record");
}

/// P1 to P4, P9
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_that_race_dispatchers_lose_nothing_and_let_nothing_overtake() {
    for random_seed in random_seeds() {
        for (postgres, _) in Postgres::all() {
            survive(random_seed, postgres).await;
        }
    }
}
