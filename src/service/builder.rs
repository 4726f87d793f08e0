//! The description of a service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use sqlx::PgPool;

use super::config_changes::ConfigChanges;
use super::error::{Error, ErrorKind};
use super::event::Event;
use super::function_table::FunctionTable;
use super::functions::Functions;
use super::outbox::Outbox;
use super::schedule::ReconcileSchedule;
use crate::config::dispatcher::DispatcherConfig;
use crate::inbox::handler::report::ErrorHook;
use crate::inbox::handler::{HandlerError, Sharing};
use crate::model::setting::database_url;
use crate::model::warning::Warning;
use crate::registry::default_owner;
use crate::store::{Login, Store};
#[cfg(feature = "sqs")]
use crate::transport::aws::{AwsConfig, SdkConfig};

/// A service's functions and routes. [`run`](Self::run) starts its whole pipeline in this process.
///
/// Clones are cheap, so one can be the state of a web framework. The [front page](crate) has an example.
#[derive(Clone, Debug)]
#[must_use = "nothing happens until you call `run`"]
pub struct Service {
    pub(super) name: String,
    pub(super) former_names: Vec<String>,
    pub(super) pool: PgPool,
    pub(super) functions: Arc<FunctionTable>,
    pub(super) error_hook: Option<ErrorHook>,
    pub(super) outbox: Option<Outbox>,
    pub(super) inbox_schema: Option<String>,
    pub(super) inbox_timeout: Option<Duration>,
    pub(super) may_share_inbox: bool,
    pub(super) allows_another_schema: bool,
    /// Each aggregate type with its destination. `None` stands for all types.
    pub(super) routes: Vec<(Option<String>, String)>,
    pub(super) own_types: BTreeSet<String>,
    pub(super) disjoint_types: Vec<String>,
    pub(super) databases: BTreeMap<String, Database>,
    pub(super) queues: Vec<String>,
    #[cfg(feature = "sqs")]
    pub(super) aws: AwsConfig,
    pub(super) listen: Option<String>,
    #[cfg(feature = "monitoring")]
    pub(super) probes: super::probes::Probes,
    pub(super) changes: ConfigChanges,
    pub(super) sharing: Sharing,
    pub(super) schedules: Vec<ReconcileSchedule>,
    pub(super) ignored_warnings: Vec<Warning>,
    /// `outbox.toml`, in which the service's parts are selected.
    #[cfg(feature = "config-file")]
    pub(super) file: Option<Arc<crate::config::system::System>>,
}

/// Another service's database.
#[derive(Clone, Debug)]
pub(super) struct Database {
    pub(super) login: Login,
    /// Why its URL is invalid.
    pub(super) problem: Option<String>,
    /// Whether it follows one of the application's pools.
    pub(super) has_pool: bool,
}

impl Service {
    /// `name` is the service's name in `outbox.toml`. Metrics and logs get the label
    /// `outbox="NAME.SCHEMA"`. An inbox belongs to the first service that runs on it, so after a change of
    /// that name, call [`former_name`](Self::former_name).
    ///
    /// Your functions run on `pool`. The dispatchers open connections of their own with its connect
    /// options, so they never wait for that pool. They follow `set_connect_options` and renewed
    /// certificate files, but the pool's hooks do not apply to them. Behind PgBouncer, both kinds share
    /// its server connections, so [size its pool](super#run) for their sum.
    pub fn new(name: impl Into<String>, pool: PgPool) -> Self {
        Self {
            name: name.into(),
            former_names: Vec::new(),
            pool,
            functions: Arc::default(),
            error_hook: None,
            outbox: None,
            inbox_schema: None,
            inbox_timeout: None,
            may_share_inbox: false,
            allows_another_schema: false,
            routes: Vec::new(),
            own_types: BTreeSet::new(),
            disjoint_types: Vec::new(),
            databases: BTreeMap::new(),
            queues: Vec::new(),
            #[cfg(feature = "sqs")]
            aws: AwsConfig::DefaultChain,
            listen: None,
            #[cfg(feature = "monitoring")]
            probes: super::probes::Probes::default(),
            changes: ConfigChanges::default(),
            sharing: Sharing::Request,
            schedules: Vec::new(),
            ignored_warnings: Vec::new(),
            #[cfg(feature = "config-file")]
            file: None,
        }
    }

