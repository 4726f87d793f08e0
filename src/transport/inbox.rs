//! One or several inboxes as a destination.
//!
//! It gets what a queue would have delivered, after the same validation. So the inbox
//! recognizes a message by either path, and a later change to a queue changes nothing for a handler.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::join_all;
use sqlx::error::DatabaseError;
use tokio::sync::{Notify, OnceCell};

use self::storing::{INSUFFICIENT_PRIVILEGE, Storing, UNDEFINED_FUNCTION};
use super::client::Client;
use super::{Batch, INBOX_PREFIX, Kind};
use crate::inbox::has_dispatcher;
use crate::message::Message;
use crate::message::validation::{MAX_BYTES, preflight};
use crate::model::check::{Check, State};
use crate::model::outcome::{Outcome, Trouble};
use crate::model::server::ServerFence;
use crate::model::shell::shell_word;
use crate::publisher::entry::{Entry, entry};
use crate::publisher::routes::{Routes, Targets};
use crate::publisher::{Destination, Limits, Publisher};
use crate::schema::{self, pause};
use crate::store::{Login, Store, StoreError, is_refused};
use crate::telemetry::repeated::{LogRateLimiter, repeated};
use crate::telemetry::scope;

mod storing;
pub(crate) mod watermark;

const NOT_IN_PREREQUISITE_STATE: &str = "55000";

const GRANT: &str = "grant the inbox's role PREFIX_receiver to this login";

static GATED: LogRateLimiter = LogRateLimiter::new();

/// An inbox as a destination: `inbox:SCHEMA`, or `inbox:SCHEMA@DATABASE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InboxName<'a> {
    pub(crate) schema: &'a str,
    /// The name of its database's URL. `None`: the outbox's own database.
    pub(crate) database: Option<&'a str>,
}

impl<'a> InboxName<'a> {
    /// The error is a remedy. It does not quote `name`, which may be a URL with a password.
    pub(crate) fn parse(name: &'a str) -> Result<Self, &'static str> {
        const SYNTAX: &str = "write inbox:SCHEMA, or inbox:SCHEMA@NAME for the database whose URL is in \
                              NAME_DATABASE_URL, with NAME in lower case";
        let rest = name.strip_prefix(INBOX_PREFIX).ok_or(SYNTAX)?;
        let (schema, database) = rest.split_once('@').map_or((rest, None), |(schema, name)| (schema, Some(name)));
        let is_schema = (1..=63).contains(&schema.len())
            && schema.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-$".contains(&byte));
        if is_schema && database.is_none_or(is_database_name) { Ok(Self { schema, database }) } else { Err(SYNTAX) }
    }
}

/// Whether this can be the NAME of `NAME_DATABASE_URL`, in lower case.
pub(crate) fn is_database_name(name: &str) -> bool {
    name.len() <= 40
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-'))
}

/// The inboxes of a destination such as `inbox:a+inbox:b`. Any other destination is its own only member.
pub(crate) fn members(destination: &str) -> impl Iterator<Item = &str> {
    destination.splitn(if Kind::Inbox.matches(destination) { usize::MAX } else { 1 }, '+')
}

/// The name of the destination with these members.
pub(crate) fn joined<'a>(members: impl IntoIterator<Item = &'a str>) -> String {
    Vec::from_iter(BTreeSet::from_iter(members)).join("+")
}

pub(super) fn check_name(name: &str) -> Result<(), String> {
    let parsed = members(name).try_for_each(|member| InboxName::parse(member).map(drop));
    parsed.map_err(|remedy| format!("the name of an inbox is invalid: {remedy}"))
}

/// The login of each inbox that a route leads to.
#[derive(Clone, Debug)]
pub(crate) struct Logins {
    pub(crate) by_name: BTreeMap<Destination, Login>,
    /// The maximum for each inbox.
    pub(crate) connections: u32,
}

impl Logins {
    pub(crate) fn only(name: &str, login: Login, connections: u32) -> Self {
        Self { by_name: [(Destination::new(name), login)].into(), connections }
    }
}

/// Stores messages in inboxes. It connects on first use. Clones share their connections.
#[derive(Clone, Debug)]
pub(crate) struct InboxPublisher(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    source: String,
    targets: Targets,
    inboxes: BTreeMap<Destination, Inbox>,
    /// The inboxes of each destination, by database.
    routes: BTreeMap<Destination, Vec<Vec<Destination>>>,
    /// The outbox that sends, which may be a copy.
    outbox: Option<Store>,
}

