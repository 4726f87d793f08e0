//! Runs a service's dispatchers, receivers and HTTP endpoint together.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::builder::{Service, is_dev};
use super::error::{Error, ErrorKind};
use super::key_lifetimes;
use crate::config::dispatcher::MAX_LONG_LEASE;
use crate::display::sentence::safe;
use crate::inbox;
use crate::inbox::handler::remote::RemoteFunction;
use crate::inbox::handler::{Handler, Sharing};
use crate::inbox::subscription;
use crate::publisher::Publisher as _;
use crate::repair::reconcile::pair::Verdict;
use crate::runtime::checks::StartupCause;
use crate::runtime::part::Part;
use crate::runtime::reconciler::Reconciler;
use crate::runtime::setup::Setup;
use crate::runtime::start::{self, StartupFailed, Waiting};
use crate::store::{Store, StoreError};
use crate::telemetry::scope;
use crate::transport::client::AnyClient;

/// What a service runs once its checks have passed.
struct Prepared {
    /// The outbox and the inbox, as far as this process runs them, each with its `SERVICE.SCHEMA`.
    parts: Vec<(String, Part)>,
    reconcilers: Vec<Reconciler>,
}

impl Service {
    /// Dispatches the outbox, fills the inbox and calls the functions, until `shutdown` completes.
    /// Then it finishes the calls and requests in flight. Any number of replicas can run.
    ///
    /// Once it has started, it survives outages of the database and of any destination. It logs them
    /// with `tracing`, so install a subscriber.
    ///
    /// On a database of `outbox dev`, it only calls the functions, since that command moves the messages.
    ///
    /// # Errors
    /// A check at startup has failed, or the shutdown exceeded its grace period. Let the process end
    /// then, and do not discard the result in a spawned task: nothing is delivered any more.
    pub async fn run(self, shutdown: impl Future) -> Result<(), Error> {
        let stop = CancellationToken::new();
        // With its type erased, a caller's `tokio::spawn` stays within the compiler's recursion limit.
        let mut running = self.run_until(&stop).boxed();
        let shutdown = pin!(shutdown.map(drop));
        let result = tokio::select! {
            result = &mut running => result,
            () = shutdown => {
                stop.cancel();
                running.await
            }
        };

        if let Err(error) = &result {
            tracing::error!(%error, "the service's pipeline has ended");
            #[cfg(feature = "monitoring")]
            self.probes.fail();
        }
        result
    }

    async fn run_until(&self, stop: &CancellationToken) -> Result<(), Error> {
        self.check_description().map_err(misconfigured)?;

        #[cfg(feature = "monitoring")]
        let monitoring = self.start_monitoring().await.map_err(misconfigured)?;

        let Some(prepared) = stop.run_until_cancelled(Box::pin(self.prepare())).await else { return Ok(()) };
        let Prepared { parts, reconcilers } = prepared?;
        #[cfg(feature = "monitoring")]
        monitoring.watch(&parts);

        let dispatching: Vec<_> = parts.into_iter().map(|(name, part)| run_part(name, part, stop)).collect();
        let reconciling: Vec<_> = reconcilers.iter().map(|reconciler| reconciler.run(stop, &warn_of_doubts)).collect();
        let recording = async {
            #[cfg(feature = "monitoring")]
            stop.run_until_cancelled(super::monitoring::supply_own_recorder()).await;
        };
        let (results, _, ()) = tokio::join!(join_all(dispatching), join_all(reconciling), recording);

        // Under `outbox dev`, a service without functions has no part.
        stop.cancelled().await;
        results.into_iter().collect()
    }

    /// Finds the mistakes that need no database.
    fn check_description(&self) -> Result<(), String> {
        self.check_inbox_timeout()?;
        if self.sharing == Sharing::Nothing && !self.functions.shared_sets().is_empty() {
            return Err(
                "`batching(false)` gives each event a request of its own, so `share_transactions` would have no \
                        effect: remove one of the two"
                    .to_owned(),
            );
        }
        key_lifetimes::check_versions(&Vec::from_iter(self.functions.remote_functions()))?;

        #[cfg(feature = "config-file")]
        if let Some(section) = self.section() {
            return section.check(self);
        }

        if let Some(routing) = self.routing()? {
            self.check_overtaking(routing.routes())?;
        }
        if !self.has_routes() && self.inbox().is_none() {
            return Err("the service has nothing to run: add a function or a route".to_owned());
        }
        Ok(())
    }

    fn check_inbox_timeout(&self) -> Result<(), String> {
        let Some(timeout) = self.inbox_timeout else { return Ok(()) };
        if self.inbox().is_none() {
            return Err("`inbox_timeout` has no effect, since the service has no inbox: for the functions of \
                        `handle_own`, set the outbox's `publish_timeout` and `lease`"
                .to_owned());
        }
        if timeout.is_zero() || timeout > MAX_LONG_LEASE / 2 {
            return Err("`inbox_timeout` is out of range: choose more than zero, and at most 30 minutes".to_owned());
        }
        Ok(())
    }

