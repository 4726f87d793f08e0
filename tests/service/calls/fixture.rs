//! A provider whose responses the test sets, and a second step that the test can break.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ordered_outbox::service::{Event, EventType, Functions, HandlerError, Service};
use sqlx::PgTransaction;
use test_support::WithFunction as _;
use test_support::eventually;

use crate::fixture::{App, STEP, book, without_timeouts};

pub(super) const CHARGE: EventType<String> = EventType::new("order", "Charge");

/// Long enough that only the test ends it.
pub(super) const LONG: Duration = Duration::from_hours(1);

#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Response {
    #[default]
    Approved,
    /// It defers the event, and may have been executed.
    Unconfirmed,
    /// It defers the event, and was not executed.
    Refused,
    /// The provider has rejected the request for good.
    Declined,
    Throttled(Duration),
    Hanging,
}

#[derive(Default)]
pub(super) struct Bank {
    response: Mutex<Response>,
    /// The payload of each call, with the number of its try.
    calls: Mutex<Vec<String>>,
    /// The second step fails permanently.
    is_ledger_broken: AtomicBool,
}

impl Bank {
    pub(super) fn responding(response: Response) -> Arc<Self> {
        Arc::new(Self { response: Mutex::new(response), ..Self::default() })
    }

    pub(super) fn with_broken_ledger() -> Arc<Self> {
        Arc::new(Self { is_ledger_broken: AtomicBool::new(true), ..Self::default() })
    }

    pub(super) fn respond(&self, response: Response) {
        *self.response.lock().unwrap() = response;
    }

    pub(super) fn mend_ledger(&self) {
        self.is_ledger_broken.store(false, SeqCst);
    }

    pub(super) fn calls(&self) -> Vec<String> {
        self.calls.lock().unwrap().clone()
    }

    pub(super) async fn has_calls(&self, calls: usize) {
        eventually(&format!("the bank has {calls} calls"), || async { self.calls().len() >= calls }).await;
    }

    pub(super) async fn call(&self, event: &Event<String>) -> Result<String, HandlerError> {
        let number = {
            let mut calls = self.calls.lock().unwrap();
            calls.push(format!("{} in try {}", event.payload, event.tries()));
            calls.len()
        };

        let response = *self.response.lock().unwrap();
        match response {
            Response::Approved => Ok(format!("txn-{number}")),
            Response::Unconfirmed => Err(HandlerError::deferred("500", LONG)),
            Response::Refused => Err(HandlerError::deferred("401", LONG).not_executed()),
            Response::Declined => Err(HandlerError::permanent("402")),
            Response::Throttled(retry_after) => Err(HandlerError::throttled("429", retry_after)),
            Response::Hanging => std::future::pending().await,
        }
    }

    pub(super) async fn record(
        &self,
        event: Event<String>,
        id: String,
        tx: &mut PgTransaction<'_>,
    ) -> Result<(), HandlerError> {
        if self.is_ledger_broken.load(SeqCst) {
            return Err(HandlerError::permanent("the ledger is broken"));
        }
        let entry = format!("{} as {id}", event.payload);
        sqlx::query("INSERT INTO entries (value) VALUES ($1)").bind(entry).execute(&mut **tx).await?;
        Ok(())
    }

    pub(super) fn functions(self: &Arc<Self>) -> Functions<Self, HandlerError> {
        Functions::new(Arc::clone(self)).on_remote(CHARGE, Self::call, Self::record)
    }
}

/// A service that handles the messages of its own outbox.
pub(super) fn shop(app: &App, functions: Functions<Bank, HandlerError>) -> Service {
    let service = Service::new("shop", app.pool.clone()).handle_own("order");
    service.on(STEP, book).functions(functions).configure(without_timeouts)
}

pub(super) async fn has_entries(app: &App, expected: &[&str]) {
    eventually(&format!("the entries are {expected:?}"), || async { app.entries().await == expected }).await;
}

/// Waits until so many tries of the messages in this schema have ended without success.
pub(super) async fn has_failed(app: &App, schema: &str, tries: usize) {
    let failures = format!("SELECT error FROM {schema}.outbox_failure");
    eventually(&format!("{tries} tries have failed"), || async { app.texts(&failures).await.len() >= tries }).await;
}

/// Moves every trace of the earlier tries into the past, and ends each deferral.
pub(super) async fn let_pass(app: &App, schema: &str, time: &str) {
    app.sql(&format!(
        "UPDATE {schema}.outbox_call SET called_at = called_at - interval '{time}', noted_at = noted_at - interval '{time}';
         UPDATE {schema}.outbox_failure SET failed_at = failed_at - interval '{time}';
         UPDATE {schema}.outbox
         SET first_tried_at = first_tried_at - interval '{time}', available_at = least(available_at, now())"
    ))
    .await;
}
