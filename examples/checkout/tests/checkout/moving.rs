//! The route of `order` moves to a new queue under load and with no hold, while payments is behind on the old one.

use checkout::fake_provider::FakeProvider;
use checkout::provider::Provider;
use checkout::{orders, payments};
use ordered_outbox::service::{Event, EventType, Functions, Outbox};
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, PgPool, PgTransaction};
use tokio_util::sync::CancellationToken;

use crate::programs::{create_queue, sqs};
use crate::support::{Result, drop_second_database, order, second_database, serve, until};

/// Gives each order events that follow its `OrderPlaced` closely. The payload counts them from 1.
const ORDER_AMENDED: EventType<i32> = EventType::new("order", "OrderAmended");
const AMENDMENTS: i32 = 3;

const ORDERS_PER_PHASE: i32 = 15;
const ORDERS: i32 = 3 * ORDERS_PER_PHASE;

#[sqlx::test(migrations = "migrations/orders")]
async fn every_order_takes_effect_in_order(orders_database: PgPool) -> Result {
    let payments_database = second_database(&orders_database).await?;
    sqlx::migrate!("migrations/payments").run(&payments_database).await?;
    let amendments = "CREATE TABLE amendments (position serial, order_id text, number integer, was_charged boolean)";
    sqlx::query(amendments).execute(&payments_database).await?;

    let [old_queue, new_queue, replies] =
        [create_queue("move-old").await?, create_queue("move-new").await?, create_queue("move-replies").await?];
    let orders_with = |queue: &str| {
        let service = orders::service(orders_database.clone()).receive_from(&replies);
        service.route("order", queue).route("deadline", "inbox:inbox")
    };
    let blockers = block_phase_1(&old_queue).await?;

    // First, the consumer reads both queues.
    let provider = Provider::new(serve(FakeProvider::default().api()).await?)?;
    let payments = payments::service(payments_database.clone(), provider)
        .functions(Functions::new(()).on(ORDER_AMENDED, record_amendment))
        .route("payment", &replies)
        .receive_from(&old_queue)
        .receive_from(&new_queue);
    payments.migrate().await?;
    orders_with(&old_queue).migrate().await?;

    let shutdown = CancellationToken::new();
    let old_shutdown = shutdown.child_token();
    let payments = tokio::spawn(payments.run(shutdown.clone().cancelled_owned()));
    let old_orders = tokio::spawn(orders_with(&old_queue).run(old_shutdown.clone().cancelled_owned()));
    take_orders(&orders_database, 0).await?;
    wait_for(&orders_database, "orders WHERE status = 'paid'", ORDERS_PER_PHASE).await?;

    // Payments falls behind on the old queue.
    take_orders(&orders_database, 1).await?;
    wait_for(&orders_database, "outbox WHERE ordered AND status <> 'done'", 0).await?;

    // A rolling deployment changes the route, while orders keep coming.
    let new_orders = tokio::spawn(orders_with(&new_queue).run(shutdown.clone().cancelled_owned()));
    old_shutdown.cancel();
    old_orders.await??;
    take_orders(&orders_database, 2).await?;
    wait_for(&payments_database, "inbox.outbox_wait", AMENDMENTS).await?;

    for receipt in blockers {
        sqs("DeleteMessage", json!({ "QueueUrl": old_queue, "ReceiptHandle": receipt })).await?;
    }
    take_orders(&orders_database, 3).await?;
    wait_for(&orders_database, "orders WHERE status = 'paid'", ORDERS).await?;
    wait_for(&payments_database, "amendments", ORDERS * AMENDMENTS).await?;

    let effects = "SELECT array_agg(number ORDER BY position), bool_and(was_charged) FROM amendments GROUP BY order_id";
    let effects: Vec<(Vec<i32>, bool)> = sqlx::query_as(effects).fetch_all(&payments_database).await?;
    assert_eq!(effects, vec![(Vec::from_iter(1..=AMENDMENTS), true); ORDERS as usize]);

    shutdown.cancel();
    new_orders.await??;
    payments.await??;
    for url in [&old_queue, &new_queue, &replies] {
        sqs("DeleteQueue", json!({ "QueueUrl": url })).await?;
    }
    drop_second_database(&orders_database).await.map(drop)
}

async fn record_amendment((): &(), event: Event<i32>, tx: &mut PgTransaction<'_>) -> Result {
    let insert = "INSERT INTO amendments (order_id, number, was_charged)
                  VALUES ($1, $2, EXISTS (SELECT FROM payments WHERE order_id = $1))";
    sqlx::query(insert).bind(&event.aggregate_id).bind(event.payload).execute(&mut **tx).await?;
    Ok(())
}

/// Each step places an order, and amends those of the three steps before. So three orders span the end of a phase.
/// Phase 3 only completes them.
async fn take_orders(pool: &PgPool, phase: i32) -> Result {
    for step in phase * ORDERS_PER_PHASE..(phase + 1) * ORDERS_PER_PHASE {
        if step < ORDERS {
            orders::place(pool, &format!("order-{step}"), &order("visa")).await?;
        }

        for number in (1..=AMENDMENTS).filter(|number| (0..ORDERS).contains(&(step - number))) {
            let mut tx = pool.begin().await?;
            Outbox::new().enqueue(&mut tx, ORDER_AMENDED.message(format!("order-{}", step - number), &number)?).await?;
            tx.commit().await?;
        }
    }
    Ok(())
}

/// Keeps one message in flight for each order of phase 1, so that the queue delivers none of those orders' events.
/// Returns the receipt handles.
async fn block_phase_1(queue: &str) -> Result<Vec<Value>> {
    let mut receipts = Vec::new();
    for step in ORDERS_PER_PHASE..2 * ORDERS_PER_PHASE {
        let id = format!("order-{step}");
        let blocker =
            json!({ "QueueUrl": queue, "MessageBody": "blocker", "MessageGroupId": id, "MessageDeduplicationId": id });
        sqs("SendMessage", blocker).await?;

        let received = sqs("ReceiveMessage", json!({ "QueueUrl": queue, "VisibilityTimeout": 3600 })).await?;
        receipts.push(serde_json::from_str::<Value>(&received)?["Messages"][0]["ReceiptHandle"].take());
    }
    Ok(receipts)
}

async fn wait_for(pool: &PgPool, rows: &str, expected: i32) -> Result {
    let has_count = async || {
        let count = sqlx::query_scalar(AssertSqlSafe(format!("SELECT count(*)::integer FROM {rows}")));
        Ok(count.fetch_one(pool).await.map(|count: i32| count == expected)?)
    };
    until(&format!("{expected} rows in {rows}"), has_count).await
}