/// How an inbox has responded to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Receipt {
    /// The messages are committed.
    Stored,
    /// Nothing was stored, because the fence excludes its server. Inboxes that share a transaction also
    /// refuse if any of them fails.
    Refused,
}

/// Why an inbox has not stored a request. It rejects no content, so this is never a message's fault (P7).
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) trouble: Trouble,
    pub(crate) error: String,
}

impl Failure {
    /// The request follows earlier ones, whose debts or stores a failover may have undone (P12).
    pub(crate) fn other_server() -> Self {
        let error = "the outbox's database has restarted or failed over, so the messages are sent again".to_owned();
        Self { trouble: Trouble::Internal, error }
    }

    /// The outcomes of a request that has failed so, given those that it would have had.
    pub(crate) fn applied_to(self, mut outcomes: Vec<Outcome>) -> Vec<Outcome> {
        for outcome in outcomes.iter_mut().filter(|outcome| outcome.is_published()) {
            *outcome = Outcome::Unavailable { trouble: self.trouble, error: self.error.clone().into() };
        }
        outcomes
    }
}

/// The messages that an inbox can store, and the outcome of each message if it does.
pub(crate) fn entries<'m>(source: &str, messages: &'m [Message]) -> (Vec<(&'m Message, Entry)>, Vec<Outcome>) {
    let mut valid = Vec::new();
    let mut outcomes = Vec::new();
    let mut blocked = HashSet::new();
    for (place, message) in messages.iter().enumerate() {
        outcomes.push(match entry(source, place, message, MAX_BYTES, "inbox") {
            // P2
            _ if blocked.contains(&message.aggregate_id) => Outcome::Untried,
            Ok(entry) => {
                valid.push((message, entry));
                Outcome::published()
            }
            Err(unsendable) => {
                blocked.insert(&message.aggregate_id);
                unsendable.outcome()
            }
        });
    }
    (valid, outcomes)
}

fn log_gates(queue: &str, gated: u64) {
    if gated > 0 {
        repeated!(GATED, error, queue = %queue, messages = gated, "messages were stored as gates");
    }
}

/// Sorted, so that two transactions lock the inboxes of a database in the same order.
fn by_database(destination: &str) -> Vec<Vec<Destination>> {
    let mut databases = BTreeMap::<_, BTreeSet<_>>::new();
    for name in members(destination) {
        databases.entry(name.split_once('@').map(|(_, it)| it)).or_default().insert(Destination::new(name));
    }
    databases.into_values().map(Vec::from_iter).collect()
}

#[derive(Debug)]
struct Inbox {
    login: Login,
    connections: u32,
    store: OnceCell<Store>,
    /// Set once the outbox has allowed itself to send there.
    admitted: OnceCell<()>,
    storing: Storing,
    /// How many messages it was sent.
    offered: AtomicU64,
    refusal: Notify,
}

impl Inbox {
    async fn connect(&self) -> Result<&Store, StoreError> {
        let open = || async {
            let store = Store::log_in_by(self.login.clone(), self.connections).await?;
            store.spare_connections();
            Ok(store.with_query_timeout())
        };
        self.store.get_or_try_init(open).await
    }

    /// See [`Storing::store`].
    async fn store(
        &self,
        source: &str,
        messages: &[(&Message, Entry)],
        fence: ServerFence<'_>,
    ) -> Result<Option<u64>, StoreError> {
        let store = self.connect().await?;
        store.count_messages(messages.len());
        self.count(messages.len());
        self.storing.store(store, source, messages, fence).await
    }

    fn count(&self, messages: usize) {
        self.offered.fetch_add(messages as u64, Ordering::Relaxed);
    }

    async fn check(&self, name: &Destination) -> Check {
        if let Err(error) = self.store("", &[], ServerFence::default()).await {
            return Check::problem("inbox", &classify(name, &error).error);
        }
        let warning = match async { has_dispatcher(self.connect().await?).await }.await {
            Ok(true) => return Check::ok("inbox", format!("{name} accepts messages, and has a dispatcher")),
            Ok(false) => {
                format!(
                    "{name} has no dispatcher, so messages wait there: start {}, or its Rust service",
                    command(name, "run", "--webhook URL")
                )
            }
            Err(_) => format!(
                "this login cannot see whether {name} has a dispatcher: repeat {}",
                command(name, "migrate", "--inbox --roles PREFIX")
            ),
        };
        Check::new("inbox", State::Warning, warning)
    }
}

impl InboxPublisher {
    pub(crate) fn new(routes: &Routes, logins: Logins, source: &str) -> Self {
        Self::of_outbox(routes, logins, source, None)
    }

    /// With `outbox`, a copy of a database stores nothing in the inboxes of its original.
    pub(super) fn of_outbox(routes: &Routes, logins: Logins, source: &str, outbox: Option<Store>) -> Self {
        let Logins { by_name, connections } = logins;
        let inbox = |login| Inbox {
            login,
            connections,
            store: OnceCell::new(),
            admitted: OnceCell::new(),
            storing: Storing::default(),
            offered: AtomicU64::new(0),
            refusal: Notify::new(),
        };
        let inboxes = by_name.into_iter().map(|(name, login)| (name, inbox(login))).collect();
        let targets = Targets::of(routes);
        let routes = routes.places().into_iter().map(|name| (Destination::new(name), by_database(name))).collect();
        Self(Arc::new(Shared { source: source.to_owned(), targets, inboxes, routes, outbox }))
    }

    /// The source of the outbox.
    pub(crate) fn source(&self) -> &str {
        &self.0.source
    }

    /// The inboxes of a route, by database. Empty for any other destination.
    pub(crate) fn databases(&self, route: &Destination) -> &[Vec<Destination>] {
        self.0.routes.get(route).map_or(&[], Vec::as_slice)
    }

    /// Runs statements in an inbox. If they have to open its pool's only connection, that closes again.
    pub(crate) async fn query<'s, T, F>(
        &'s self,
        name: &Destination,
        run: impl FnOnce(&'s Store) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        let store = self.inbox(name)?.connect().await.map_err(|error| classify(name, &error))?;
        let was_closed = store.pool().size() == 0;
        let result = run(store).await;
        if was_closed {
            store.end_linger();
        }
        result.map_err(|error| classify(name, &error))
    }

    /// How many messages an inbox was sent so far.
    pub(crate) fn offered(&self, name: &Destination) -> u64 {
        self.inbox(name).map_or(0, |inbox| inbox.offered.load(Ordering::Relaxed))
    }

    /// Waits until an inbox refuses a request, unless it has done so since the last call.
    pub(crate) async fn refusal(&self, name: &Destination) {
        match self.inbox(name) {
            Ok(inbox) => inbox.refusal.notified().await,
            Err(_) => std::future::pending().await,
        }
    }

    /// Stores messages of this source in one inbox.
    pub(crate) async fn store(
        &self,
        name: &Destination,
        source: &str,
        messages: &[(&Message, Entry)],
        fence: ServerFence<'_>,
    ) -> Result<Receipt, Failure> {
        self.admit(name).await?;

        let inbox = self.inbox(name)?;
        let stored = inbox.store(source, messages, binding(name, fence)).await;
        let Some(gated) = stored.map_err(|error| classify(name, &error))? else {
            inbox.refusal.notify_one();
            return Ok(Receipt::Refused);
        };
        log_gates(name.as_str(), gated);
        Ok(Receipt::Stored)
    }

    /// Stores messages in several inboxes of one database, in one transaction. After a refusal, each
    /// inbox must be tried alone.
    pub(crate) async fn store_together<'k>(
        &self,
        names: &[Destination],
        messages: &[(&Message, Entry)],
        fence_of: impl Fn(&Destination) -> ServerFence<'k>,
    ) -> Result<Receipt, Failure> {
        let [first, _, ..] = names else { return Ok(Receipt::Refused) };
        for name in names {
            self.admit(name).await?;
            self.inbox(name)?.count(messages.len());
        }

        let inbox = self.inbox(first)?;
        let schemas: Vec<_> = names.iter().map(|name| (schema_of(name), binding(name, fence_of(name)))).collect();
        let stored = match inbox.connect().await {
            Ok(store) => {
                store.count_messages(messages.len());
                storing::store_together(store, &schemas, self.source(), messages).await
            }
            Err(error) => Err(error),
        };

        let gated = stored.map_err(|error| classify(first, &error))?;
        if let Some(gated @ 1..) = gated {
            log_gates(&joined(names.iter().map(Destination::as_str)), gated);
        }
        Ok(if gated.is_some() { Receipt::Stored } else { Receipt::Refused })
    }

    /// Fails if the outbox is a copy, and its original has sent to this inbox.
    async fn admit(&self, name: &Destination) -> Result<(), Failure> {
        let Some(outbox) = self.0.outbox.as_ref().filter(|_| !is_in_own_database(name)) else { return Ok(()) };

        let refused = |error: StoreError| {
            let trouble = if error.is_pause() { Trouble::Route } else { Trouble::Internal };
            Failure { trouble, error: format!("{name}: {error}") }
        };
        let ask = || async { pause::admit(outbox, None, &[self.query(name, address).await?]).await.map_err(refused) };
        self.inbox(name)?.admitted.get_or_try_init(ask).await.copied()
    }

    fn inbox(&self, name: &Destination) -> Result<&Inbox, Failure> {
        let missing = || Failure { trouble: Trouble::Route, error: format!("{name} has no database: name it alone") };
        self.0.inboxes.get(name).ok_or_else(missing)
    }
}

