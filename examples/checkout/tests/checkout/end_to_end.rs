//! The three programs, with queues on the LocalStack at `AWS_ENDPOINT_URL`.

use serde_json::json;
use sqlx::{ConnectOptions as _, PgPool};
use tokio::process::Command;

use crate::programs::{ANY_PORT, ORDERS, PAYMENTS, Program, create_queue, migrated_shop, sqs};
use crate::support::{Result, drop_second_database, http, order, put_order, second_database, until};

#[sqlx::test(migrations = false)]
async fn an_order_is_paid_through_sqs_and_appears_in_the_metrics(pool: PgPool) -> Result {
    let provider = Program::start(env!("CARGO_BIN_EXE_fake-provider"), &[("PROVIDER_API", ANY_PORT.into())])?;
    let queues = [create_queue("orders").await?, create_queue("payments").await?];
    let databases = [&pool, &second_database(&pool).await?];
    let environment = migrated_shop(databases, &queues, provider.url("serving the API").await?).await?;
    let orders = Program::start(ORDERS, &environment)?;
    let payments = Program::start(PAYMENTS, &environment)?;
    let client = http();
    let get = async |url: String| client.get(url).send().await?.text().await;

    let api = orders.url("serving the API").await?;
    assert_eq!(put_order(&api, "order-1", &order("visa")).await?, 201);
    until("the payment", async || Ok(get(format!("{api}/orders/order-1")).await? == "paid")).await?;

    for (name, program) in [("orders", orders), ("payments", payments)] {
        let url = program.url("serving metrics").await?;
        for part in [format!("{name}.public"), format!("{name}.inbox")] {
            until(&part, async || Ok(has_published(&get(format!("{url}/metrics")).await?, &part))).await?;
        }
        program.terminate().await?;
    }
    for url in queues {
        sqs("DeleteQueue", json!({ "QueueUrl": url })).await?;
    }
    drop_second_database(&pool).await.map(drop)
}

#[sqlx::test(migrations = false)]
async fn orders_is_ready_although_the_queue_that_it_sends_to_is_missing(pool: PgPool) -> Result {
    let replies = create_queue("replies").await?;
    let environment = [
        ("ORDERS_DATABASE_URL", pool.connect_options().to_url_lossy().into()),
        ("ORDERS_QUEUE_URL", replies.replace("replies", "deleted")),
        ("PAYMENTS_QUEUE_URL", replies.clone()),
        ("ORDERS_API", ANY_PORT.into()),
        ("ORDERS_METRICS", ANY_PORT.into()),
    ];
    let migrated = Command::new(ORDERS).arg("migrate").envs(environment.clone()).output().await?;
    assert!(migrated.status.success(), "{migrated:?}");

    let orders = Program::start(ORDERS, &environment)?;
    let probe = format!("{}/readyz", orders.url("serving metrics").await?);
    orders.line("a destination of the service is unavailable").await?;
    until("readiness", async || Ok(http().get(&probe).send().await?.status() == 200)).await?;

    orders.terminate().await?;
    sqs("DeleteQueue", json!({ "QueueUrl": replies })).await.map(drop)
}

fn has_published(metrics: &str, part: &str) -> bool {
    let series = ["outbox_outcomes_total{", r#"class="published""#, &format!(r#"outbox="{part}""#)];
    metrics.lines().any(|line| series.iter().all(|text| line.contains(text)) && !line.ends_with(" 0"))
}
