//! `outbox status`

use std::time::Duration;

use ordered_outbox::Store;
use ordered_outbox::internals::{self, Settlement, Verdict};
use serde_json::json;

use test_support::program::{Outbox, die, filtered};
use test_support::{Database, execute, expire_leases, request, seed};

/// A gate with two rows behind it, a deferred head with one, an expired lease, and a row that is free to go.
async fn mixed() -> Database {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "a"), ("order-1", "b"), ("order-1", "c")]).await;
    die(&store, "illegal character").await;
    seed(&store, &[("order-2", "a"), ("order-2", "b")]).await;
    let claimed = internals::claim(&store, &request("w1", 1)).await.unwrap().messages;
    let later = Verdict::Defer { delay: Duration::from_hours(1), error: "deferred: no account yet".into() };
    internals::finalize(&store, &[Settlement::tried(&claimed[0], later)]).await.unwrap();
    seed(&store, &[("order-3", "a")]).await;
    internals::claim(&store, &request("w1", 1)).await.unwrap();
    expire_leases(&store).await;
    seed(&store, &[("order-4", "a")]).await;
    database
}

#[tokio::test]
async fn the_status_says_how_much_waits_and_why() {
    let database = mixed().await;
    filtered(|| {
        insta::assert_snapshot!(Outbox::on(&database).run(&["status"]), @r"
        status      messages
        pending     5
        processing  1
        done        0
        dead        1

        oldest undelivered                 AGE
        not yet due (backoff, deferral)    1
        waiting behind a head not yet due  1
        blocked aggregates                 1
        waiting behind blocked heads       2
        gated aggregates                   1
        waiting behind gates               2
        expired leases                     1

        no dispatcher is running, so nothing is delivered: start one, or read its log

        attempts  undelivered messages
        0         5
        1         1

        cause     blocked  waiting  oldest  sample  event types  why
        d33177f2  1 dead   2        AGE      1       a            illegal character

        list one with `outbox blocked --cause d33177f2`; once it is fixed, run `outbox retry --cause d33177f2`
        exit 0
        ");
    });
}

#[tokio::test]
async fn the_status_is_one_json_document_on_request() {
    let database = mixed().await;
    let ran = Outbox::on(&database).run(&["--json", "status"]);
    filtered(|| {
        insta::assert_snapshot!(ran, @r#"
    {"depth":[{"status":"pending","count":5},{"status":"processing","count":1},{"status":"done","count":0},{"status":"dead","count":1}],"oldest_undelivered_seconds":SECONDS,"expired_leases":1,"not_yet_due":1,"gated_aggregates":1,"waiting_behind_gates":2,"waiting_behind_not_yet_due":1,"attempts":[{"attempts":0,"count":5},{"attempts":1,"count":1}],"blocked_aggregates":1,"waiting_behind_blocked":2,"blocked_causes":[{"cause":"d33177f2","text":"illegal character","aggregates":1,"states":{"dead":1},"kinds":{"Failed":1},"waiting":2,"oldest_seconds":SECONDS,"event_types":["a"],"sample_id":1}],"troubles":[],"lacks_dispatcher":true,"waiting_for_route":[]}
    exit 0
    "#);
    });
}

#[tokio::test]
async fn status_describes_each_outage() {
    let database = Database::new().await;
    let found = "INSERT INTO outbox_destination (kind, name, reported_by, trouble, error, since, ends_at) VALUES \
                 ('queue', 'payments.fifo', 'host-2', 'kms', 'KmsAccessDenied: no', now() - interval '125 minutes', now() + interval '1 hour'), \
                 ('queue', 'refunds.fifo', 'host-2', 'network', 'refused', now() - interval '2 hours', now() - interval '1 s')";
    execute(&database.store().await, found).await;
    let ran = Outbox::on(&database).run(&["status"]);
    let (_, troubles) = ran.stdout.split_once("failing").unwrap();
    insta::assert_snapshot!(format!("failing{troubles}"), @"
    failing              for    reported by  cause  error
    queue payments.fifo  2h 5m  host-2       kms    KmsAccessDenied: no
    ");
}

#[tokio::test]
async fn an_empty_outbox_has_a_status_too() {
    let database = Database::new().await;
    insta::assert_snapshot!(Outbox::on(&database).run(&["status"]), @r"
    status      messages
    pending     0
    processing  0
    done        0
    dead        0

    oldest undelivered                 none
    not yet due (backoff, deferral)    0
    waiting behind a head not yet due  0
    blocked aggregates                 0
    waiting behind blocked heads       0
    gated aggregates                   0
    waiting behind gates               0
    expired leases                     0
    exit 0
    ");
}

#[tokio::test]
async fn the_status_says_what_is_left_when_nothing_is_due() {
    let schedule = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, available_at)
                    VALUES ('order', 'order-2', 'a', '{}', now() + interval '1 day')";
    for (has_dead, has_scheduled, expected) in [
        (true, false, "none is due (1 dead)\n"),
        (false, true, "none is due (1 scheduled)\n"),
        (true, true, "none is due (1 dead, 1 scheduled)\n"),
    ] {
        let database = Database::new().await;
        let store = database.store().await;
        if has_dead {
            seed(&store, &[("order-1", "a")]).await;
            die(&store, "illegal character").await;
        }
        if has_scheduled {
            execute(&store, schedule).await;
        }

        let ran = Outbox::on(&database).run(&["status"]);

        assert!(ran.stdout.contains(expected), "{ran}");
    }
}

#[tokio::test]
async fn status_and_check_name_late_messages_of_a_consumer() {
    let database = Database::new().await;
    Outbox::on(&database).run(&["migrate", "--consumer", "--schema=billing"]);
    let late = "SELECT billing.outbox_deduplicate('c', 's-' || id, 't', 'a', id, 'm') FROM unnest(ARRAY[2, 1]) AS id";
    test_support::execute(&database.store().await, late).await;
    for args in [&["status"][..], &["check", "--to=stdout", "--json"]] {
        let ran = Outbox::on(&database).run(args);
        assert!(ran.stdout.contains("1 not applied by a consumer"), "{ran}");
    }
}

/// A dispatcher with this concurrency limit reports that it waits for the database.
async fn report_database_as_bottleneck(store: &Store, limit: u32) {
    let load =
        json!([{"handler": "handler", "limit": limit, "maximum": 64, "time_shares": {"handler": 0, "database": 1}}]);
    let lease = "INSERT INTO outbox_destination (kind, name, reported_by, routes, handlers, routes_until)
                 VALUES ('dispatcher', 'd', 'd', '{}', $1::jsonb, now() + interval '1 h')";
    sqlx::query(lease).bind(load.to_string()).execute(store.pool()).await.unwrap();
}

/// Writes `count` messages. `aggregate` is an SQL expression of their number `n`.
async fn write_backlog(store: &Store, aggregate: &str, count: u32) {
    let insert = format!(
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
         SELECT 'order', {aggregate}, 'a', '{{}}' FROM generate_series(1, {count}) AS n"
    );
    sqlx::query(sqlx::AssertSqlSafe(insert)).execute(store.pool()).await.unwrap();
}

#[tokio::test]
async fn the_few_aggregates_that_hold_a_backlog_are_named_instead_of_the_database() {
    let database = Database::new().await;
    let store = database.store().await;
    write_backlog(&store, "'hot-' || n % 3", 301).await;
    write_backlog(&store, "'other-' || n", 5).await;
    report_database_as_bottleneck(&store, 8).await;

    let text = Outbox::on(&database).run(&["status"]).stdout;

    insta::assert_snapshot!(&text[text.find("handler ").unwrap()..], @r"
    handler  dispatcher  concurrency limit  bottleneck
    handler  d           8 of 64            aggregates

    hot aggregate  due messages
    hot-1          101
    hot-0          100
    hot-2          100
    Nearly all due messages belong to 3 aggregates. An aggregate is delivered in order, so more dispatchers or a higher concurrency will not help. Check the producer, or make each delivery faster.
    ");
}

#[tokio::test]
async fn the_database_stays_the_bottleneck_if_enough_aggregates_could_move() {
    for (aggregate, limit, hot) in [("'order-' || n % 100", 8, 0), ("'order-' || n % 3", 2, 3)] {
        let database = Database::new().await;
        let store = database.store().await;
        // A gated aggregate's backlog says nothing about capacity.
        write_backlog(&store, "'gated'", 3_000).await;
        die(&store, "illegal character").await;
        write_backlog(&store, aggregate, 200).await;
        report_database_as_bottleneck(&store, limit).await;

        let status = Outbox::on(&database).run(&["status", "--json"]).json();

        assert_eq!(status["handlers"][0]["bottleneck"], "database", "{aggregate}");
        assert_eq!(status["hot_aggregates"].as_array().map_or(0, Vec::len), hot, "{aggregate}");
    }
}
