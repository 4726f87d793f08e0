//! Bounded scans find everything that full scans find (P2, P3).

use std::time::Duration;

use ordered_outbox::internals::{self, Settlement, Survey, Verdict, sql};
use ordered_outbox::{MessageId, Store};

use test_support::{Database, Postgres, execute, ids, insert_unguarded, request, seed};

const NONE: [MessageId; 0] = [];

struct Bounded {
    survey: Survey,
    store: Store,
    _database: Database,
}

impl Bounded {
    async fn on(postgres: Postgres) -> Self {
        let database = Database::on(postgres).await;
        let survey = Survey::new(database.store().await, Duration::ZERO);
        Self { store: survey.store(), survey, _database: database }
    }

    async fn all() -> Vec<Self> {
        futures::future::join_all(Postgres::all().into_iter().map(|(postgres, _)| Self::on(postgres))).await
    }

    /// Writes and delivers one message of aggregate `a`; returns its bound.
    async fn deliver(&mut self) -> Option<MessageId> {
        let id = seed(&self.store, &[("a", "e")]).await[0];
        self.survey.step().await.unwrap();
        let claimed = internals::claim(&self.store, &request("w", 10)).await.unwrap().messages;
        assert_eq!(ids(&claimed), [id]);
        let done = Verdict::Done { broker_message_id: None, broker_sequence: None };
        internals::finalize(&self.store, &[Settlement::tried(&claimed[0], done)]).await.unwrap();
        let bound = sqlx::query_scalar("SELECT done_below FROM outbox WHERE id = $1").bind(id);
        bound.fetch_one(self.store.pool()).await.unwrap()
    }

    async fn claim(&mut self) -> Vec<MessageId> {
        self.survey.step().await.unwrap();
        ids(&internals::claim(&self.store, &request("w", 10)).await.unwrap().messages)
    }
}

#[tokio::test]
async fn the_bound_follows_the_head() {
    for mut outbox in Bounded::all().await {
        assert_eq!([outbox.deliver().await, outbox.deliver().await], [Some(1), Some(2)]);
    }
}

#[tokio::test]
async fn a_transaction_that_writes_elsewhere_does_not_stop_the_bound() {
    for mut outbox in Bounded::all().await {
        let mut report = outbox.store.pool().begin().await.unwrap();
        sqlx::query("CREATE TABLE report AS TABLE outbox").execute(&mut *report).await.unwrap();
        assert_eq!(outbox.deliver().await, Some(1));
    }
}

#[tokio::test]
async fn an_overtaken_insert_blocks_later_messages() {
    for mut outbox in Bounded::all().await {
        outbox.deliver().await;
        let mut late = outbox.store.pool().begin().await.unwrap();
        assert_eq!(insert_unguarded(&mut late, "a").await, 2);
        assert_eq!([outbox.deliver().await, outbox.deliver().await], [Some(1); 2]);
        late.commit().await.unwrap();
        seed(&outbox.store, &[("a", "e")]).await;
        assert_eq!([outbox.claim().await, outbox.claim().await], [vec![2], vec![]]);
    }
}

#[tokio::test]
async fn a_gate_below_a_skipped_message_holds() {
    for mut outbox in Bounded::all().await {
        outbox.deliver().await;
        seed(&outbox.store, &[("a", "dead"), ("a", "skipped"), ("a", "waits")]).await;
        execute(&outbox.store, "UPDATE outbox SET status = 'dead' WHERE id = 2").await;
        execute(&outbox.store, "UPDATE outbox SET status = 'done', done_at = now(), skip_reason = 'x' WHERE id = 3")
            .await;
        assert_eq!(outbox.claim().await, NONE);
    }
}

/// Message 1 is a gate of `b`, 2 is purged, 3 and 4 are done, and 5 is new. `change` gates it.
async fn gates_below_the_bound(change: &'static str) {
    for mut outbox in Bounded::all().await {
        seed(&outbox.store, &[("b", "e")]).await;
        execute(&outbox.store, "UPDATE outbox SET status = 'dead'").await;
        for bound in 2..=4 {
            assert_eq!(outbox.deliver().await, Some(bound));
        }
        execute(&outbox.store, "DELETE FROM outbox WHERE id = 2").await;

        // The order guard replaces the id that its session drew last, which may be 2 on a pooled connection.
        let change = sqlx::AssertSqlSafe(format!("DISCARD SEQUENCES; {change}"));
        sqlx::raw_sql(change).execute(outbox.store.pool()).await.unwrap();

        seed(&outbox.store, &[("a", "e")]).await;
        assert_eq!(outbox.claim().await, NONE);
        execute(&outbox.store, "UPDATE outbox SET status = 'done', done_at = now() WHERE status = 'dead'").await;
        assert_eq!(outbox.claim().await, [5]);
        assert_eq!(execute(&outbox.store, "TABLE outbox_reopened").await, 0);
    }
}

#[tokio::test]
async fn a_message_reopened_below_the_bound_gates() {
    gates_below_the_bound("UPDATE outbox SET status = 'dead', done_at = NULL WHERE id = 3").await;
}

#[tokio::test]
async fn a_message_moved_below_the_bound_gates() {
    gates_below_the_bound("UPDATE outbox SET aggregate_id = 'a' WHERE id = 1").await;
}

#[tokio::test]
async fn a_message_inserted_below_the_bound_gates() {
    gates_below_the_bound(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, status) \
         OVERRIDING SYSTEM VALUE VALUES (2, 'order', 'a', 'e', '{}', 'dead')",
    )
    .await;
}

#[tokio::test]
async fn a_bound_does_not_move_to_another_aggregate() {
    for mut outbox in Bounded::all().await {
        seed(&outbox.store, &[("b", "e")]).await;
        execute(&outbox.store, "UPDATE outbox SET status = 'dead'").await;
        assert_eq!(outbox.deliver().await, Some(2));
        execute(&outbox.store, "UPDATE outbox SET aggregate_id = 'b' WHERE id = 2").await;
        seed(&outbox.store, &[("b", "e")]).await;
        assert_eq!(outbox.claim().await, NONE);
    }
}

#[tokio::test]
async fn the_horizon_of_another_server_sets_no_bound() {
    for outbox in Bounded::all().await {
        seed(&outbox.store, &[("a", "e")]).await;
        let arguments = "'w', 60, '{}', '0001-01-01', 0, 9, 9, 999, 1, 9, 99, '2020-01-01', '{}'";
        let claim = format!("PREPARE claim AS {}; EXECUTE claim ({arguments})", sql::CLAIM);
        sqlx::raw_sql(sqlx::AssertSqlSafe(claim)).execute(outbox.store.pool()).await.unwrap();
        assert_eq!(execute(&outbox.store, "SELECT FROM outbox WHERE attempts = 1 AND done_below IS NULL").await, 1);
    }
}

#[tokio::test]
async fn a_message_due_before_the_front_is_found() {
    for mut outbox in Bounded::all().await {
        outbox.deliver().await;
        execute(&outbox.store, "SELECT outbox_enqueue('order', 'b', 'e', '{}', '{}', now() - interval '1 day')").await;
        assert_eq!(outbox.claim().await, [2]);
    }
}
