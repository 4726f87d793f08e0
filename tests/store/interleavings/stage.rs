//! A database whose actors stop before each of their steps, and the promises that are checked once all have played.

use std::time::Duration;

use ordered_outbox::Store;
use sqlx::{Connection as _, PgConnection};

use super::operation::{Operation, Outcome, Subject};
use super::schedule::{Schedule, Step};
use super::situation::Situation;
use test_support::{Database, Postgres};

struct Actor {
    store: Store,
    pid: i32,
}

pub(crate) struct Stage {
    _database: Database,
    /// Of somebody who passes all gates.
    store: Store,
    actors: Vec<Actor>,
    /// Has the lock of each gate that is closed.
    doorkeeper: PgConnection,
    played: usize,
}

impl Stage {
    pub(crate) async fn new(postgres: Postgres, actors: usize) -> Self {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        sqlx::raw_sql(include_str!("gates.sql")).execute(store.pool()).await.unwrap();
        let mut cast = Vec::new();
        for actor in 0..actors {
            let url = format!("{}?options[interleaving.actor]={actor}", database.url());
            let store = Store::connect(&url, 1).await.unwrap();
            let pid = sqlx::query_scalar("SELECT pg_backend_pid()").fetch_one(store.pool()).await.unwrap();
            cast.push(Actor { store, pid });
        }
        let doorkeeper = PgConnection::connect(database.url()).await.unwrap();
        Self { _database: database, store, actors: cast, doorkeeper, played: 0 }
    }

    /// Lets the actors do this at once, in this order of their steps. Returns who wrote anything. Panics if a promise is broken.
    pub(crate) async fn play(
        &mut self,
        situation: Situation,
        operations: &[Operation],
        schedule: &Schedule,
    ) -> Vec<bool> {
        println!("{situation:?}: {operations:?}, {schedule:?}");
        self.played += 1;
        let subject = situation.bring_about(&self.store, &format!("a{}", self.played)).await;
        self.close_gates(operations.len()).await;
        let mut running: Vec<_> = operations.iter().map(|_| None).collect();
        let mut writes = vec![false; operations.len()];
        for &(actor, step) in schedule {
            if step == Step::Begins {
                let (operation, store, subject) =
                    (operations[actor], self.actors[actor].store.clone(), subject.clone());
                running[actor] = Some(tokio::spawn(async move { operation.run(&store, &subject).await }));
            } else {
                self.open_gate(actor, step).await;
            }
            let is_at_work = |actor: usize| running[actor].as_ref().is_some_and(|running| !running.is_finished());
            self.all_stand_still(is_at_work).await;
            // who has nothing to commit is over by now
            writes[actor] |= step == Step::Writes && is_at_work(actor);
        }
        let mut outcomes = Vec::new();
        for running in running {
            outcomes.push(running.unwrap().await.unwrap());
        }
        for (actor, operation) in operations.iter().enumerate() {
            if outcomes[actor].is_busy {
                let again = operation.run(&self.store, &subject).await;
                assert!(!again.is_busy, "{operation:?} is busy though nobody else is there");
                outcomes.push(again);
            }
        }
        self.check(&subject, &outcomes).await;
        writes
    }

    async fn close_gates(&mut self, actors: usize) {
        sqlx::query("SELECT pg_advisory_lock(actor, step) FROM generate_series(0, $1 - 1) AS actor, unnest($2::integer[]) AS step")
            .bind(actors as i32)
            .bind([Step::Writes, Step::Commits].map(|step| step as i32))
            .execute(&mut self.doorkeeper)
            .await
            .unwrap();
    }

    async fn open_gate(&mut self, actor: usize, step: Step) {
        sqlx::query("SELECT pg_advisory_unlock($1, $2)")
            .bind(actor as i32)
            .bind(step as i32)
            .execute(&mut self.doorkeeper)
            .await
            .unwrap();
    }

    /// Until whoever is at work waits for a lock: that of a gate, or another actor's.
    async fn all_stand_still(&mut self, is_at_work: impl Fn(usize) -> bool) {
        loop {
            let pids: Vec<_> = (0..self.actors.len()).filter(|a| is_at_work(*a)).map(|a| self.actors[a].pid).collect();
            if pids.is_empty() {
                return;
            }
            let moving: i64 = sqlx::query_scalar(
                "SELECT count(*) FROM unnest($1::integer[]) AS pid WHERE cardinality(pg_blocking_pids(pid)) = 0",
            )
            .bind(pids)
            .fetch_one(&mut self.doorkeeper)
            .await
            .unwrap();
            if moving == 0 {
                return;
            }
            // who asks without a pause takes the processors from those it waits for
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// P1: whatever was sent or skipped is done, or purged since, and everything else is there and will be scanned.
    async fn check(&self, subject: &Subject, outcomes: &[Outcome]) {
        let seen = self.store.verify(10, Duration::ZERO, |_, _| {}).await.unwrap();
        assert!(seen.findings.is_empty(), "{seen:?}");
        let mut unfinished: Vec<_> = (subject.head..=subject.last).collect();
        unfinished.extend(outcomes.iter().filter_map(|outcome| outcome.enqueued));
        unfinished
            .retain(|id| outcomes.iter().all(|outcome| outcome.skipped != Some(*id) && !outcome.sent.contains(id)));
        unfinished.sort_unstable();
        let left: Vec<i64> = sqlx::query_scalar("SELECT id FROM outbox WHERE status <> 'done' ORDER BY id")
            .fetch_all(self.store.pool())
            .await
            .unwrap();
        assert_eq!(left, unfinished);
        sqlx::raw_sql("DELETE FROM outbox; DELETE FROM outbox_hold").execute(self.store.pool()).await.unwrap();
        // or each look would step over what all those before have left in the indexes
        if self.played.is_multiple_of(20) {
            sqlx::raw_sql("VACUUM outbox").execute(self.store.pool()).await.unwrap();
        }
    }
}
