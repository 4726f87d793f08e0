//! One request at a time, without a dispatcher. The clock moves only when a function says so.

use std::sync::mpsc;

use ordered_outbox::handler::Handler;
use ordered_outbox::internals::{self, ClaimRequest};
use ordered_outbox::publisher::{Destination, Publisher as _};
use ordered_outbox::{Message, Outcome};
use sqlx::Executor as _;
use test_support::{Database, Postgres, request};

use super::fixture::{Calls, TIMEOUT, event, sharing, transactions};
use crate::fixture::App;

struct Shop {
    app: App,
    calls: Calls,
    handler: Handler<()>,
    /// While a blocking task runs, tokio does not advance a paused clock by itself.
    _stops_clock: mpsc::Sender<()>,
}

impl Shop {
    async fn new() -> Self {
        Self::on(Postgres::Latest).await
    }

    async fn on(postgres: Postgres) -> Self {
        let (app, calls) = (App::of(Database::on(postgres).await).await, Calls::default());
        app.sql("SELECT outbox_require_apply_for('order')").await;
        let handler = internals::handler(&sharing(&app, &calls), &app.database.store().await, TIMEOUT).await.unwrap();

        let (stops_clock, stopped) = mpsc::channel();
        tokio::task::spawn_blocking(move || stopped.recv());
        tokio::time::pause();
        Self { app, calls, handler, _stops_clock: stops_clock }
    }

    async fn claim(&self, values: &[&str]) -> Vec<Message> {
        self.app.enqueue(values.iter().map(|value| event(value))).await;
        let claim = ClaimRequest { run_length: 100, ..request("test", 100) };
        let mut messages = internals::claim(&self.app.database.store().await, &claim).await.unwrap().messages;
        messages.sort_by_key(|message| values.iter().position(|value| message.payload == format!("\"{value}\"")));
        messages
    }

    async fn publish(&self, messages: &[Message]) -> Vec<&'static str> {
        let name = |outcome: &Outcome| match outcome {
            Outcome::Applied => "applied",
            Outcome::Published { .. } => "duplicate",
            Outcome::RolledBack => "rolled back",
            Outcome::Withheld => "withheld",
            _ if outcome.error().is_some_and(|error| error.starts_with("TransactionEnded")) => "ended",
            failure => failure.class(),
        };
        self.handler.publish(&Destination::new("handler"), messages).await.iter().map(name).collect()
    }

    async fn request(&self, values: &[&str]) -> Vec<&'static str> {
        self.publish(&self.claim(values).await).await
    }

    async fn transactions(&self) -> Vec<String> {
        transactions(&self.app).await
    }

    /// The payloads of the messages that this table names.
    async fn recorded_in(&self, table: &str) -> Vec<String> {
        let rows = format!("{table} JOIN outbox ON id = message_id");
        self.app.texts(&format!("SELECT payload #>> '{{}}' FROM {rows} ORDER BY 1")).await
    }
}

#[tokio::test]
async fn the_events_of_a_request_share_one_transaction() {
    for (postgres, _) in Postgres::all() {
        let shop = Shop::on(postgres).await;

        assert_eq!(shop.request(&["a1", "a2", "b1"]).await, ["applied"; 3]);

        assert_eq!(shop.transactions().await, ["a1,a2,b1"]);
        assert_eq!(shop.recorded_in("outbox_applied").await, ["a1", "a2", "b1"]);
        tokio::time::resume();
    }
}

// P11
#[tokio::test]
async fn what_each_function_enqueues_has_its_own_event_as_the_cause() {
    let shop = Shop::new().await;

    shop.request(&["a1 enqueue", "a2", "b1 enqueue"]).await;

    let causes = "SELECT effect.payload = cause.payload FROM outbox_cause AS c
                  JOIN outbox AS effect ON effect.id = c.message_id JOIN outbox AS cause ON cause.id::text = c.producer_id";
    assert_eq!(shop.app.texts(&format!("SELECT t::text FROM ({causes}) AS t")).await, ["(t)", "(t)"]);
}

