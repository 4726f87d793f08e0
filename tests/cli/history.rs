//! `outbox history`

use ordered_outbox::internals;
use test_support::program::{Outbox, TempFile, die, filtered, publish_heads};
use test_support::{Database, execute, request, seed};

#[tokio::test]
async fn each_message_of_an_aggregate_is_listed_in_order_with_what_became_of_it() {
    let database = Database::new().await;
    let store = database.store().await;
    let outbox = |args: &[&str]| Outbox::on(&database).run(args).to_string();
    seed(&store, &[("order-1", "Placed"), ("order-2", "Placed")]).await;
    publish_heads(&store).await;
    let payload = TempFile::new("{}");
    for (event, answer) in [
        ("Priced", &["replace", "3", "--payload-file", payload.path(), "--reason=no total", "--by=ann"][..]),
        ("Paid", &["retry", "4", "--by=ann"]),
        ("Refunded", &["skip", "5", "--reason=by hand", "--by=bob"]),
    ] {
        seed(&store, &[("order-1", event)]).await;
        die(&store, "boom").await;
        outbox(answer);
        if event != "Refunded" {
            publish_heads(&store).await;
        }
    }
    seed(&store, &[("order-1", "Packed"), ("order-1", "Shipped")]).await;
    let mut told = vec![outbox(&["history", "order-1"])];
    internals::claim(&store, &request("w2", 1)).await.unwrap();
    told.push(outbox(&["history", "order-1", "--limit=2"]));
    execute(&store, "UPDATE outbox SET lease_until = now() - interval '1 second' WHERE status = 'processing'").await;
    die(&store, "too large").await;
    told.push(outbox(&["history", "order-1", "--limit=2"]));
    outbox(&["retry", "6", "--by=ann"]);
    outbox(&["hold", "order-1", "--reason=look first", "--by=bob"]);
    told.push(outbox(&["history", "order-1", "--limit=2"]));
    filtered(|| {
        insta::assert_snapshot!(told.join("\n"), @"
        id  created               event     state
        1   TIME  Placed    sent TIME, sequence 42
        3   TIME  Priced    replaced by ann, sent TIME, sequence 42
        4   TIME  Paid      retried by ann, sent TIME, sequence 42
        5   TIME  Refunded  skipped TIME by bob: by hand
        6   TIME  Packed    waits, due TIME
        7   TIME  Shipped   waits behind message 6, which is pending
        exit 0
        id  created               event    state
        6   TIME  Packed   in flight, leased until TIME
        7   TIME  Shipped  waits behind message 6, which is processing

        more: --before 6
        exit 0
        id  created               event    state
        6   TIME  Packed   dead since TIME: too large
        7   TIME  Shipped  waits behind message 6, which is dead

        more: --before 6
        exit 0
        id  created               event    state
        6   TIME  Packed   retried by ann, waits: its aggregate is held by bob: look first
        7   TIME  Shipped  waits behind message 6, which is pending

        more: --before 6
        exit 0
        ");
    });
}

#[tokio::test]
async fn where_there_is_nothing_to_list_it_says_what_that_means() {
    let database = Database::new().await;
    seed(&database.store().await, &[("order-1", "Placed")]).await;
    let history = |args: &[&str]| Outbox::on(&database).run(&[&["history"], args].concat()).to_string();
    insta::assert_snapshot!(
        [history(&["order-7"]), history(&["order-1", "--before=1"]), history(&["order-1", "--since=2999-01-01 01:00+01"]), history(&[""])].join("\n"),
        @"
    no messages for order-7: the id is wrong, or they were purged
    exit 0
    no matching messages for order-1
    exit 0
    since 2999-01-01T00:00:00Z

    no matching messages for order-1
    exit 0
    stderr: outbox: invalid value '' for '<AGGREGATE>': must not be empty
    exit 2
    "
    );
}

#[tokio::test]
async fn an_old_message_among_many_is_on_the_first_page() {
    let database = Database::new().await;
    execute(
        &database.store().await,
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at) \
         SELECT 'order', 'order-' || n, 'Placed', '{}', 'done', now() FROM generate_series(1, 30000) AS n",
    )
    .await;
    let page = Outbox::on(&database).run(&["history", "order-7", "--json"]).json();
    assert_eq!((&page["messages"][0]["id"], &page["next_before"]), (&7.into(), &serde_json::Value::Null), "{page}");
}

#[tokio::test]
async fn since_takes_a_time_or_a_duration() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "old"), ("a", "new")]).await;
    execute(&store, "UPDATE outbox SET created_at = '2020-01-01 08:00Z' WHERE id = 1").await;
    for (since, count) in [("2020-01-01T08:00Z", 2), ("2020-01-01 08:01 UTC", 1), ("2h ago", 1)] {
        let page = Outbox::on(&database).run(&["history", "a", "--since", since, "--json"]).json();
        assert!(page["messages"].as_array().unwrap().len() == count && page["since"].is_string(), "{since}: {page}");
    }
}
