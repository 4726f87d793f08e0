//! The outbox and the inbox of `outbox dev`, and their dispatchers.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{bail, ensure};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::report::Report;
use crate::cli::commands::migrate::check_place;
use crate::console::connection::Target;
use crate::dispatcher::{Dispatcher, DispatcherError};
use crate::inspect::gates::{GateFilter, GateOrder};
use crate::inspect::stats::Left;
use crate::inspect::surroundings::Surroundings;
use crate::message::Message;
use crate::model::backoff::Backoff;
use crate::model::config::{DispatcherConfig, MIN_LEASE};
use crate::model::outcome::{Patience, Verdict};
use crate::model::target::HoldKind;
use crate::publisher::Publisher;
use crate::store::{Login, Store, StoreError};
use crate::transport::inbox::Logins;
use crate::transport::routing::Routing;
use crate::transport::{INBOX_PREFIX, Transports};
use crate::{inbox, inspect, registry, schema};

/// The name of both dispatchers.
const OWNER: &str = "outbox dev";
const CONNECTIONS: u32 = 4;
const QUICK: Backoff = Backoff { base: Duration::from_millis(200), cap: Duration::from_secs(3) };
const WATCH_EVERY: Duration = Duration::from_secs(1);
/// How long the sessions of a process that has just exited may take to end.
const SESSIONS_END: Duration = Duration::from_secs(3);
const MAX_GATES: u32 = 20;

const REFUSAL: &str = "`outbox dev` would take their messages: stop them, or use a database of its own";

/// Identifies the outbox and the inbox, until one is dropped.
type Installations = [Option<i64>; 2];

pub(super) struct Pipeline {
    outbox: Store,
    outbox_login: Login,
    pub(super) outbox_place: Surroundings,
    pub(super) inbox: Store,
    inbox_login: Login,
    inbox_schema: String,
    publish_timeout: Duration,
    concurrency: u32,
    installed: Installations,
    report: Report,
}

impl Pipeline {
    /// Migrates both schemas, unless other dispatchers use the database.
    pub(super) async fn install(
        outbox_login: Login,
        inbox_schema: &str,
        publish_timeout: Duration,
        concurrency: u32,
        report: Report,
    ) -> anyhow::Result<Self> {
        let began = Instant::now();
        let inbox_login = outbox_login.clone().in_schema(inbox_schema);
        let outbox = Store::log_in_by(outbox_login.clone(), CONNECTIONS).await?;
        let inbox = Store::log_in_by(inbox_login.clone(), CONNECTIONS).await?;
        let place = check_place(&outbox, false).await?;
        check_place(&inbox, true).await?;
        while registry::other_sessions(&outbox, began).await? > 0 {
            ensure!(
                began.elapsed() < SESSIONS_END,
                "other `outbox` processes are connected to database {}, and {REFUSAL}",
                place.database
            );
            sleep(SESSIONS_END / 20).await;
        }
        ensure!(
            place.schema.as_deref() != Some(inbox_schema) && !inbox::is_inbox(&outbox).await?,
            "{} cannot be both outbox and inbox: name the outbox with --schema (or OUTBOX_SCHEMA), and the inbox \
             with --inbox",
            place.place()
        );
        for store in [&outbox, &inbox] {
            if schema::check_schema(store).await.is_ok() {
                ensure_alone(&registry::route_leases(store).await?)?;
            }
        }
        let pipeline = Self {
            installed: migrate(&outbox, &inbox, &report).await?,
            outbox_place: inspect::surroundings(&outbox).await?,
            inbox_schema: inbox_schema.to_owned(),
            outbox,
            outbox_login,
            inbox,
            inbox_login,
            publish_timeout,
            concurrency,
            report,
        };
        let mut others = registry::known(&pipeline.outbox, HoldKind::Queue, "").await?;
        others.retain(|name| *name != pipeline.route());
        if !others.is_empty() {
            let others = others.join(", ");
            pipeline.report.warning(&format!("this outbox has sent to {others}, which will not get these messages"));
        }
        Ok(pipeline)
    }

    /// Installs both schemas again after a reset. That fails while the database or a schema is missing.
    pub(super) async fn reinstall(&mut self) {
        let mut last_error = None;
        loop {
            // The tool that has dropped them usually runs its own migrations next.
            sleep(WATCH_EVERY).await;
            match migrate(&self.outbox, &self.inbox, &self.report).await.map_err(|error| error.to_string()) {
                Ok(installed) => {
                    self.installed = installed;
                    return self.report.warning("the database was reset; the outbox and the inbox are ready again");
                }
                Err(error) if last_error.as_ref() == Some(&error) => {}
                Err(error) => self.report.warning(last_error.insert(error)),
            }
        }
    }

    /// Whether the outbox or the inbox was dropped, as by `prisma migrate reset`.
    pub(super) async fn is_reset(&self) -> bool {
        installations(&self.outbox, &self.inbox).await.is_ok_and(|now| now != self.installed)
    }

    /// Without a handler, printing would use up what a handler has failed to apply.
    pub(super) async fn ensure_nothing_waits(&self) -> anyhow::Result<()> {
        let Left { dead, tried } = inspect::left(&self.inbox).await?;
        ensure!(
            dead + tried == 0,
            "messages are waiting for a handler, and printing would count them as applied: add --webhook URL, or \
             resolve those that `outbox blocked --schema={}` lists",
            self.inbox_schema
        );
        Ok(())
    }

    fn route(&self) -> String {
        format!("{INBOX_PREFIX}{}", self.inbox_schema)
    }