/// Checks that each inbox accepts messages, and that something dispatches it.
pub(super) async fn checks(routes: &Routes, logins: Logins, outbox: Option<&Store>) -> Vec<Check> {
    // It sends nothing, so the source does not matter.
    let (publisher, mut checks) = (InboxPublisher::new(routes, logins, ""), Vec::new());
    for (name, inbox) in &publisher.0.inboxes {
        checks.push(inbox.check(name).await.of(name.as_str()));
        if let Some(store) = inbox.store.get() {
            checks.extend(check_inheritance(name, store, outbox).await);
            checks.extend(check_healing(name, store).await);
            let weaknesses = store.tls_weaknesses().await.into_iter();
            checks.extend(weaknesses.map(|finding| Check::new("TLS", State::Warning, finding).of(name.as_str())));
        }
    }
    publisher.disconnect().await;
    checks
}

/// How an outbox records an inbox of another database. Unlike a URL, it is the same under every host name.
async fn address(inbox: &Store) -> Result<String, StoreError> {
    Ok(format!("the inbox with source {}", schema::source(inbox).await?))
}

/// Finds an inbox that belongs to the outbox's original. A pause for any other reason has its own check.
async fn check_inheritance(name: &Destination, inbox: &Store, outbox: Option<&Store>) -> Option<Check> {
    let outbox = outbox.filter(|_| !is_in_own_database(name))?;
    let address = address(inbox).await.ok()?;
    let reason = pause::reason(outbox, None, std::slice::from_ref(&address)).await.ok()??;
    reason.contains(&address).then(|| Check::problem("inbox", &format!("{name}: {reason}")).of(name.as_str()))
}

