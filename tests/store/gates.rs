//! Gates: which there are, in which order, and what their errors have in common. P3

use std::time::Duration;

use ordered_outbox::internals::Fingerprint;
use ordered_outbox::internals::GateOrder;
use ordered_outbox::store::GateFilter;
use ordered_outbox::{MessageId, NewMessage, Store, enqueue};

use test_support::{Database, Postgres, execute, kill, seed};

const ALL: GateFilter =
    GateFilter { aggregate: None, aggregate_type: None, event_type: None, fingerprint: None, older_than: None };

async fn listed(store: &Store, filter: &GateFilter, order: GateOrder) -> Vec<MessageId> {
    store.gates(filter, order, 100).await.unwrap().iter().map(|gate| gate.id).collect()
}

/// Gates 1, 2 and 5: with nothing, one row and two rows behind them.
async fn three_gates(postgres: Postgres) -> (Database, Store) {
    let database = Database::on(postgres).await;
    let store = database.store().await;
    seed(&store, &[("a", "placed"), ("b", "paid"), ("b", "e"), ("d", "e"), ("c", "placed"), ("c", "e"), ("c", "e")])
        .await;
    execute(&store, "UPDATE outbox SET available_at = now() + interval '1 day' WHERE aggregate_id = 'd'").await;
    let killed = kill(&store, |message| match message.id {
        5 => "customer 5 is unknown".to_owned(),
        id => format!("message {id} is too large: {id}000 bytes"),
    });
    assert_eq!(killed.await, [1, 2, 5]);
    (database, store)
}

#[tokio::test]
async fn a_gate_is_a_dead_head_and_shows_how_much_waits_behind_it_and_how_long() {
    for (postgres, _) in Postgres::all() {
        let (_database, store) = three_gates(postgres).await;
        // dead behind a living one and dead behind a dead one: neither is what its aggregate waits for
        execute(&store, "UPDATE outbox SET status = 'dead' WHERE id = 6").await;
        seed(&store, &[("d", "e")]).await;
        execute(&store, "UPDATE outbox SET status = 'dead' WHERE id = 8").await;
        // what is done does not wait
        seed(&store, &[("b", "e")]).await;
        execute(&store, "UPDATE outbox SET status = 'done', done_at = now(), skip_reason = 'x' WHERE id = 9").await;
        execute(&store, "UPDATE outbox SET created_at = now() - interval '1 hour' WHERE id = 2").await;
        execute(&store, "UPDATE outbox SET created_at = now() - interval '10 minutes' WHERE id IN (3, 6)").await;
        let gates = store.gates(&ALL, GateOrder::OLDEST, 100).await.unwrap();
        let seen: Vec<_> = gates
            .iter()
            .map(|gate| {
                let minutes = |seconds: f64| (seconds / 60.0) as u32;
                (
                    (gate.id, gate.aggregate_id.as_str(), gate.event_type.as_str(), gate.attempts),
                    (gate.waiting, minutes(gate.age_seconds), gate.oldest_waiting_seconds.map(minutes)),
                )
            })
            .collect();
        assert_eq!(
            seen,
            [
                ((1, "a", "placed", 1), (0, 0, None)),
                ((2, "b", "paid", 1), (1, 60, Some(10))),
                ((5, "c", "placed", 1), (2, 0, Some(10))),
            ]
        );
        let fingerprint = Fingerprint::of("message 1 is too large: 1000 bytes");
        assert_eq!(fingerprint.text(), "message * is too large: * bytes");
        assert_eq!((&gates[0].fingerprint, &gates[1].fingerprint), (&fingerprint.key(), &fingerprint.key()));
        assert_ne!(gates[2].fingerprint, fingerprint.key());
        assert_eq!(gates[2].last_error.as_deref(), Some("customer 5 is unknown"));
    }
}

#[tokio::test]
async fn gates_are_listed_newest_oldest_or_widest_first() {
    let (_database, store) = three_gates(Postgres::Latest).await;
    assert_eq!(listed(&store, &ALL, GateOrder::NEWEST).await, [5, 2, 1]);
    assert_eq!(listed(&store, &ALL, GateOrder::OLDEST).await, [1, 2, 5]);
    assert_eq!(listed(&store, &ALL, GateOrder::WIDEST).await, [5, 2, 1]);
    seed(&store, &[("a", "e"), ("b", "e"), ("a", "e"), ("b", "e")]).await;
    assert_eq!(listed(&store, &ALL, GateOrder::WIDEST).await, [2, 1, 5], "3, 2 and 2; the older of two alike first");
}

