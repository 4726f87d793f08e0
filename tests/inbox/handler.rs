//! A ledger behind an inbox, with a handler that makes the mistake that a test chooses.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use serde_json::Value;
use sqlx::postgres::PgPoolOptions;
use sqlx::{PgPool, Postgres, Transaction};
use test_support::eventually;
use test_support::running::Running;
use tokio::net::TcpListener;

use crate::fixture::{Inbox, ours};

/// What the handler does with a message that `outbox_apply` accepts.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Act {
    Book,
    /// Responds with this status until the previous id is booked. An id that ends in 1 needs none.
    BookAfterPrevious(u16),
    /// Responds 200 without touching the database.
    SignInPage,
    /// Commits only the record, and responds with this status. 422 is marked permanent.
    RecordAndFail(u16),
    /// Commits the entry, and responds with this status.
    BookAndFail(u16),
    /// Responds with this status, and leaves the transaction to the test. With 204 it has the entry.
    RespondFirst(u16),
    /// Books, leaves the transaction to the test, and never responds.
    Hang,
    /// Responds with this status before it calls `outbox_apply`.
    Fail(u16),
}

#[derive(Default)]
struct State {
    /// By the producer's id. Each is used once; then the handler is correct.
    script: Vec<(i64, Act)>,
    /// Overrides the script.
    always: Option<Act>,
    /// The producer's id and the idempotency key.
    requests: Vec<(i64, String)>,
    open: Vec<Transaction<'static, Postgres>>,
}

pub(crate) struct Ledger {
    dispatcher: Running,
    state: Arc<Mutex<State>>,
    pub(crate) inbox: Inbox,
}

impl Ledger {
    /// The handler has four connections.
    pub(crate) async fn start(inbox: Inbox, is_required: bool, options: &[&str]) -> Self {
        inbox.ok(&format!("migrate --inbox --require-apply={is_required}"));
        inbox.sql("CREATE TABLE public.entry (position bigserial, id bigint)").await;
        let pool = PgPoolOptions::new().max_connections(4).connect(inbox.database.url()).await.unwrap();
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        let route = post(async move |body: String| {
            // Like most servers, it continues after the client has gone.
            let task = tokio::spawn(handle(pool, shared, serde_json::from_str(&body).unwrap()));
            task.await
                .unwrap()
                .unwrap_or_else(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response())
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let webhook = format!("--webhook=http://{}/", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, Router::new().route("/", route)).into_future());
        let quick = ["--schema=ledger", "--backoff-base=20ms", "--backoff-cap=100ms", "--sample-interval=200ms"];
        let dispatcher = Running::begin(&inbox.database, &[&quick, options, &[&webhook]].concat()).await;
        Self { dispatcher, state, inbox }
    }

    pub(crate) fn script(&self, id: i64, act: Act) {
        self.state.lock().unwrap().script.push((id, act));
    }

    pub(crate) fn always(&self, act: Option<Act>) {
        self.state.lock().unwrap().always = act;
    }

    pub(crate) async fn receive(&self, group: &str, ids: &[i64]) {
        self.inbox.receive(&ids.iter().map(|id| ours(group, *id)).collect::<Vec<_>>()).await;
    }

    pub(crate) fn requests(&self) -> Vec<i64> {
        self.state.lock().unwrap().requests.iter().map(|(id, _)| *id).collect()
    }

    /// The idempotency key of each request for this producer's id.
    pub(crate) fn keys_of(&self, wanted: i64) -> Vec<String> {
        let state = self.state.lock().unwrap();
        state.requests.iter().filter(|(id, _)| *id == wanted).map(|(_, key)| key.clone()).collect()
    }

    /// Waits for a transaction that the handler has left open.
    pub(crate) async fn open_transaction(&self) -> Transaction<'static, Postgres> {
        eventually("a transaction is open", || async { !self.state.lock().unwrap().open.is_empty() }).await;
        self.state.lock().unwrap().open.remove(0)
    }