    /// Adds functions for events. Repeat it for functions with another state or error type.
    ///
    /// # Panics
    /// One of their event types has a function already.
    #[track_caller]
    pub fn functions<S, E>(mut self, functions: Functions<S, E>) -> Self {
        Arc::make_mut(&mut self.functions).merge(functions.into_table());
        self
    }

    /// Calls `hook` whenever an event fails, so that the application can log or report the error.
    /// The service itself logs no error's text, since that can hold personal data.
    ///
    /// ```
    /// # use ordered_outbox::service::Service;
    /// # fn build(service: Service) -> Service {
    /// service.on_error(|event, error| tracing::warn!(%error, kind = ?error.kind(), "{} has failed", event.name))
    /// # }
    /// ```
    ///
    /// That includes a deferral, a panic, a timeout, a failed commit, an unreadable payload and a
    /// missing function. The hook runs in the call's span, must not block, and cannot change what
    /// becomes of the event. A second call replaces the first hook.
    pub fn on_error(self, hook: impl Fn(&Event<()>, &HandlerError) + Send + Sync + 'static) -> Self {
        let hook = ErrorHook(Arc::new(move |event, error| hook(&Event::with_payload((), event), error)));
        Self { error_hook: Some(hook), ..self }
    }

    /// Counts events of this name as applied, unless their aggregate type has a function for them.
    pub fn ignore(mut self, event_type: impl Into<String>) -> Self {
        Arc::make_mut(&mut self.functions).ignored.insert(event_type.into());
        self
    }

    /// Sends all messages of the outbox to one destination. Prefer a [`route`](Self::route) for each
    /// aggregate type: a service must deploy those before it can add [`handle_own`](Self::handle_own).
    pub fn send_to(mut self, destination: impl Into<String>) -> Self {
        self.routes.push((None, destination.into()));
        self
    }

    /// Sends the messages of one aggregate type to a destination.
    ///
    /// | Destination | Needs |
    /// |---|---|
    /// | the URL of an SQS FIFO queue | the feature `sqs` |
    /// | the ARN of an SNS FIFO topic | the feature `sns` |
    /// | `inbox:SCHEMA`, an inbox in this database | |
    /// | `inbox:SCHEMA@NAME`, an inbox of another service | [`database`](Self::database) |
    /// | several inboxes, joined with `+` | |
    ///
    /// As in the program, quotes and whitespace around a destination are ignored. AWS's region and
    /// credentials come from its default chain, unless you call `aws_config`.
    pub fn route(mut self, aggregate_type: impl Into<String>, destination: impl Into<String>) -> Self {
        self.routes.push((Some(aggregate_type.into()), destination.into()));
        self
    }

    /// States that these aggregate types share no aggregate id, so that they may reach one inbox by different ways.
    ///
    /// There is no order between two queues or topics. So without this call, [`run`](Self::run) refuses such routes
    /// to the service's own inbox, or to a consumer that it [reconciles](Self::reconcile) with. It cannot see what
    /// other consumers read, unless the service uses `outbox.toml`.
    pub fn disjoint_aggregate_ids(mut self, aggregate_types: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.disjoint_types.extend(aggregate_types.into_iter().map(Into::into));
        self
    }

    /// Passes the outbox's messages of this aggregate type to the service's own functions, without a
    /// copy in an inbox. They take effect once and in order, and reach no other consumer.
    ///
    /// No running release may send that type elsewhere. So replace [`send_to`](Self::send_to) with routes
    /// in one deployment, and add this call in the next.
    pub fn handle_own(mut self, aggregate_type: impl Into<String>) -> Self {
        self.own_types.insert(aggregate_type.into());
        self
    }

    /// Sets the URL of the database that routes call `@NAME`. If it is invalid, the start logs a warning,
    /// and the messages of those routes wait.
    pub fn database(mut self, name: impl Into<String>, url: impl Into<String>) -> Self {
        let name = name.into();
        let url = database_url(&url.into()).to_owned();
        let problem = Login::check_setting(&format!("the URL in `database(\"{name}\", url)`"), &url).err();
        let login = Login::new(move || Ok(url.clone())).without_statement_logs();
        self.databases.insert(name, Database { login, problem, has_pool: false });
        self
    }

