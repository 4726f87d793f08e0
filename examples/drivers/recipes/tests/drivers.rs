//! The same cases for every driver. They share the database that `run` creates, so each has its own orders.

use anyhow::Result;
use diesel::Connection as _;
use diesel::connection::{AnsiTransactionManager, TransactionManager as _};
use ordered_outbox::service::{Outbox, Statement};
use recipes::{PAID, Paid, with_diesel, with_sea_orm, with_sqlx_08, with_tokio_postgres};
use sea_orm::TransactionTrait as _;
use sqlx::PgPool;
use sqlx::types::Json;

/// Quotes, escapes, placeholders and characters of several bytes.
const AWKWARD: &str = r#"'; -- "a" \ \u0000 $1 $$ ? {schema} é 注文 🦀"#;

macro_rules! for_each_driver {
    ($($case:ident),* $(,)?) => {$(
        mod $case {
            for_each_driver!($case: diesel = Diesel, sea_orm = SeaOrm, sqlx_08 = Sqlx08, tokio_postgres = TokioPostgres);
        }
    )*};
    ($case:ident: $($test:ident = $driver:ident),*) => {$(
        #[tokio::test]
        async fn $test() -> anyhow::Result<()> {
            super::$case(super::Driver::$driver, concat!(stringify!($case), "-", stringify!($test))).await
        }
    )*};
}

for_each_driver!(
    a_commit_stores_the_order_and_its_message,
    a_failed_commit_stores_neither,
    an_invalid_message_rolls_the_order_back,
    a_rollback_discards_the_message,
    messages_keep_their_order_and_ids,
    no_messages_return_no_ids,
    awkward_text_and_64_bits_are_unchanged,
    an_outbox_can_be_in_another_schema,
);

async fn a_commit_stores_the_order_and_its_message(driver: Driver, order_id: &str) -> Result<()> {
    let paid = payment(order_id);
    driver.check_out(order_id, &paid).await?;
    assert!(order_exists(order_id).await?);
    assert_eq!(payloads("public", order_id).await?, [paid]);
    Ok(())
}

async fn a_failed_commit_stores_neither(driver: Driver, order_id: &str) -> Result<()> {
    let paid = payment(order_id);
    driver.check_out(&format!("{order_id}-earlier"), &paid).await?;
    let error = driver.check_out(order_id, &paid).await.unwrap_err();
    assert!(format!("{error:#}").contains("orders_receipt_key"), "{error:#}");
    assert!(!order_exists(order_id).await?);
    assert_eq!(payloads("public", order_id).await?, []);
    Ok(())
}

async fn an_invalid_message_rolls_the_order_back(driver: Driver, receipt: &str) -> Result<()> {
    let error = driver.check_out("", &payment(receipt)).await.unwrap_err();
    assert!(error.is::<ordered_outbox::service::Error>(), "{error:#}");
    assert!(!order_exists("").await?);
    Ok(())
}

async fn a_rollback_discards_the_message(driver: Driver, order_id: &str) -> Result<()> {
    let statement = Outbox::new().statement([PAID.message(order_id, &payment(order_id))?])?;
    assert_eq!(driver.enqueue(&statement, End::Rollback).await?.len(), 1);
    assert_eq!(payloads("public", order_id).await?, []);
    Ok(())
}

async fn messages_keep_their_order_and_ids(driver: Driver, prefix: &str) -> Result<()> {
    // Interleaved, and not in the sorted order in which the statement locks them.
    let order_ids = ["b", "a", "b", "c", "a", "b"].map(|suffix| format!("{prefix}-{suffix}"));
    let mut messages = Vec::new();
    for (cents, order_id) in (0..).zip(&order_ids) {
        messages.push(PAID.message(order_id, &Paid { cents, ..payment(prefix) })?);
    }
    let ids = driver.enqueue(&Outbox::new().statement(messages)?, End::Commit).await?;

    let as_given = "SELECT id FROM outbox WHERE payload->>'receipt' = $1 ORDER BY payload->'cents'";
    let stored: Vec<i64> = sqlx::query_scalar(as_given).bind(prefix).fetch_all(&pool().await?).await?;
    assert_eq!(ids, stored);
    for (suffix, expected) in [("a", vec![1, 4]), ("b", vec![0, 2, 5]), ("c", vec![3])] {
        let stored = payloads("public", &format!("{prefix}-{suffix}")).await?;
        assert_eq!(stored.iter().map(|paid| paid.cents).collect::<Vec<_>>(), expected);
    }
    Ok(())
}

async fn no_messages_return_no_ids(driver: Driver, _: &str) -> Result<()> {
    assert!(driver.enqueue(&Outbox::new().statement([])?, End::Commit).await?.is_empty());
    Ok(())
}

