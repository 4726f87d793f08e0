//! The consumer: an HTTP handler that writes a ledger. It uses one SQL function, not the crate.
//!
//! It listens on loopback and checks no signature. The inbox recipes show that.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use sqlx::PgPool;
use tokio::net::TcpListener;

use crate::board::Board;
use crate::tracker::Delivery;

/// One statement, so the entry and the record that it was applied commit together.
const APPLY: &str = "INSERT INTO ledger (message_id, aggregate_id, seq, event_type, account, cents)
                     SELECT $2, $3, $4, $5, $6, $7 WHERE billing.outbox_apply($1)";

#[derive(Deserialize)]
struct Event {
    id: String,
    idempotencykey: String,
    subject: String,
    r#type: String,
    data: Data,
}

#[derive(Deserialize)]
struct Data {
    seq: i64,
    account: String,
    amount_cents: i64,
    sent_us: u64,
}

pub(crate) async fn serve(listener: TcpListener, pool: &PgPool, board: &Arc<Board>) -> Result<Infallible> {
    loop {
        let (stream, _) = listener.accept().await.context("the handler cannot accept a connection")?;
        let (pool, board) = (pool.clone(), Arc::clone(board));
        let service = service_fn(move |request| {
            let (pool, board) = (pool.clone(), Arc::clone(&board));
            async move {
                handle(request, &pool, &board).await.or_else(|error| {
                    board.say(&format!("the handler failed: {error}"));
                    Response::builder().status(500).body(error.to_string())
                })
            }
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn handle(request: Request<Incoming>, pool: &PgPool, board: &Board) -> Result<Response<String>> {
    let event: Event = serde_json::from_slice(&request.into_body().collect().await?.to_bytes())?;
    let delivery = Delivery { id: event.id.parse()?, aggregate: event.subject, seq: event.data.seq };
    let applied = sqlx::query(APPLY)
        .bind(&event.idempotencykey)
        .bind(delivery.id)
        .bind(&delivery.aggregate)
        .bind(delivery.seq)
        .bind(&event.r#type)
        .bind(&event.data.account)
        .bind(event.data.amount_cents)
        .execute(pool)
        .await;
    if matches!(&applied, Err(sqlx::Error::Database(error)) if error.is_foreign_key_violation()) {
        let reason = format!("no account {}", event.data.account);
        return Ok(Response::builder().status(422).header("Outbox-Failure", "permanent").body(reason)?);
    }
    applied?;
    board.record(&delivery, Duration::from_micros(event.data.sent_us));
    board.stall_once(&delivery).await;
    Ok(Response::builder().status(204).body(String::new())?)
}