    /// Like [`database`](Self::database), but connects with the options of `pool`, and follows its
    /// `set_connect_options`. So the application can rotate the credentials. The service takes no
    /// connection from that pool, which can therefore be lazy.
    ///
    /// With `outbox.toml`, `name` is another service of the file. The pool then replaces its
    /// `NAME_DATABASE_URL`, for direct routes and for the reconciliation.
    pub fn database_pool(mut self, name: impl Into<String>, pool: PgPool) -> Self {
        self.databases.insert(name.into(), Database { login: Login::of_pool(pool), problem: None, has_pool: true });
        #[cfg(feature = "config-file")]
        self.pass_pools_to_file();
        self
    }

    /// Takes the credentials, the region, the endpoint and the HTTP client for SQS and SNS from the
    /// application's configuration, in place of the AWS default chain. The service keeps its own
    /// timeouts and retry policy. It needs the feature `sqs`.
    #[cfg(feature = "sqs")]
    pub fn aws_config(self, config: &SdkConfig) -> Self {
        Self { aws: AwsConfig::of_application(config), ..self }
    }

    /// Fills the inbox from this SQS queue, which no other service may read. Repeat it for more queues.
    /// It needs the feature `sqs`.
    #[cfg(feature = "sqs")]
    pub fn receive_from(mut self, queue_url: impl Into<String>) -> Self {
        self.queues.push(queue_url.into());
        self
    }

    /// Serves `/metrics`, `/healthz` and `/readyz` on an address such as `0.0.0.0:9464`, unless that is
    /// `off`. It needs the feature `monitoring`.
    ///
    /// This installs the global recorder of the crate `metrics`, so your own metrics appear there too.
    /// If the application has [a recorder of its own](super::configure_recorder), the service records
    /// into that one, and this address serves only the two probes.
    #[cfg(feature = "monitoring")]
    pub fn listen(self, address: impl Into<String>) -> Self {
        Self { listen: Some(address.into()), ..self }
    }

    /// Deletes messages that have been done for this long. By default, they are kept.
    pub fn retention(self, retention: Duration) -> Self {
        self.configure(move |config| config.retention = Some(retention))
    }

    /// States how many functions can always run at once. Set it if they call a provider inside their
    /// transaction, whose slowness would look like a full pool. [`Functions::on_remote`] does not need it. See
    /// [`DispatcherConfig::min_concurrency`].
    pub fn min_concurrency(self, calls: u32) -> Self {
        self.configure(move |config| config.min_concurrency = calls)
    }

    /// Sets the longest loss that an inbox of a direct route gets again without an operator (P13). The
    /// default is 15 minutes. With zero, the inbox waits for `outbox restore` after any loss. `None` turns
    /// healing off, as for a staging copy. A loss lasts until the inbox's former server last answered.
    pub fn heal_limit(self, limit: Option<Duration>) -> Self {
        self.configure(move |config| config.heal_limit = limit)
    }

    /// Compares the outbox with a consumer's inbox on a schedule, so that a message which is lost behind SQS or
    /// SNS raises the alert `OutboxReconcileDifference`. Repeat it for more consumers. A service that reads
    /// `outbox.toml` does that by default.
    ///
    /// ```
    /// # use ordered_outbox::service::{ReconcileSchedule, Service};
    /// # fn build(service: Service, billing_database_url: &str) -> Service {
    /// service.reconcile(ReconcileSchedule::new("billing", billing_database_url))
    /// # }
    /// ```
    ///
    /// One replica compares, and all export its result. If the consumer's database is unreachable, the service
    /// still starts and delivers, and `OutboxReconcileStale` fires.
    pub fn reconcile(mut self, schedule: ReconcileSchedule) -> Self {
        self.schedules.push(schedule);
        self
    }

    /// Turns off a warning of the start. Repeat it for another. With `outbox.toml`, [`Warning::Reconciliation`]
    /// also turns off the default schedule, as the file's `ignore-warning` does.
    pub fn ignore_warning(mut self, warning: Warning) -> Self {
        self.ignored_warnings.push(warning);
        self
    }

    /// By default, quick events share a claim and a request, and each call takes its own connection from
    /// the pool. With `true`, they also share a connection, so **the pool's hooks do not run between
    /// them**: see [`Handler::batching`](crate::handler::Handler::batching). With `false`, they share no
    /// request, so the start refuses that beside [`Functions::share_transactions`].
    pub fn batching(self, is_batching: bool) -> Self {
        Self { sharing: Sharing::of_batching(is_batching), ..self }
    }