#[tokio::test]
async fn after_a_failure_the_predecessors_run_again_and_then_the_culprit_alone() {
    for (mistake, class) in
        [("error", "backoff"), ("panic", "backoff"), ("swallow", "backoff"), ("reject", "permanent")]
    {
        let (shop, culprit) = (Shop::new().await, &*format!("b2 {mistake}"));

        let outcomes = shop.request(&["a1", "b1", culprit, "c1"]).await;

        assert_eq!(outcomes, ["applied", "applied", class, "withheld"]);
        assert_eq!(shop.calls.made(), ["a1", "b1", culprit, "a1", "b1", culprit]);
        assert_eq!(shop.calls.failed(), [culprit]);
        assert_eq!(shop.recorded_in("outbox_applied").await, ["a1", "b1"]);
        tokio::time::resume();
    }
}

#[tokio::test]
async fn only_the_result_of_the_culprit_alone_counts() {
    let shop = Shop::new().await;

    assert_eq!(shop.request(&["a1", "a2 flaky", "a3", "b1"]).await, ["applied"; 4]);

    assert_eq!(shop.transactions().await, ["a1", "a2 flaky", "a3,b1"]);
    assert_eq!(shop.calls.failed(), [""; 0]);
}

#[tokio::test]
async fn nothing_runs_again_after_half_of_the_deadline() {
    let shop = Shop::new().await;

    assert_eq!(shop.request(&["a1", "b1 late-error", "c1"]).await, ["rolled back", "rolled back", "withheld"]);

    assert_eq!(shop.calls.made(), ["a1", "b1 late-error"]);
    assert_eq!(shop.calls.failed(), [""; 0]);
}

#[tokio::test]
async fn a_rerun_that_is_cut_off_is_no_failure() {
    for (values, outcomes) in [
        (["a1", "b1 hang-again", "c1 error"], ["rolled back"; 3]),
        (["a1", "b1", "c1 fail-then-hang"], ["applied", "applied", "rolled back"]),
    ] {
        let shop = Shop::new().await;

        assert_eq!(shop.request(&values).await, outcomes);

        assert_eq!(shop.calls.failed(), [""; 0]);
        tokio::time::resume();
    }
}

#[tokio::test]
async fn after_a_timeout_nothing_runs_again() {
    let shop = Shop::new().await;

    assert_eq!(shop.request(&["a1", "b1 hang", "c1"]).await, ["rolled back", "timed out", "withheld"]);

    assert_eq!(shop.calls.made(), ["a1", "b1 hang"]);
    assert_eq!(shop.calls.failed(), ["b1 hang"]);
}

// P10
#[tokio::test]
async fn a_function_that_loses_the_transaction_is_not_called_again_and_nothing_follows_it() {
    let rollbacks = ["rollback", "rollback-and-fail", "rollback-and-cancel", "rollback-cancel-and-fail"];
    for mistake in rollbacks.into_iter().chain(["commit", "reset-and-commit", "drop-role-and-commit"]) {
        let (shop, culprit) = (Shop::new().await, &*format!("a2 {mistake}"));

        assert_eq!(shop.request(&["a1", culprit, "b1"]).await, ["rolled back", "ended", "withheld"]);

        assert_eq!(shop.calls.made(), ["a1", culprit]);
        assert_eq!(shop.transactions().await, [""; 0]);
        assert_eq!(shop.recorded_in("outbox_applied").await, [""; 0]);
        tokio::time::resume();
    }
}