async fn check_healing(name: &Destination, inbox: &Store) -> Option<Check> {
    let server = watermark::server(inbox).await.ok().filter(|server| server.is_ready && !server.may_heal)?;
    let remedy =
        if server.key.is_some() { GRANT.to_owned() } else { format!("run {}", command(name, "migrate", "--inbox")) };
    let finding = format!("{name} would not get the messages again that a failover loses: {remedy}");
    Some(Check::new("healing", State::Warning, finding).of(name.as_str()))
}

impl Client for InboxPublisher {
    async fn connect(&self) -> Result<(), String> {
        for (name, inbox) in &self.0.inboxes {
            inbox.store("", &[], ServerFence::default()).await.map_err(|error| classify(name, &error).error)?;
        }
        Ok(())
    }

    async fn disconnect(&self) {
        for store in self.0.inboxes.values().filter_map(|inbox| inbox.store.get()) {
            store.close().await;
        }
    }
}

impl Publisher for InboxPublisher {
    fn destination(&self, message: &Message) -> Option<Destination> {
        self.0.targets.destination(&message.aggregate_type)
    }

    fn destinations(&self) -> Vec<Destination> {
        self.0.routes.keys().cloned().collect()
    }

    fn aggregate_types(&self, destination: &Destination) -> Option<Vec<String>> {
        self.0.targets.aggregate_types(destination)
    }

    fn limits(&self, _destination: &Destination) -> Limits {
        Kind::Inbox.traits().limits
    }

