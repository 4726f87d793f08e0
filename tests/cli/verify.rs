//! `outbox verify`

use ordered_outbox::internals;
use test_support::program::{Outbox, publish_heads};
use test_support::{Database, execute, request, seed};

/// A finding of each kind in the order of their aggregates, the last two of which are no violations.
async fn one_of_each() -> Database {
    let database = Database::new().await;
    let store = database.store().await;
    let aggregates = ["order-1", "order-1", "order-2", "order-2", "order-3", "order-4", "order-5", "order-6"];
    seed(&store, &aggregates.map(|aggregate| (aggregate, "e"))).await;
    internals::claim(&store, &request("w", 5)).await.unwrap();
    for by_hand in [
        "UPDATE outbox SET status = 'done', done_at = now(), lease_owner = NULL, lease_until = NULL, parked = false, \
         broker_sequence = 100 - id WHERE id IN (1, 2, 4, 7, 8)",
        "UPDATE outbox SET status = 'pending', lease_owner = NULL, lease_until = NULL WHERE id = 3",
        "UPDATE outbox SET lease_until = now() - interval '1 hour' WHERE id = 5",
        "UPDATE outbox SET status = 'pending', lease_owner = NULL, lease_until = NULL, parked = true WHERE id = 6",
        "UPDATE outbox SET aggregate_id = 'order-5', broker_sequence = NULL WHERE id = 8",
    ] {
        assert!(execute(&store, by_hand).await > 0, "{by_hand}");
    }
    let late = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, created_at, status, done_at, \
        first_tried_at, lease_version, broker_sequence) \
        SELECT 'order', aggregate_id, 'e', '{}', now() - n * interval '1 s', 'done', now(), first_tried_at, version, 50 - n \
        FROM (VALUES (1, 'order-7', now(), 1), (2, 'order-7', now() - interval '1 s', 1), \
                     (3, 'order-8', now(), 2), (4, 'order-8', now(), 1)) \
            AS v (n, aggregate_id, first_tried_at, version) ORDER BY n";
    execute(&store, late).await;
    database
}

#[tokio::test]
async fn verify_names_each_finding_and_its_remedy() {
    let database = one_of_each().await;
    let verify = |args: &[&str]| Outbox::on(&database).run(args).to_string();
    insta::assert_snapshot!(
        [verify(&["verify", "--patience", "0s"]), verify(&["verify", "--patience=0s", "--limit=1", "--json"])].join("\n"),
        @r#"
        finding        message  aggregate  behind
        out of order   1        order-1    2
        overtaken      3        order-2    4
        orphan lease   5        order-3    -
        stranded head  6        order-4    -
        late           9        order-7    10
        sent again     11       order-8    12

        1 out of order: accepted by the destination after a later message of its aggregate; check whether the consumer applied both
        1 overtaken: unsent, although a later message was sent; inform its consumer, `outbox skip` it if it is dead, `outbox hold` its aggregate if it must no longer be sent
        1 orphan lease: no dispatcher has reclaimed it; start one, or run `outbox check` to see why the running ones claim nothing
        1 stranded head: parked although nothing blocks it; start a dispatcher to unpark it, or report a bug if one is running
        1 late: not a violation: it was committed after a later message was claimed, so its INSERT bypassed the order guard; `outbox migrate` restores a missing trigger
        1 sent again: not a violation: it was sent more than once, and the first time may have been in order; its consumer may have a duplicate

        12 messages verified, 1 of them by the order of their claims
        stderr: outbox: 4 violations: apply the remedies in the report
        exit 1
        {"ok":false,"dead":0,"messages":12,"without_sequence":1,"findings":{"out_of_order":{"total":1,"first":[{"id":1,"aggregate_id":"order-1","later_id":2}]},"overtaken":{"total":1,"first":[{"id":3,"aggregate_id":"order-2","later_id":4}]},"orphan_lease":{"total":1,"first":[{"id":5,"aggregate_id":"order-3","later_id":null}]},"stranded_head":{"total":1,"first":[{"id":6,"aggregate_id":"order-4","later_id":null}]},"late":{"total":1,"first":[{"id":9,"aggregate_id":"order-7","later_id":10}]},"sent_again":{"total":1,"first":[{"id":11,"aggregate_id":"order-8","later_id":12}]}},"queue_changes":{"total":0,"first":[]}}
        stderr: {"error":"4 violations: apply the remedies in the report"}
        exit 1
        "#
    );
}

#[tokio::test]
async fn an_outbox_in_order_passes_and_so_does_an_empty_one() {
    let database = Database::new().await;
    let store = database.store().await;
    let verify = |args: &[&str]| Outbox::on(&database).run(args).to_string();
    let empty = verify(&["verify"]);
    seed(&store, &[("order-1", "a"), ("order-2", "a"), ("order-1", "b")]).await;
    publish_heads(&store).await;
    insta::assert_snapshot!([empty, verify(&["verify"]), verify(&["verify", "--json"])].join("\n"), @r#"
    0 messages verified: no violation
    exit 0
    3 messages verified: no violation
    exit 0
    {"ok":true,"dead":0,"messages":3,"without_sequence":0,"findings":{},"queue_changes":{"total":0,"first":[]}}
    exit 0
    "#);
}

/// What is no violation is reported, and does not fail.
#[tokio::test]
async fn what_only_resembles_a_violation_passes() {
    let database = one_of_each().await;
    execute(&database.store().await, "DELETE FROM outbox WHERE id <= 8").await;
    let ran = Outbox::on(&database).run(&["verify", "--json"]);
    assert_eq!(ran.code, 0, "{ran}");
    assert_eq!((&ran.json()["ok"], &ran.json()["findings"]["late"]["total"]), (&true.into(), &1.into()));
}

#[tokio::test]
async fn more_findings_than_are_listed_are_counted() {
    let database = one_of_each().await;
    execute(
        &database.store().await,
        "UPDATE outbox SET status = 'done', done_at = now(), broker_sequence = '99' WHERE id = 3",
    )
    .await;
    let ran = Outbox::on(&database).run(&["verify", "--patience=0s", "--limit=1"]);
    assert!(ran.stdout.contains("\n2 out of order, 1 listed: "), "{ran}");
}

#[test]
fn a_patience_or_a_limit_that_makes_no_sense_is_bad_usage() {
    let refused = |args: &[&str]| Outbox::new().run(args).to_string();
    insta::assert_snapshot!(
        [refused(&["verify", "--limit", "0"]), refused(&["verify", "--patience", "long"])].join("\n"),
        @r"
        stderr: outbox: invalid value '0' for '--limit <FINDINGS>': 0 is not in 1..=10000
        exit 2
        stderr: outbox: invalid value 'long' for '--patience <DURATION>': expected a number and a unit, for example 500ms, 60s, 15m, 12h or 7d
        exit 2
        "
    );
}
