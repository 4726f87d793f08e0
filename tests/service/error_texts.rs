//! What every reader learns of a function's error, and what only those learn who may read payloads.

use ordered_outbox::service::{Event, HandlerError, Service};
use sqlx::PgTransaction;
use test_support::WithFunction as _;
use test_support::eventually;

use crate::fixture::{App, STEP, assert_has, start};

async fn fail(event: Event<String>, tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
    let statement = match event.payload.as_str() {
        "constraint" => "INSERT INTO entries (value) VALUES ($1)",
        "url" => return Err("error sending request for url (https://ann:s3cret@pay.test/v1?apikey=s3cret)".into()),
        _ => "SELECT $1::text::date",
    };
    sqlx::query(statement).bind(&event.payload).execute(&mut **tx).await?;
    Ok(())
}

/// The error in `last_error`, and the withheld text.
async fn stored_error(payload: &str) -> (String, String) {
    let app = App::new().await;
    app.sql("ALTER TABLE entries ADD CONSTRAINT entries_are_short CHECK (length(value) < 3)").await;
    app.steps(&[payload]).await;

    let running = start(Service::new("shop", app.pool.clone()).on(STEP, fail).handle_own("order")).await;
    let texts = || app.texts("SELECT text FROM outbox_failure_text");
    eventually("it has failed", || async { !texts().await.is_empty() }).await;
    running.stop().await;

    (app.texts("SELECT last_error FROM outbox").await.remove(0), texts().await.remove(0))
}

#[tokio::test]
async fn a_value_that_postgresql_quotes_is_withheld() {
    let (error, text) = stored_error("1987-02-31").await;
    assert_eq!(error, "handler failed: the function returned an error (SQLSTATE 22008); response: (withheld)");
    assert_has(&text, "1987-02-31");
}

#[tokio::test]
async fn everybody_sees_the_constraint() {
    assert_has(&stored_error("constraint").await.0, "(SQLSTATE 23514, constraint entries_are_short)");
}

#[tokio::test]
async fn a_url_is_stored_without_its_secrets() {
    assert_eq!(stored_error("url").await.1, "error sending request for url (https://***@pay.test/v1?***)");
}