    pub(crate) async fn entries(&self) -> Vec<i64> {
        let query = sqlx::query_scalar("SELECT id FROM public.entry ORDER BY position");
        query.fetch_all(self.inbox.store.pool()).await.unwrap()
    }

    /// Waits until the messages have these statuses.
    pub(crate) async fn reaches(&self, statuses: &[&str]) {
        eventually(&format!("statuses are {statuses:?}"), || async { self.inbox.each("status").await == statuses })
            .await;
    }

    pub(crate) async fn metrics(&self) -> String {
        self.dispatcher.metrics().await
    }

    pub(crate) async fn exports(&self, line: &str) {
        eventually(line, || async { self.metrics().await.lines().any(|found| found == line) }).await;
    }

    /// The effect of each message that `status` and `verify` list. They must agree.
    pub(crate) fn contradictions(&self) -> Vec<(i64, String)> {
        let [status, verify] = ["status --json", "verify --json"].map(|command| self.inbox.run(command));
        let listed = |document: Value| -> Vec<_> {
            let first = document["contradictions"]["first"].as_array().cloned().unwrap_or_default();
            first.iter().map(|it| (it["id"].as_i64().unwrap(), it["effect"].as_str().unwrap().to_owned())).collect()
        };
        let found = listed(status.json());
        assert_eq!((listed(verify.json()), verify.code), (found.clone(), i32::from(!found.is_empty())), "{verify}");
        found
    }
}

async fn handle(pool: PgPool, state: Arc<Mutex<State>>, event: Value) -> sqlx::Result<Response> {
    let id = event["data"].as_i64().unwrap();
    let act = {
        let mut state = state.lock().unwrap();
        state.requests.push((id, event["idempotencykey"].as_str().unwrap().to_owned()));
        let scripted = state.script.extract_if(.., |step| step.0 == id).next();
        state.always.or(scripted.map(|step| step.1)).unwrap_or(Act::Book)
    };
    let status = match act {
        Act::SignInPage => return Ok("<h1>Sign in</h1>".into_response()),
        Act::Fail(status) => return Ok(respond(status)),
        Act::BookAfterPrevious(status) if id % 10 != 1 && !is_booked(&pool, id - 1).await? => {
            return Ok(respond(status));
        }
        Act::Book | Act::BookAfterPrevious(_) | Act::Hang => 204,
        Act::RecordAndFail(status) | Act::BookAndFail(status) | Act::RespondFirst(status) => status,
    };
    let mut tx = pool.begin().await?;
    let apply = sqlx::query_scalar("SELECT ledger.outbox_apply($1)").bind(event["idempotencykey"].as_str());
    if !apply.fetch_one(&mut *tx).await? {
        tx.commit().await?;
        return Ok(respond(204));
    }
    if status == 204 || matches!(act, Act::BookAndFail(_)) {
        sqlx::query("INSERT INTO public.entry (id) VALUES ($1)").bind(id).execute(&mut *tx).await?;
    }
    if matches!(act, Act::RespondFirst(_) | Act::Hang) {
        state.lock().unwrap().open.push(tx);
    } else {
        tx.commit().await?;
    }
    if matches!(act, Act::Hang) {
        tokio::time::sleep(Duration::from_hours(1)).await;
    }
    Ok(respond(status))
}

async fn is_booked(pool: &PgPool, id: i64) -> sqlx::Result<bool> {
    sqlx::query_scalar("SELECT EXISTS (SELECT FROM public.entry WHERE id = $1)").bind(id).fetch_one(pool).await
}

/// 1409 is a marked deferral, and 1503 a 503 with `Retry-After`.
fn respond(status: u16) -> Response {
    let header = match status {
        422 => ("Outbox-Failure", "permanent"),
        1409 => ("Outbox-Failure", "deferred"),
        1503 => ("Retry-After", "0"),
        _ => ("Server", "test"),
    };
    (StatusCode::from_u16(status % 1000).unwrap(), [header]).into_response()
}
