//! Two inboxes whose databases come from one template, and so have the same source.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use test_support::program::Outbox;
use test_support::{Database, Postgres};

use crate::fixture::{Pair, assert_exit, sql};
use crate::running::{OFTEN, Schedule};

/// The inbox of a pair, in a database of its own.
async fn twin_of(pair: &Pair) -> Pair {
    let twin = Pair::on(Postgres::Latest).await;
    twin.consumer.migrate_inbox().await.unwrap();
    let update = sqlx::query("UPDATE outbox_identity SET source = $1").bind(inbox_source(pair).await);
    update.execute(twin.consumer.pool()).await.unwrap();
    twin
}

async fn inbox_source(pair: &Pair) -> String {
    sqlx::query_scalar("SELECT source FROM outbox_identity").fetch_one(pair.consumer.pool()).await.unwrap()
}

/// The outbox of the first has sent 1 and 2. Its own inbox has both, and the twin lacks 2.
async fn with_a_twin_that_lacks_one() -> (Pair, Database) {
    let pair = Pair::in_agreement(2).await;
    let twin = twin_of(&pair).await;
    twin.receive("shop", "a", [1]).await;
    (pair, twin.database)
}

/// Moves the only schedule to the row in which version 0.8.0 keeps one with the options `OFTEN`.
async fn store_as_released(pair: &Pair) {
    let filters = json!([null, [], [], [], null, null, null]);
    let [older_than, every, short_every] = [Duration::ZERO, Duration::from_hours(24), Duration::from_millis(200)];
    let description: Value = json!([inbox_source(pair).await, filters, older_than, every, short_every]);
    let digest = BASE64_STANDARD.encode(Sha256::digest(description.to_string()));

    let update = format!(
        "UPDATE outbox_schedule SET key = 'dispatcher:{digest}', progress = progress - 'inbox_place' - 'coverage'"
    );
    sql(&pair.producer, &update).await;
}

#[tokio::test]
async fn each_twin_is_compared() {
    let (pair, twin) = with_a_twin_that_lacks_one().await;
    let complete = Schedule::with_verdict(&pair, OFTEN, 0).await;

    let lacking = Schedule::of_urls(pair.database.url(), twin.url(), OFTEN).await;
    lacking.until_missing(1).await;

    complete.until_next_short(&pair).await;
    assert_eq!(complete.count("missing").await, Some(0));
}

#[tokio::test]
async fn an_upgrade_keeps_the_progress() {
    let pair = Pair::in_agreement(2).await;
    pair.lose(2).await;
    Schedule::with_verdict(&pair, OFTEN, 1).await.stop();
    store_as_released(&pair).await;

    let upgraded = Schedule::with_verdict(&pair, OFTEN, 1).await;
    upgraded.until_next_short(&pair).await;

    assert_eq!(upgraded.full_comparisons(), 0);
}

#[tokio::test]
async fn an_upgrade_does_not_give_an_inbox_the_progress_of_its_twin() {
    let (pair, twin) = with_a_twin_that_lacks_one().await;
    sql(&pair.producer, "UPDATE outbox SET done_at = done_at - interval '1 day'").await;
    Schedule::with_verdict(&pair, OFTEN, 0).await.stop();
    store_as_released(&pair).await;

    let upgraded = Schedule::of_urls(pair.database.url(), twin.url(), OFTEN).await;

    test_support::eventually("the twin's loss is found", || async {
        let missing = upgraded.count("missing").await;
        assert_ne!(missing, Some(0), "that is the other inbox's result");
        missing == Some(1)
    })
    .await;
}

#[tokio::test]
async fn a_repair_does_not_trust_the_schedule_of_a_twin() {
    let (pair, twin) = with_a_twin_that_lacks_one().await;
    Schedule::with_verdict(&pair, OFTEN, 0).await.stop();

    let program = Outbox::on(&pair.database).env("CONSUMER_DATABASE_URL", twin.url());
    let ran =
        program.run(&["reconcile", "--consumer-schema=ledger", "--repair", "--reported", "--reason=lost", "--yes"]);

    assert_exit(&ran, 0, "no running schedule has finished a full comparison");
    assert_exit(&ran, 0, "1 message backfilled");
}