    /// Sets the timeout of a function whose event comes through the inbox, up to 30 minutes. The
    /// default is 10 s.
    ///
    /// The inbox's lease grows to twice that time if it is shorter, so after a crash, the events in
    /// flight wait that long. The default grace period of a shutdown grows to the timeout.
    ///
    /// The functions of [`handle_own`](Self::handle_own) keep the outbox's `publish_timeout`, which
    /// is at most 75 s beside a route to SQS or SNS (P9).
    pub fn inbox_timeout(self, timeout: Duration) -> Self {
        Self { inbox_timeout: Some(timeout), ..self }
    }

    /// Changes the settings of both dispatchers. `publish_timeout` is also the timeout of a function,
    /// unless [`inbox_timeout`](Self::inbox_timeout) sets that.
    ///
    /// `change` runs when the service starts, on the settings of `outbox.toml` or else on the defaults.
    pub fn configure(mut self, change: impl Fn(&mut DispatcherConfig) + Send + Sync + 'static) -> Self {
        self.changes.push(change);
        self
    }

    /// Gives the service this outbox. A service with a route has [`Outbox::new`] by default.
    pub fn outbox(self, outbox: Outbox) -> Self {
        Self { outbox: Some(outbox), ..self }
    }

    /// Gives the service an inbox in this schema. By default it has one in `inbox`, if it has a queue, or
    /// a function for an aggregate type that is not [its own](Self::handle_own).
    pub fn inbox_schema(self, schema: impl Into<String>) -> Self {
        Self { inbox_schema: Some(schema.into()), ..self }
    }

    /// Lets the service start on an inbox that belongs to another, such as `billing-eu` beside `billing-us` with the
    /// same functions. Each event then reaches any one of them. Call it in both, since either can be the first.
    pub fn share_inbox(self) -> Self {
        Self { may_share_inbox: true, ..self }
    }

    /// Lets a renamed service start on the inbox that it had under this name. Both names are valid from then on, so
    /// you can roll back, until `outbox migrate --remove-service` removes one.
    pub fn former_name(mut self, name: impl Into<String>) -> Self {
        self.former_names.push(name.into());
        self
    }

    /// Allows a new outbox or inbox although the database has one of this service in another schema, as with a schema
    /// for each tenant. Without this call, that is refused, since a changed name would leave waiting messages behind.
    /// In `outbox.toml`, the key is `another`.
    pub fn another_schema(self) -> Self {
        Self { allows_another_schema: true, ..self }
    }

    /// Its settings if it has no file.
    pub(super) fn config(&self) -> DispatcherConfig {
        self.changes.applied_to(DispatcherConfig { owner: default_owner(), ..DispatcherConfig::default() })
    }

    /// The outbox that it dispatches.
    pub(super) fn own_outbox(&self) -> Outbox {
        self.outbox.clone().unwrap_or_default()
    }

    /// Whether it describes an outbox. Its functions can enqueue into the default one without that.
    pub(super) fn has_outbox(&self) -> bool {
        self.outbox.is_some() || self.has_routes()
    }

    pub(super) fn has_routes(&self) -> bool {
        !self.routes.is_empty() || !self.own_types.is_empty()
    }

    /// The schema of its inbox, if it has one.
    pub(super) fn inbox(&self) -> Option<&str> {
        let handles_others = self.functions.aggregate_types().any(|name| !self.own_types.contains(name));
        self.inbox_schema.as_deref().or((handles_others || !self.queues.is_empty()).then_some("inbox"))
    }

    pub(super) fn login(&self, schema: &str) -> Login {
        Login::of_pool(self.pool.clone()).in_schema(schema)
    }

    pub(super) async fn open(&self, schema: &str, connections: u32) -> Result<Store, Error> {
        Store::log_in_by(self.login(schema), connections).await.map_err(|error| ErrorKind::Database.because(error))
    }
}

/// Whether this is a database of `outbox dev`.
pub(super) async fn is_dev(store: &Store) -> Result<bool, sqlx::Error> {
    sqlx::query_file_scalar!("src/service/sql/is_dev.sql").fetch_one(store.executor()).await
}