    async fn prepare(&self) -> Result<Prepared, Error> {
        let store = self.open(&self.own_outbox().schema, 1).await?;
        let (is_dev, has_dispatcher) = (is_dev(&store).await, inbox::has_dispatcher(&store).await);
        store.close().await;
        let is_dev = is_dev.map_err(unavailable)?;
        if is_dev {
            info!("the service uses no queue or route, since `outbox dev` moves this database's messages");
        }

        let outbox = self.outbox_setup(is_dev).map_err(misconfigured)?;
        let reconcilers = if is_dev { Vec::new() } else { self.reconcilers().map_err(misconfigured)? };

        let mut parts = Vec::new();
        if outbox.routing().is_some() || !self.own_types.is_empty() || !outbox.invalid_options.is_empty() {
            parts.push(self.part(outbox).await?);
        } else if !is_dev && matches!(has_dispatcher, Ok(false)) {
            warn!("nothing dispatches the service's outbox: give the service a route, or start the program");
            // Its metrics let the messages raise an alert. A login that only enqueues cannot report them.
            let mut reporting = outbox;
            reporting.config.retention = None;
            parts.extend(self.part(reporting).await.ok());
        }

        if let Some(schema) = self.inbox() {
            let mut inbox = self.inbox_setup(schema, is_dev).map_err(misconfigured)?;
            if let Some(timeout) = self.inbox_timeout {
                inbox.config.publish_timeout = timeout;
                inbox.config.fit_to_timeout();
            }
            parts.push(self.part(inbox).await?);
        }
        #[cfg(feature = "config-file")]
        if let Some(section) = self.section().filter(|_| !is_dev) {
            Box::pin(section.warn_of_findings(self)).await;
        }
        Ok(Prepared { parts, reconcilers })
    }

    /// Calls the functions for the messages of this store, apart from their remote calls.
    pub(crate) async fn handler(&self, store: &Store, timeout: Duration) -> Result<Handler<()>, StoreError> {
        let function = Arc::clone(&self.functions).combined();
        let handler = Handler::of_transactions(self.pool.clone(), store, timeout, function).await?;

        let handler = handler.sharing(self.sharing).sharing_transactions(self.functions.shared_sets());
        Ok(handler.reporting_to(self.error_hook.clone()))
    }

    async fn part(&self, setup: Setup) -> Result<(String, Part), Error> {
        #[cfg(feature = "sqs")]
        let setup = setup.with_aws(&self.aws);
        let opened = Box::pin(start::once(&setup)).await.map_err(not_started)?;
        let Some(own) = setup.host.service() else { unreachable!("a service describes only its own parts") };

        if own.is_inbox {
            self.take_inbox(&opened.store, &own.schema).await?;

            let (handled, ignored) = (self.functions.types(&self.own_types), &self.functions.ignored);
            subscription::declare_handled_types(&opened.store, &handled, ignored).await.map_err(unavailable)?;
        }

        let mut handler = None;
        if own.is_inbox || !own.own_types.is_empty() {
            let all = self.handler(&opened.store, setup.config.publish_timeout).await.map_err(unavailable)?;
            let aggregate_types = (!own.is_inbox).then(|| own.own_types.clone());

            let is_own =
                |it: &RemoteFunction| own.is_inbox || own.own_types.iter().any(|name| name == it.aggregate_type);
            let remote_functions = self.functions.remote_functions().filter(is_own).collect();
            let first_step = Arc::clone(&self.functions).first_step();

            let own_types = all.for_types(aggregate_types).with_functions_for(self.functions.types(&BTreeSet::new()));
            handler = Some(own_types.calling_remotely(remote_functions, &first_step).await.map_err(unavailable)?);
        }

        let name = own.name();
        let mut setup = setup;
        if let Some(handler) = &handler {
            setup.config.fit_grace_to(handler.longest_remote_function());
        }

        let handler = handler.map(|handler| Box::new(handler) as Box<dyn AnyClient>);
        Ok((name, Box::pin(Part::new(setup, opened, handler)).await.map_err(not_started)?))
    }
}

/// A part that ends cancels `stop`, and so ends the whole service.
async fn run_part(name: String, part: Part, stop: &CancellationToken) -> Result<(), Error> {
    let running = async {
        let connections = part.connections.clone();
        let queues: Vec<_> = connections.clients.destinations().iter().map(ToString::to_string).collect();
        info!(version = env!("CARGO_PKG_VERSION"), queues = queues.join(","), "the service is dispatching");

        let ended = part.run(stop, Some(Waiting::of_service())).await;
        connections.close().await;
        ended.map(drop).map_err(|error| ErrorKind::Shutdown.because(error))
    };
    scope::within(&name, None, running).await
}

fn warn_of_doubts(verdict: &Verdict) {
    for warning in &verdict.totals.warnings {
        warn!(warning = safe(warning), "the reconciliation may be misleading");
    }
}

fn not_started(failure: StartupFailed) -> Error {
    let kind = match failure.cause {
        StartupCause::Database => ErrorKind::Database,
        StartupCause::OutdatedSchema => ErrorKind::OutdatedSchema,
        StartupCause::Usage | StartupCause::Other => ErrorKind::Configuration,
    };
    kind.because(failure)
}

fn misconfigured(error: impl Display) -> Error {
    ErrorKind::Configuration.because(error)
}

fn unavailable(error: impl Display) -> Error {
    ErrorKind::Database.because(error)
}