// P10
#[tokio::test]
async fn a_kill_right_after_the_commit_of_a_function_loses_and_doubles_nothing() {
    let shop = Shop::new().await;
    let messages = shop.claim(&["a1", "b1 commit-and-wait", "c1"]).await;

    let has_committed = async {
        while shop.calls.made().last().is_none_or(|last| last != "waiting") {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        outcomes = shop.publish(&messages) => panic!("the request has ended: {outcomes:?}"),
        () = has_committed => {}
    }

    assert_eq!(shop.publish(&[messages[0].clone(), messages[2].clone()]).await, ["applied"; 2]);
    assert_eq!(shop.transactions().await, ["a1,c1"]);
}

#[tokio::test]
async fn a_function_that_checks_all_deferred_constraints_goes_alone() {
    let shop = Shop::new().await;

    assert_eq!(shop.request(&["a1", "b1 check-constraints", "c1"]).await, ["applied"; 3]);

    assert_eq!(shop.transactions().await, ["a1", "b1 check-constraints", "c1"]);
    assert_eq!(shop.calls.failed(), [""; 0]);
}

#[tokio::test]
async fn after_a_failed_commit_each_event_goes_alone() {
    let shop = Shop::new().await;
    shop.app.sql("CREATE TABLE deferred (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)").await;

    let outcomes = shop.request(&["a1", "a2", "b1 defer-violation", "c1"]).await;

    assert_eq!(outcomes, ["applied", "applied", "backoff", "rolled back"]);
    assert_eq!(shop.calls.made(), ["a1", "a2", "b1 defer-violation", "c1", "a1", "a2", "b1 defer-violation"]);
    assert_eq!(shop.transactions().await, ["a1", "a2"]);
    assert_eq!(shop.calls.failed(), ["b1 defer-violation"]);
}

// P10
#[tokio::test]
async fn after_a_commit_in_doubt_nothing_runs_again_under_the_same_lease() {
    let shop = Shop::new().await;
    shop.app
        .sql(
            "CREATE FUNCTION disconnect() RETURNS trigger LANGUAGE plpgsql
             AS 'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()); RETURN NULL; END';
             CREATE CONSTRAINT TRIGGER disconnect AFTER INSERT ON entries INITIALLY DEFERRED
             FOR EACH ROW EXECUTE FUNCTION disconnect()",
        )
        .await;

    assert_eq!(shop.request(&["a1", "b1"]).await, ["rolled back"; 2]);

    assert_eq!(shop.calls.made(), ["a1", "b1"]);
}

// P7
#[tokio::test]
async fn a_lost_connection_is_an_outage() {
    let shop = Shop::new().await;

    assert_eq!(shop.request(&["a1", "b1 disconnect", "c1"]).await, ["rolled back", "unavailable", "withheld"]);
}

// P10
#[tokio::test]
async fn a_slow_function_ends_its_group_which_takes_the_later_records_back() {
    let shop = Shop::new().await;
    shop.request(&["b0", "d0"]).await;
    shop.app.sql("UPDATE outbox SET status = 'done', done_at = now(), lease_owner = NULL, lease_until = NULL").await;
    let messages = shop.claim(&["a1 slow", "a2", "a3", "b1", "c1"]).await;

    assert_eq!(shop.publish(&messages).await, ["applied", "withheld", "withheld", "withheld", "withheld"]);

    assert_eq!(shop.recorded_in("outbox_applied").await, ["a1 slow", "b0", "d0"]);
    assert_eq!(shop.recorded_in("outbox_applied_last").await, ["a1 slow", "b0", "d0"]);
    assert_eq!(shop.publish(&messages[1..]).await, ["applied"; 4]);
}

// P11
#[tokio::test]
async fn a_deferred_trigger_does_not_enqueue_under_the_cause_of_an_event_that_was_taken_back() {
    let shop = Shop::new().await;
    shop.app
        .sql(
            "CREATE FUNCTION announce() RETURNS trigger LANGUAGE plpgsql
             AS $$ BEGIN PERFORM outbox_enqueue('notice', 'n', 'Booked', '1'); RETURN NULL; END $$;
             CREATE CONSTRAINT TRIGGER announce AFTER INSERT ON entries INITIALLY DEFERRED
             FOR EACH ROW EXECUTE FUNCTION announce()",
        )
        .await;

    assert_eq!(shop.request(&["a1 slow", "b1"]).await, ["applied", "withheld"]);

    let causes = "SELECT count(producer_id) || ' of ' || count(*) FROM outbox
                  LEFT JOIN outbox_cause ON message_id = id WHERE aggregate_type = 'notice'";
    assert_eq!(shop.app.texts(causes).await, ["0 of 1"]);
}

/// A failover can take a change back that the claimed message still has. A group would record the row's key instead.
// P10
#[tokio::test]
async fn a_message_with_another_key_than_its_first_joins_no_group() {
    let changes: [fn(&mut Message); 2] = [|message| message.revision = 1, |message| message.key_id = Some(999)];
    for change in changes {
        let shop = Shop::new().await;
        let mut messages = shop.claim(&["a1", "b1", "c1"]).await;
        change(&mut messages[2]);

        shop.publish(&messages).await;

        assert_eq!(shop.transactions().await[0], "a1,b1");
        tokio::time::resume();
    }
}

// P10
#[tokio::test]
async fn an_unusual_aggregate_goes_alone_and_the_others_still_share() {
    let shop = Shop::new().await;
    let messages = shop.claim(&["a1", "a2", "b1", "c1"]).await;
    shop.publish(&messages[..1]).await;

    assert_eq!(shop.publish(&messages).await, ["duplicate", "applied", "applied", "applied"]);

    assert_eq!(shop.transactions().await, ["a1", "b1,c1", "a2"]);
}

#[tokio::test]
async fn a_function_may_leave_a_role_without_privileges() {
    let shop = Shop::new().await;
    shop.app.sql("REVOKE USAGE ON SCHEMA public FROM PUBLIC").await;

    assert_eq!(shop.request(&["a1", "b1 drop-role"]).await, ["applied"; 2]);

    assert_eq!(shop.transactions().await, ["a1,b1 drop-role"]);
}

#[tokio::test]
async fn savepoints_keep_the_groups_small_and_enqueues_do_not() {
    for (work, sizes) in [("savepoints", "8 8 8"), ("enqueue", "8 16")] {
        let shop = Shop::new().await;
        shop.app.sql("INSERT INTO entries (value) VALUES ('counter')").await;
        let values: Vec<_> = (0..24).map(|number| format!("a{number} {work}")).collect();

        shop.request(&Vec::from_iter(values.iter().map(String::as_str))).await;

        let counts = "SELECT count(*)::text FROM outbox_applied GROUP BY transaction_id ORDER BY transaction_id";
        assert_eq!(shop.app.texts(counts).await.join(" "), sizes);
        tokio::time::resume();
    }
}

#[tokio::test]
async fn a_group_gives_way_to_a_lock_and_its_culprit_waits_alone() {
    let shop = Shop::new().await;
    shop.app.sql("CREATE TABLE totals AS SELECT 0 AS cents").await;
    let messages = shop.claim(&["a1", "b1 total"]).await;
    let mut request_of_application = shop.app.pool.begin().await.unwrap();
    request_of_application.execute("UPDATE totals SET cents = 10").await.unwrap();

    let (outcomes, ()) = tokio::join!(shop.publish(&messages), async {
        while shop.calls.made().len() < 4 {
            tokio::task::yield_now().await;
        }
        request_of_application.commit().await.unwrap();
    });

    assert_eq!(outcomes, ["applied"; 2]);
    assert_eq!(shop.transactions().await, ["a1", "b1 total"]);
    assert_eq!(shop.calls.failed(), [""; 0]);
}

#[tokio::test]
async fn sharing_pauses_if_even_one_group_at_a_time_fails_where_single_events_succeed() {
    let shop = Shop::new().await;
    shop.request(&["a1", "a2 flaky"]).await;
    shop.request(&["b1", "b2 flaky"]).await;

    shop.request(&["c1", "c2"]).await;
    tokio::time::advance(TIMEOUT).await;
    shop.request(&["d1", "d2"]).await;

    assert_eq!(shop.transactions().await[4..], ["c1", "c2", "d1,d2"]);
}

#[tokio::test]
async fn sharing_pauses_after_two_lock_conflicts_whatever_becomes_of_their_culprits() {
    let shop = Shop::new().await;
    shop.request(&["a1", "a2 locked"]).await;
    shop.request(&["b1", "b2 locked"]).await;

    shop.request(&["c1", "c2"]).await;

    assert_eq!(shop.transactions().await, ["a1", "b1", "c1", "c2"]);
}
