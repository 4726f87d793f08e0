//! `Session::extend` claims only what directly follows a lane (P2, P3).

use ordered_outbox::internals::{ClaimRequest, Extension};
use ordered_outbox::{MessageId, internals};

use test_support::{Database, Postgres, execute, ids, request, seed};

/// Of seven messages, 1 is done and 2 is claimed. After `change`, the lane requests four more.
async fn extends(change: &'static str, extension: ClaimRequest, expected: &[MessageId]) {
    for (postgres, version) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("a", "e"); 7]).await;
        execute(&store, "UPDATE outbox SET status = 'done', done_at = now() WHERE id = 1").await;
        assert_eq!(ids(&internals::claim(&store, &request("lane", 1)).await.unwrap().messages), [2]);
        execute(&store, "UPDATE outbox SET done_below = 2 WHERE id = 2").await;
        execute(&store, change).await;
        let lane = Extension { after: 2, owner: "lane".into(), rows: 4 };
        assert_eq!(
            ids(&internals::extend_in(&mut store.new_session(), &extension, &[lane]).await.unwrap()),
            expected,
            "{version}"
        );
        let leased = "SELECT FROM outbox WHERE lease_owner = 'lane#2' AND lease_version = 1 AND NOT parked";
        assert_eq!(execute(&store, leased).await, expected.len() as u64);
    }
}

fn second() -> ClaimRequest {
    request("#2", 100)
}

#[tokio::test]
async fn it_takes_the_following_messages_although_they_are_parked() {
    extends("UPDATE outbox SET parked = true WHERE id > 3", second(), &[3, 4, 5, 6]).await;
}

#[tokio::test]
async fn it_ends_at_a_gate() {
    extends("UPDATE outbox SET status = 'dead' WHERE id = 5", second(), &[3, 4]).await;
}

#[tokio::test]
async fn it_ends_at_a_message_that_is_not_due() {
    extends("UPDATE outbox SET available_at = now() + interval '1 hour' WHERE id = 4", second(), &[3]).await;
}

#[tokio::test]
async fn it_ends_at_a_message_that_has_failed_before() {
    extends("UPDATE outbox SET attempts = 1 WHERE id = 4", second(), &[3]).await;
}

#[tokio::test]
async fn it_ends_at_a_type_whose_destination_is_down() {
    extends(
        "UPDATE outbox SET aggregate_type = 'down' WHERE id = 5",
        ClaimRequest { except: vec!["down".into()], ..second() },
        &[3, 4],
    )
    .await;
}

#[tokio::test]
async fn it_ends_at_the_byte_limit() {
    extends("UPDATE outbox SET payload = '{}'", ClaimRequest { batch_bytes: 11, ..second() }, &[3, 4]).await;
}

#[tokio::test]
async fn an_unfinished_message_below_the_lane_goes_first() {
    extends("UPDATE outbox SET status = 'pending', done_at = NULL WHERE id = 1", second(), &[]).await;
}

#[tokio::test]
async fn a_lane_that_was_taken_over_gets_nothing() {
    extends("UPDATE outbox SET lease_owner = 'other' WHERE id = 2", second(), &[]).await;
}

#[tokio::test]
async fn a_lane_whose_lease_expired_gets_nothing() {
    extends("UPDATE outbox SET lease_until = now() WHERE id = 2", second(), &[]).await;
}

#[tokio::test]
async fn a_held_aggregate_gets_nothing() {
    extends("INSERT INTO outbox_hold VALUES ('aggregate', 'a', 'why', 'ann')", second(), &[]).await;
}