#[tokio::test]
async fn pages_in_any_order_have_every_gate_once() {
    let database = Database::new().await;
    let store = database.store().await;
    let names: Vec<_> = (0..23).map(|n| format!("order-{n}")).collect();
    for round in 0..4 {
        // 23, then 16, 9 and 2: widths with many alike
        let messages: Vec<_> = names.iter().skip(7 * round).map(|name| (name.as_str(), "e")).collect();
        seed(&store, &messages).await;
    }
    assert_eq!(kill(&store, |_| "boom".into()).await.len(), 23);
    for order in [GateOrder::NEWEST, GateOrder::OLDEST, GateOrder::WIDEST] {
        let whole = store.gates(&ALL, order, 100).await.unwrap();
        let place = |order| match order {
            GateOrder::Newest(_) => whole.is_sorted_by(|a, b| a.id > b.id),
            GateOrder::Oldest(_) => whole.is_sorted_by(|a, b| a.id < b.id),
            GateOrder::Widest(..) => whole.is_sorted_by(|a, b| (b.waiting, a.id) < (a.waiting, b.id)),
        };
        assert!(whole.len() == 23 && place(order), "{order:?}");
        for size in [1, 5, 23] {
            let (mut read, mut from) = (Vec::new(), order);
            loop {
                let page = store.gates(&ALL, from, size).await.unwrap();
                let Some(last) = page.last() else { break };
                from = order.after(last);
                assert!(page.len() <= size as usize);
                read.extend(page.into_iter().map(|gate| gate.id));
            }
            assert_eq!(read, whole.iter().map(|gate| gate.id).collect::<Vec<_>>(), "{order:?} by {size}");
        }
    }
}

#[tokio::test]
async fn filters_take_what_all_of_them_match() {
    let (_database, store) = three_gates(Postgres::Latest).await;
    let mut tx = store.pool().begin().await.unwrap();
    let refund = NewMessage::from_json("refund", "r", "placed", "{}");
    assert_eq!(enqueue(&mut tx, &refund).await.unwrap(), 8);
    tx.commit().await.unwrap();
    kill(&store, |_| "customer 77 is unknown".into()).await;
    execute(&store, "UPDATE outbox SET created_at = now() - interval '2 hours' WHERE id IN (1, 8)").await;

    let some = |text: &str| Some(text.to_owned());
    let by_aggregate = GateFilter { aggregate: some("b"), ..ALL };
    let by_type = GateFilter { aggregate_type: some("refund"), ..ALL };
    let by_event = GateFilter { event_type: some("placed"), ..ALL };
    let unknown = Fingerprint::of("customer 5 is unknown");
    let by_key = GateFilter { fingerprint: Some(unknown.key()), ..ALL };
    let by_text = GateFilter { fingerprint: some("customer * is unknown"), ..ALL };
    let by_age = GateFilter { older_than: Some(Duration::from_hours(1)), ..ALL };
    let all = GateFilter { aggregate_type: some("order"), ..by_event.clone() };
    let none = GateFilter { event_type: some("paid"), ..by_text.clone() };
    for (filter, expected) in [
        (&ALL, &[1, 2, 5, 8][..]),
        (&by_aggregate, &[2]),
        (&by_type, &[8]),
        (&by_event, &[1, 5, 8]),
        (&by_key, &[5, 8]),
        (&by_text, &[5, 8]),
        (&by_age, &[1, 8]),
        (&all, &[1, 5]),
        (&none, &[]),
        (&GateFilter { aggregate: some("d"), ..ALL }, &[]),
        (&GateFilter { fingerprint: some("customer 5 is unknown"), ..ALL }, &[]),
    ] {
        assert_eq!(listed(&store, filter, GateOrder::OLDEST).await, expected, "{filter:?}");
        let deaths = store.deaths(filter).await.unwrap();
        assert_eq!(deaths.iter().map(|death| death.id).collect::<Vec<_>>(), expected, "{filter:?}");
    }
}

/// One statement reads 10,000.
#[tokio::test]
async fn more_gates_than_one_statement_reads_are_all_seen() {
    let database = Database::new().await;
    let store = database.store().await;
    execute(
        &store,
        "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, last_error) \
         SELECT 'order', 'order-' || n, 'e', '{}', 'dead', 'error ' || n FROM generate_series(1, 20003) AS n",
    )
    .await;
    assert_eq!(store.deaths(&ALL).await.unwrap().len(), 20_003);
    assert_eq!(listed(&store, &ALL, GateOrder::NEWEST).await, (19_904..=20_003).rev().collect::<Vec<_>>());
    assert_eq!(listed(&store, &ALL, GateOrder::OLDEST).await, (1..=100).collect::<Vec<_>>());
    assert_eq!(listed(&store, &ALL, GateOrder::WIDEST).await, (1..=100).collect::<Vec<_>>());
}