async fn awkward_text_and_64_bits_are_unchanged(driver: Driver, prefix: &str) -> Result<()> {
    // An aggregate id is printable ASCII without spaces.
    let order_id = format!(r#"{prefix}'"\$1?"#);
    let paid = Paid { receipt: format!("{prefix}\t{AWKWARD}\r\n"), cents: i64::MAX };
    driver.check_out(&order_id, &paid).await?;
    assert_eq!(payloads("public", &order_id).await?, [paid]);
    Ok(())
}

async fn an_outbox_can_be_in_another_schema(driver: Driver, order_id: &str) -> Result<()> {
    let paid = payment(order_id);
    let statement = Outbox::in_schema("messages").statement([PAID.message(order_id, &paid)?])?;
    driver.enqueue(&statement, End::Commit).await?;
    assert_eq!(payloads("messages", order_id).await?, [paid]);
    assert_eq!(payloads("public", order_id).await?, []);
    Ok(())
}

#[derive(Clone, Copy)]
enum Driver {
    Diesel,
    SeaOrm,
    Sqlx08,
    TokioPostgres,
}

enum End {
    Commit,
    Rollback,
}

impl Driver {
    async fn check_out(self, order_id: &str, paid: &Paid) -> Result<()> {
        match self {
            Self::Diesel => with_diesel::check_out(&mut diesel::PgConnection::establish(&url())?, order_id, paid),
            Self::SeaOrm => with_sea_orm::check_out(&sea_orm::Database::connect(url()).await?, order_id, paid).await,
            Self::Sqlx08 => with_sqlx_08::check_out(&pool().await?, order_id, paid).await,
            Self::TokioPostgres => with_tokio_postgres::check_out(&mut client().await?, order_id, paid).await,
        }
    }

    async fn enqueue(self, statement: &Statement, end: End) -> Result<Vec<i64>> {
        match self {
            Self::Diesel => {
                let mut connection = diesel::PgConnection::establish(&url())?;
                AnsiTransactionManager::begin_transaction(&mut connection)?;
                let ids = with_diesel::enqueue(&mut connection, statement)?;
                match end {
                    End::Commit => AnsiTransactionManager::commit_transaction(&mut connection)?,
                    End::Rollback => AnsiTransactionManager::rollback_transaction(&mut connection)?,
                }
                Ok(ids)
            }
            Self::SeaOrm => {
                let tx = sea_orm::Database::connect(url()).await?.begin().await?;
                let ids = with_sea_orm::enqueue(&tx, statement).await?;
                match end {
                    End::Commit => tx.commit().await?,
                    End::Rollback => tx.rollback().await?,
                }
                Ok(ids)
            }
            Self::Sqlx08 => {
                let mut tx = pool().await?.begin().await?;
                let ids = with_sqlx_08::enqueue(&mut tx, statement).await?;
                match end {
                    End::Commit => tx.commit().await?,
                    End::Rollback => tx.rollback().await?,
                }
                Ok(ids)
            }
            Self::TokioPostgres => {
                let mut client = client().await?;
                let tx = client.transaction().await?;
                let ids = with_tokio_postgres::enqueue(&tx, statement).await?;
                match end {
                    End::Commit => tx.commit().await?,
                    End::Rollback => tx.rollback().await?,
                }
                Ok(ids)
            }
        }
    }
}

fn payment(receipt: &str) -> Paid {
    Paid { receipt: receipt.to_owned(), cents: 1999 }
}

async fn order_exists(order_id: &str) -> Result<bool> {
    let query = sqlx::query_scalar("SELECT EXISTS (SELECT FROM orders WHERE id = $1)").bind(order_id);
    Ok(query.fetch_one(&pool().await?).await?)
}

/// The committed payloads of one order, in delivery order.
async fn payloads(schema: &str, order_id: &str) -> Result<Vec<Paid>> {
    let sql = format!(
        "SELECT payload FROM {schema}.outbox
         WHERE aggregate_type = 'order' AND aggregate_id = $1 AND event_type = 'OrderPaid' ORDER BY id"
    );
    let rows: Vec<Json<Paid>> = sqlx::query_scalar(&sql).bind(order_id).fetch_all(&pool().await?).await?;
    Ok(rows.into_iter().map(|Json(paid)| paid).collect())
}

async fn pool() -> Result<PgPool> {
    Ok(PgPool::connect(&url()).await?)
}

async fn client() -> Result<tokio_postgres::Client> {
    let (client, connection) = tokio_postgres::connect(&url(), tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

fn url() -> String {
    std::env::var("TEST_DATABASE_URL").expect("TEST_DATABASE_URL is not set; run `make check-drivers`")
}
