//! Several messages in one request to a Rust handler.

use std::time::Duration;

use ordered_outbox::handler::{Event, Handler, HandlerError};
use ordered_outbox::internals;
use ordered_outbox::publisher::{Destination, Publisher as _};
use sqlx::{Connection as _, Executor as _, PgConnection};
use test_support::{request, seed};

use crate::fixture::App;

async fn act(event: Event, tx: &mut PgConnection) -> Result<(), HandlerError> {
    let book = "INSERT INTO entries (value) VALUES (concat($1::text, current_setting('shop.tenant', true)))";
    sqlx::query(book).bind(&event.event_type).execute(&mut *tx).await?;
    match event.event_type.as_str() {
        "local" => _ = tx.execute("SET LOCAL shop.tenant = 'leaked'").await?,
        "savepoint" => tx.begin().await?.rollback().await?,
        "swallow" => drop(tx.execute("SELECT 1 / 0").await),
        "restart" => _ = tx.execute("ROLLBACK; BEGIN; INSERT INTO entries (value) VALUES ('unrecorded')").await?,
        "hang" => std::future::pending().await,
        "slow" => tokio::time::sleep(Duration::from_millis(300)).await,
        _ => {}
    }
    Ok(())
}

/// The class of each outcome, by request. As a dispatcher does, it sends again what a success left untried.
async fn requests(app: &App, event_types: &[&str]) -> Vec<Vec<&'static str>> {
    let store = app.database.store().await;
    seed(&store, &["a", "b", "c"].into_iter().zip(event_types.iter().copied()).collect::<Vec<_>>()).await;
    let mut messages = internals::claim(&store, &request("test", 3)).await.unwrap().messages;
    messages.sort_by_key(|message| message.id);
    let handler = Handler::new(app.pool.clone(), &store, Duration::from_secs(10), act).await.unwrap().batching(true);
    let mut requests: Vec<Vec<_>> = Vec::new();
    while !messages.is_empty() && requests.concat().iter().all(|class| *class == "published") {
        let results = handler.publish(&Destination::new("handler"), &messages).await;
        let tried: Vec<_> = results.iter().map(ordered_outbox::Outcome::class).filter(|it| *it != "untried").collect();
        messages.drain(..tried.len());
        requests.push(tried);
    }
    requests
}

#[tokio::test]
async fn each_message_has_its_own_transaction() {
    let app = App::new().await;
    requests(&app, &["local", "savepoint", "last"]).await;
    assert_eq!(app.entries().await, ["local", "savepoint", "last"]);
    assert_eq!(app.texts("SELECT DISTINCT xmin::text FROM entries").await.len(), 3);
}

#[tokio::test]
async fn a_lost_transaction_commits_nothing_and_ends_the_request() {
    for (mistake, class) in [("swallow", "backoff"), ("restart", "permanent")] {
        let app = App::new().await;
        assert_eq!(requests(&app, &["first", mistake, "last"]).await.concat(), ["published", class]);
        assert_eq!(app.entries().await, ["first"]);
    }
}

#[tokio::test]
async fn a_slow_call_ends_the_request() {
    let app = App::new().await;
    assert_eq!(requests(&app, &["slow", "next"]).await, [["published"], ["published"]]);
}

#[tokio::test]
async fn a_hanging_call_fails_only_its_own_message() {
    let app = App::new().await;
    assert_eq!(requests(&app, &["first", "hang", "last"]).await.concat(), ["published", "timed out"]);
    assert_eq!(app.entries().await, ["first"]);
}