    fn accepts_runs(&self, _destination: &Destination) -> bool {
        Kind::Inbox.traits().batch == Batch::Atomic
    }

    fn pool_size(&self, destination: &Destination) -> Option<u32> {
        let inboxes = self.databases(destination).iter().flatten().filter_map(|name| self.0.inboxes.get(name));
        inboxes.map(|inbox| inbox.connections).min()
    }

    fn size(&self, message: &Message) -> usize {
        preflight::size(message)
    }

    fn source_name(&self) -> Option<&str> {
        Some(&self.0.source)
    }

    fn system(&self) -> &'static str {
        "inbox"
    }

    fn has_deduplication_window(&self, _destination: &Destination) -> bool {
        Kind::Inbox.traits().deduplication_window.is_some()
    }

    /// For a resend, which needs every inbox. A dispatcher lets each go on alone.
    async fn publish(&self, destination: &Destination, messages: &[Message]) -> Vec<Outcome> {
        let inboxes: Vec<_> = self.databases(destination).iter().flatten().collect();
        if inboxes.is_empty() {
            let error = format!("{destination} is not among the routes");
            return vec![Outcome::Unclassified { error: error.into() }; messages.len()];
        }
        let (valid, outcomes) = entries(self.source(), messages);
        if valid.is_empty() {
            return outcomes;
        }
        // P1: a message is published only once every inbox has it. The others drop its retry.
        let stored =
            join_all(inboxes.into_iter().map(|inbox| self.store(inbox, self.source(), &valid, ServerFence::default())))
                .await;
        match stored.into_iter().find_map(Result::err) {
            Some(failure) => failure.applied_to(outcomes),
            None => outcomes,
        }
    }
}

/// The part of a fence that applies to this inbox.
fn binding<'k>(inbox: &Destination, fence: ServerFence<'k>) -> ServerFence<'k> {
    ServerFence { outbox: fence.outbox.filter(|_| is_in_own_database(inbox)), ..fence }
}

fn is_in_own_database(inbox: &Destination) -> bool {
    InboxName::parse(inbox.as_str()).is_ok_and(|name| name.database.is_none())
}

fn schema_of(inbox: &Destination) -> &str {
    InboxName::parse(inbox.as_str()).map_or("SCHEMA", |name| name.schema)
}

/// A command to suggest for this inbox. With `outbox.toml`, the name of its service replaces `options`.
pub(crate) fn command(inbox: &Destination, subcommand: &str, options: &str) -> String {
    let Some(outbox) = scope::current() else {
        let command = format!("outbox {subcommand} --schema {} {options}", shell_word(schema_of(inbox)));
        return format!("`{}` on its database", command.trim_end());
    };
    let own_service = outbox.split('.').next();
    let service = InboxName::parse(inbox.as_str()).ok().and_then(|name| name.database).or(own_service);
    format!("`outbox {subcommand} --service={}`", service.unwrap_or("NAME"))
}

fn classify(inbox: &Destination, error: &StoreError) -> Failure {
    let text = format!("{inbox}: {}", error.naming("its database URL"));
    let (StoreError::Connect { source, .. } | StoreError::Query { source, .. }) = error else {
        return Failure { trouble: Trouble::Credentials, error: text };
    };
    let (trouble, error) = match source.as_database_error().and_then(DatabaseError::code).as_deref() {
        _ if is_refused(source) => (Trouble::Credentials, text),
        // The inbox's own text has commands, which would be taken for those of the outbox.
        _ if error.is_pause() => (
            Trouble::Queue,
            format!(
                "{inbox} was restored, upgraded or copied, so it neither sends nor receives: {} says what to do",
                command(inbox, "status", "")
            ),
        ),
        // PostgreSQL also hides a schema that the role may not use.
        Some(UNDEFINED_FUNCTION) => (
            Trouble::Queue,
            format!(
                "{inbox} does not exist, or is not accessible: correct its name, {GRANT}, or create it with {}",
                command(inbox, "migrate", "--inbox")
            ),
        ),
        Some(INSUFFICIENT_PRIVILEGE) => (Trouble::Access, format!("{inbox} denied access: {GRANT}")),
        Some(NOT_IN_PREREQUISITE_STATE) => (Trouble::Queue, text),
        Some(_) => (Trouble::Internal, text),
        None => (Trouble::Network, text),
    };
    Failure { trouble, error }
}
