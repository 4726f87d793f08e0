//! A payment provider that keeps idempotency keys, and the service's function that calls it.
//!
//! Its books must end up equal to the producers' charges, whatever was repeated or late.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::post;
use ordered_outbox::service::{Event, EventType, Functions, HandlerError};
use sqlx::PgTransaction;
use tokio::time::sleep;

use crate::checks;
use crate::entries::{Entry, WRITE};
use crate::replica::variable;
use crate::service::{book, has_message, is_done};
use crate::system::System;
use crate::tap::{self, Caught, Point, Remote, Tap};

const CHARGED: EventType<Entry> = EventType::new("account", "Charged");

/// One entry in so many is a charge.
const CHARGE_EVERY: i32 = 5;

/// The producers' statement, if some of their entries are charges.
pub(crate) fn write_with_charges() -> String {
    WRITE.replace("'Booked'", &format!("CASE WHEN cents % {CHARGE_EVERY} = 0 THEN 'Charged' ELSE 'Booked' END"))
}

#[derive(Default)]
pub(crate) struct Provider {
    is_down: AtomicBool,
    keys: Mutex<HashSet<String>>,
    /// In the order in which they took effect.
    charges: Mutex<Vec<Entry>>,
}

impl Provider {
    /// Returns its URL.
    pub(crate) async fn listen(self: Arc<Self>, tap: Arc<Tap>) -> String {
        let charge = async move |body: String| {
            let (key, replica, entry) = serde_json::from_str(&body).unwrap();
            if self.is_down.load(SeqCst) {
                tap.pass(Point::ChargeRefused, replica, &[entry]).await;
                return StatusCode::SERVICE_UNAVAILABLE;
            }

            if self.keys.lock().unwrap().insert(key) {
                self.charges.lock().unwrap().push(entry);
            }
            tap.pass(Point::Charged, replica, &[entry]).await;
            StatusCode::OK
        };
        tap::serve(Router::new().route("/", post(charge))).await
    }

    /// Compares its books with the producers' charges, and prints how many there are.
    pub(crate) fn violations(&self, produced: &[Entry], tap: &Tap) -> Vec<String> {
        let expected: Vec<_> = produced.iter().filter(|entry| entry.cents % CHARGE_EVERY == 0).copied().collect();
        let findings = checks::compare(&expected, &self.charges.lock().unwrap());

        let calls: usize = tap.counts(Point::Charged).iter().sum();
        println!("{} charges in {calls} calls: {findings}", expected.len());
        findings.violations().iter().map(|violation| format!("at the provider, {violation}")).collect()
    }
}

/// The state of a replica's functions for charges.
pub(crate) struct Payments {
    tap: Remote,
    client: reqwest::Client,
}

impl Payments {
    pub(crate) fn functions(tap: Remote) -> Functions<Self, HandlerError> {
        Functions::new(Self { tap, client: tap::client() }).on_remote(CHARGED, Self::charge, Self::record)
    }

    async fn charge(&self, event: &Event<Entry>) -> Result<(), HandlerError> {
        let key = format!("{}-{}", event.aggregate_id, event.payload.sequence);
        let replica: usize = variable("LEDGER_REPLICA").parse()?;
        let body = serde_json::to_string(&(key, replica, event.payload))?;

        let response = self.client.post(variable("LEDGER_PROVIDER")).body(body).send().await;
        let deferral = |error| HandlerError::deferred(error, Duration::from_secs(1));
        response.and_then(reqwest::Response::error_for_status).map(drop).map_err(deferral)
    }

    async fn record(&self, event: Event<Entry>, (): (), tx: &mut PgTransaction<'_>) -> Result<(), HandlerError> {
        book(&self.tap, event.payload, tx).await
    }
}

/// Each hits a call, while no transaction is open.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Call {
    ProviderDown,
    ProviderSlow,
    ReplicaKilled,
    ReplicaFrozen,
}

impl Call {
    /// Returns `Some` if the effect was seen. Either way, everything is running again.
    pub(crate) async fn inject(self, system: &System, outage: Duration) -> Option<()> {
        let entry = match self {
            Self::ProviderDown => refuse_calls(system, outage).await?,
            Self::ProviderSlow => {
                // The timeout cancels the call, which the provider has carried out.
                let caught = system.tap.catch(Point::Charged).await?;
                system.tap.reaches(caught.mark, caught.entry, Point::Charged).await?;
                caught.entry
            }
            Self::ReplicaKilled => {
                let caught = system.tap.catch(Point::Charged).await?;
                system.receivers[caught.receiver?].restart();
                system.tap.reaches(caught.mark, caught.entry, Point::Charged).await?;
                caught.entry
            }
            Self::ReplicaFrozen => freeze_until_recorded(system, system.tap.catch(Point::Charged).await?).await?,
        };
        is_done(system, entry).await
    }
}

/// Returns the first entry that was refused.
async fn refuse_calls(system: &System, outage: Duration) -> Option<Entry> {
    system.provider.is_down.store(true, SeqCst);
    let refused = system.tap.catch(Point::ChargeRefused).await.map(|caught| caught.entry);
    sleep(outage).await;
    system.provider.is_down.store(false, SeqCst);
    refused
}

/// Another replica takes over and records the charge. Then this one wakes with its own result.
async fn freeze_until_recorded(system: &System, caught: Caught) -> Option<Entry> {
    let (entry, replica) = (caught.entry, &system.receivers[caught.receiver?]);
    replica.signal("-STOP");
    drop(caught);

    let taken_over = has_message(system, entry, "lease_expired_at IS NOT NULL AND status = 'done'").await;
    replica.signal("-CONT");
    taken_over.map(|()| entry)
}