    fn transports(&self) -> Result<Transports, String> {
        let inboxes = Some(Logins::only(&self.route(), self.inbox_login.clone(), CONNECTIONS));
        Ok(Transports { inboxes, ..Transports::new(Routing::for_resend(&self.route())?) })
    }

    /// What the console shows.
    pub(super) fn targets(&self) -> Vec<Target> {
        vec![
            Target { name: "outbox".to_owned(), login: self.outbox_login.clone(), feed: None },
            Target { name: "inbox".to_owned(), login: self.inbox_login.clone(), feed: self.transports().ok() },
        ]
    }

    /// Dispatches until `stop` or a reset, or until another dispatcher appears.
    pub(super) async fn run(
        &self,
        handler: impl Publisher,
        shows_payload: bool,
        stop: &CancellationToken,
    ) -> anyhow::Result<()> {
        let source = schema::source(&self.outbox).await?;
        let publisher = async { self.transports()?.open(&source, &self.outbox).await };
        let publisher = publisher.await.map_err(anyhow::Error::msg)?;
        let report = self.report.clone();
        let sender = Dispatcher::new(self.outbox.clone(), publisher.clone(), self.config(Duration::from_secs(10)))?;
        let sender = sender.observe(move |message: &Message, verdict: &Verdict| {
            if !matches!(verdict, Verdict::Done { .. }) {
                report.verdict(message, verdict, false);
            }
        });
        let deliverer = Dispatcher::new(self.inbox.clone(), handler, self.config(self.publish_timeout))?;
        let report = self.report.clone();
        let deliverer = deliverer.observe(move |message, verdict| report.verdict(message, verdict, shows_payload));
        let ending = stop.child_token();
        let watching = async {
            let result = ending.run_until_cancelled(self.watch()).await;
            ending.cancel();
            result.unwrap_or(Ok(()))
        };
        let ended = |result| {
            ending.cancel();
            match result {
                // A handler that hangs is no failure here: its message is retried at the next start.
                Ok(_) | Err(DispatcherError::GraceExceeded { .. }) => Ok(()),
                Err(error) => Err(anyhow::Error::new(error)),
            }
        };
        let (watched, sent, applied) =
            tokio::join!(watching, async { ended(Box::pin(sender.run(ending.clone())).await) }, async {
                ended(Box::pin(deliverer.run(ending.clone())).await)
            });
        publisher.disconnect().await;
        watched.and(sent).and(applied)
    }

    /// Reports gates, since a message behind one gets no line. Ends after a reset, and fails if another
    /// dispatcher starts.
    async fn watch(&self) -> anyhow::Result<()> {
        let outbox_schema = self.outbox_place.schema.as_deref().unwrap_or_default();
        let (mut reported, mut last_error) = (BTreeMap::new(), None);
        loop {
            sleep(WATCH_EVERY).await;
            if self.is_reset().await {
                return Ok(());
            }
            let read = async {
                let (mut leases, mut gates) = (Vec::new(), BTreeMap::new());
                for (schema, store) in [(outbox_schema, &self.outbox), (&self.inbox_schema, &self.inbox)] {
                    leases.extend(registry::route_leases(store).await?);
                    for gate in
                        inspect::gates::gates(store, &GateFilter::default(), GateOrder::NEWEST, MAX_GATES).await?
                    {
                        if reported.get(&(schema, gate.id)) != Some(&gate.waiting) {
                            self.report.gate(schema, &gate);
                        }
                        gates.insert((schema, gate.id), gate.waiting);
                    }
                }
                Ok::<_, StoreError>((leases, gates))
            };
            match read.await {
                Ok((leases, gates)) => {
                    ensure_alone(&leases)?;
                    (reported, last_error) = (gates, None);
                }
                Err(error) if last_error.as_ref() == Some(&error.to_string()) => {}
                Err(error) => self.report.warning(last_error.insert(error.to_string())),
            }
        }
    }

    fn config(&self, publish_timeout: Duration) -> DispatcherConfig {
        DispatcherConfig {
            owner: OWNER.to_owned(),
            publish_timeout,
            lease: (publish_timeout * 2).max(MIN_LEASE),
            concurrency: self.concurrency,
            patience: Patience { backoff: QUICK, ..Patience::default() },
            breaker: QUICK,
            sample_interval: Duration::from_secs(2),
            shutdown_grace: Duration::from_secs(2),
            ..DispatcherConfig::default()
        }
    }

    pub(super) async fn close(&self) {
        tokio::join!(self.outbox.close(), self.inbox.close());
    }
}

fn ensure_alone(leases: &[registry::lease::RouteLease]) -> anyhow::Result<()> {
    match leases.iter().find(|lease| lease.dispatcher != OWNER) {
        Some(other) => bail!("other dispatchers run on this database, such as {}, and {REFUSAL}", other.dispatcher),
        None => Ok(()),
    }
}

async fn migrate(outbox: &Store, inbox: &Store, report: &Report) -> anyhow::Result<Installations> {
    schema::migrate_inbox(inbox).await?;
    schema::migrate(outbox).await?;
    for store in [outbox, inbox] {
        for finding in schema::repair(store).await?.remaining {
            report.warning(&finding);
        }
        // Those of a killed predecessor, which may have had other routes.
        for lease in registry::route_leases(store).await?.iter().filter(|lease| lease.dispatcher == OWNER) {
            registry::release_route_lease(store, &lease.key).await?;
        }
    }
    schema::require_apply(inbox, true).await?;
    Ok(installations(outbox, inbox).await?)
}

async fn installations(outbox: &Store, inbox: &Store) -> Result<Installations, StoreError> {
    Ok([schema::installation(outbox).await?, schema::installation(inbox).await?])
}
