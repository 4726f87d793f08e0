//! What the tests share.

use std::time::Duration;

use checkout::events::Order;
use ordered_outbox::service::HandlerError;
use sqlx::{AssertSqlSafe, PgPool};
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

/// `?` converts any error into a `HandlerError`.
pub type Result<T = ()> = std::result::Result<T, HandlerError>;

pub const TIMEOUT: Duration = Duration::from_mins(2);

pub fn order(card_token: &str) -> Order {
    Order { cents: 1999, card_token: card_token.into() }
}

/// Serves until the test ends, and returns the URL.
pub async fn serve(router: axum::Router) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, router).into_future());
    Ok(url)
}

pub fn http() -> reqwest::Client {
    reqwest::Client::new()
}

pub async fn put_order(api: &str, id: &str, order: &Order) -> Result<reqwest::StatusCode> {
    let request = http().put(format!("{api}/orders/{id}")).header("content-type", "application/json");
    Ok(request.body(serde_json::to_vec(order)?).send().await?.status())
}

pub async fn until(what: &str, condition: impl AsyncFn() -> Result<bool>) -> Result {
    let deadline = Instant::now() + TIMEOUT;
    while !condition().await? {
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// `#[sqlx::test]` creates one database, and two services need two. A failed test keeps it until its next run.
pub async fn second_database(first: &PgPool) -> Result<PgPool> {
    let name = drop_second_database(first).await?;
    sqlx::query(AssertSqlSafe(format!("CREATE DATABASE {name}"))).execute(first).await?;
    Ok(PgPool::connect_with((*first.connect_options()).clone().database(&name)).await?)
}

/// Returns its name.
pub async fn drop_second_database(first: &PgPool) -> Result<String> {
    let name: String = sqlx::query_scalar("SELECT 'checkout_' || md5(current_database())").fetch_one(first).await?;
    sqlx::query(AssertSqlSafe(format!("DROP DATABASE IF EXISTS {name} WITH (FORCE)"))).execute(first).await?;
    Ok(name)
}
