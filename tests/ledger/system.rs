//! Starts and drains the servers and processes under test.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_sqs::types::QueueAttributeName;
use serde_json::json;
use test_support::link::Link;
use test_support::server::free_port;
use test_support::sqs::Sqs;
use tokio::sync::RwLock;
use tokio::time::{Instant, sleep};

use crate::consumers::{self, Annex, FIRST_ROUTE};
use crate::database::Database;
use crate::direct::{self, Links};
use crate::entries::ACCOUNTS;
use crate::kafka::{Cluster, TOPIC};
use crate::losses::Losses;
use crate::mistakes::BALANCE;
use crate::process::{self, Process, entry_point};
use crate::provider::Provider;
use crate::proxy::Proxy;
use crate::service::{Address, TOTALS};
use crate::tap::Tap;
use crate::{Handler, once, producer, replica};

pub(crate) const QUEUE: &str = "ledger.fifo";
pub(crate) const DEAD_LETTERS: &str = "dead-letters.fifo";
const RECEIVERS: usize = 3;
/// The minimum that docs/guides/sqs.md advises for three receivers.
const MAX_RECEIVE_COUNT: u32 = 10;
const DRAIN_TIMEOUT: Duration = Duration::from_mins(3);

/// As in [`SETTINGS`].
pub(crate) const LEASE: Duration = Duration::from_secs(5);

/// Short waits, so that many faults fit into a run.
pub(crate) const SETTINGS: [&str; 8] = [
    "--lease=5s",
    "--publish-timeout=2s",
    "--backoff-base=100ms",
    "--backoff-cap=1s",
    "--breaker-base=200ms",
    "--breaker-cap=2s",
    "--concurrency=4",
    "--listen=off",
];

/// Fields drop in order: the processes before their servers.
pub(crate) struct System {
    pub(crate) destination: &'static str,
    producers: Vec<Process>,
    /// One behind a queue. Otherwise several; those that store directly have links of their own.
    pub(crate) senders: Vec<Process>,
    pub(crate) links: Vec<Links>,
    /// With a Rust service, these are its replicas, also if there is no queue.
    pub(crate) receivers: Vec<Process>,
    pub(crate) webhook: Option<Process>,
    /// Only a Rust service has one.
    pub(crate) address: Option<Address>,
    pub(crate) tap: Arc<Tap>,
    /// Only a Rust service calls it.
    pub(crate) provider: Arc<Provider>,
    pub(crate) outbox: Database,
    /// The handler's side. If messages are stored once, it is the outbox again, with the handler's ledger.
    pub(crate) inbox: Database,
    pub(crate) stores_once: bool,
    /// The further inboxes of a direct route.
    pub(crate) annex: Option<Annex>,
    pub(crate) cluster: Option<Cluster>,
    /// Not LocalStack, which can give a group to two polls at once when a visibility timeout expires.
    pub(crate) sqs: Sqs,
    pub(crate) proxy: Arc<Proxy>,
    pub(crate) losses: Losses,
    /// Faults that can take a handler's response share it; see `Mistake::loses_effect`.
    pub(crate) responses: RwLock<()>,
}

/// The producers' side and the handler's.
async fn start_databases(stores_once: bool) -> (Database, Database) {
    let (outbox, inbox) = if stores_once {
        let shared = Database::start("billing", &["migrate", "--require-apply-for=account"]).await;
        (shared.with_second_ledger().await, shared)
    } else {
        let outbox = Database::start("public", &["migrate"]).await;
        (outbox, Database::start("billing", &["migrate", "--inbox", "--require-apply"]).await)
    };
    sqlx::query(ACCOUNTS).execute(&outbox.pool).await.unwrap();
    for statement in [BALANCE, TOTALS, "ALTER DATABASE postgres SET synchronous_commit = off"] {
        sqlx::query(statement).execute(&inbox.pool).await.unwrap();
    }
    (outbox, inbox)
}

impl System {
    pub(crate) async fn start(seed: u64, destination: &'static str, handler: Handler) -> Self {
        let stores_once = destination == "once";
        let cluster = if destination == "kafka" { Some(Cluster::start().await) } else { None };
        std::fs::create_dir_all(process::logs()).unwrap();
        let (outbox, inbox) = start_databases(stores_once).await;
        let annex = if destination == "inbox" { Some(Annex::start().await) } else { None };

        let sqs = Sqs::start();
        sqs.create(DEAD_LETTERS, &[]);
        let arn = format!("arn:aws:sqs:us-east-1:000000000000:{DEAD_LETTERS}");
        let policy = json!({ "deadLetterTargetArn": arn, "maxReceiveCount": MAX_RECEIVE_COUNT });
        let queue = sqs.create(QUEUE, &[(QueueAttributeName::RedrivePolicy, &policy.to_string())]);
        let tap = Arc::new(Tap::default());
        let proxy = Proxy::new(&sqs.endpoint(), Arc::clone(&tap));

        let mut system = Self {
            destination,
            producers: Vec::new(),
            senders: Vec::new(),
            links: Vec::new(),
            receivers: Vec::new(),
            webhook: None,
            address: None,
            tap,
            provider: Arc::default(),
            outbox,
            inbox,
            stores_once,
            annex,
            cluster,
            sqs,
            proxy: Arc::clone(&proxy),
            losses: Losses::default(),
            responses: RwLock::default(),
        };
        match handler {
            Handler::Webhook => system.start_programs(&queue, &proxy).await,
            Handler::Service => system.start_services(&queue, &proxy).await,
        }
        system.start_producers(seed);
        system
    }

    /// Starts the webhook, and the processes of `outbox` that lead to it.
    async fn start_programs(&mut self, queue: &str, proxy: &Arc<Proxy>) {
        let Self { outbox, inbox, senders, .. } = self;
        let address = format!("127.0.0.1:{}", free_port());
        let mut command = entry_point("handler::process", &inbox.url);
        command.env("LEDGER_ADDRESS", &address).env("LEDGER_TAP", Arc::clone(&self.tap).listen().await);
        self.webhook = Some(Process::start("handler", command));

        let webhook = format!("--webhook=http://{address}/");
        let receiver_count = if self.stores_once { 0 } else { RECEIVERS };
        for n in 0..receiver_count {
            let mut command = match &self.cluster {
                Some(it) => {
                    inbox.command(&["receive", "--kafka-brokers", &it.brokers, "--kafka-topic", TOPIC, &webhook])
                }
                None if self.annex.is_some() => inbox.command(&["run", &webhook]),
                None => inbox.command(&["receive", "--queue-url", queue, &webhook]),
            };
            command.args(SETTINGS).env("AWS_ENDPOINT_URL", proxy.listen(Some(n)).await);
            self.receivers.push(Process::start(&format!("receiver-{n}"), command));
        }

        if let Some(annex) = &self.annex {
            for number in 0..2 {
                let own = Links {
                    bank: Link::new(Ipv4Addr::LOCALHOST, inbox.port()).await,
                    annex: Link::new(Ipv4Addr::LOCALHOST, annex.link.address.port()).await,
                };
                let command = direct::sender(outbox, number, &own, FIRST_ROUTE);
                senders.push(Process::start(&format!("sender-{number}"), command));
                self.links.push(own);
            }
        } else if let Some(Cluster { brokers, .. }) = &self.cluster {
            for name in ["sender-0", "sender-1"] {
                let mut command = outbox.command(&["run", "--kafka-brokers", brokers, "--owner", name]);
                command.args(SETTINGS).arg(format!("--route=account=kafka:{TOPIC}"));
                senders.push(Process::start(name, command));
            }
        } else if self.stores_once {
            *senders = once::dispatchers(inbox, &address);
        } else {
            let mut command = outbox.command(&["run", "--queue-url", queue]);
            command.args(SETTINGS).env("AWS_ENDPOINT_URL", proxy.listen(None).await);
            senders.push(Process::start("sender", command));
        }
    }

    /// Starts the replicas of the consumer and, in front of a queue, the service that sends.
    async fn start_services(&mut self, queue: &str, proxy: &Arc<Proxy>) {
        let tap_url = Arc::clone(&self.tap).listen().await;
        let provider_url = Arc::clone(&self.provider).listen(Arc::clone(&self.tap)).await;
        let address = Address::of(&self.inbox).await;
        for number in 0..RECEIVERS {
            let mut command = replica::command("service::consumer", &self.inbox, &SETTINGS, &tap_url, number);
            command.env("LEDGER_DATABASE_URL", address.url()).env("LEDGER_PROVIDER", &provider_url);
            if !self.stores_once {
                command.env("LEDGER_QUEUE_URL", queue).env("AWS_ENDPOINT_URL", proxy.listen(Some(number)).await);
            }
            self.receivers.push(Process::start(&format!("{}-replica-{number}", self.destination), command));
        }
        self.address = Some(address);

        if !self.stores_once {
            let mut command = replica::command("service::sender", &self.outbox, &SETTINGS, &tap_url, 0);
            command.env("LEDGER_QUEUE_URL", queue).env("AWS_ENDPOINT_URL", proxy.listen(None).await);
            command.env("LEDGER_INBOX_URL", &self.inbox.url);
            self.senders.push(Process::start("sender", command));
        }
    }

    fn start_producers(&mut self, seed: u64) {
        // Two systems of services run side by side, on cores that they share with a dozen processes.
        let max_pause = if self.has_service() { 3 * producer::MAX_PAUSE } else { producer::MAX_PAUSE };
        for n in 0..2 {
            let mut command = entry_point("producer::process", &self.outbox.url);
            command.env("LEDGER_SEED", seed.wrapping_add(n).to_string()).env("LEDGER_INBOX_URL", &self.inbox.url);
            command.env("LEDGER_PAUSE_MS", max_pause.as_millis().to_string());
            command.env("LEDGER_CHARGES", u8::from(self.has_service()).to_string());
            self.producers.push(Process::start(&format!("{}-producer-{n}", self.destination), command));
        }
    }

    pub(crate) const fn has_service(&self) -> bool {
        self.address.is_some()
    }

    /// Whether faults delete messages from the queue.
    pub(crate) const fn loses_messages(&self) -> bool {
        self.has_service() && !self.stores_once
    }

    /// Each outbox and inbox, with the prefix by which commands name its rows.
    pub(crate) fn databases(&self) -> Vec<(&Database, &'static str)> {
        if self.stores_once { vec![(&self.inbox, "")] } else { vec![(&self.outbox, ""), (&self.inbox, "row:")] }
    }

    /// Stops the producers and waits for delivery. Returns what is left after the timeout.
    pub(crate) async fn drain(&self) -> Option<String> {
        self.producers.iter().for_each(Process::kill);
        // Waits for a commit that a producer sent before it died.
        sqlx::query("DROP TABLE accounts").execute(&self.outbox.pool).await.unwrap();
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        let mut empty_rounds = 0;
        loop {
            // In the direction of delivery, so that a moving message is not missed.
            let unsent = self.outbox.unfinished().await.unwrap();
            let behind = consumers::behind(&self.outbox).await;
            let queued = match self.cluster {
                Some(_) => self.unstored(i64::MAX).await.unwrap(),
                None => self.sqs.kept(QUEUE).len(),
            };
            let lost = if self.loses_messages() { self.unstored(i64::MAX).await.unwrap() } else { 0 };
            let unapplied = self.inbox.unfinished().await.unwrap();
            // A killed process may have left a request on its way, so one empty round proves nothing.
            let is_empty = unsent.len() + behind.len() + queued + lost + unapplied.len() == 0;
            empty_rounds = if is_empty { empty_rounds + 1 } else { 0 };
            if empty_rounds == 4 {
                return None;
            }
            if Instant::now() > deadline {
                return Some(format!(
                    "not drained after {DRAIN_TIMEOUT:?}: {} in the outbox, {queued} in the queue, {lost} to repair, \
                     {} in the inbox; the oldest are {:?} and {:?}; the inboxes {behind:?} are behind",
                    unsent.len(),
                    unapplied.len(),
                    unsent.first(),
                    unapplied.first(),
                ));
            }
            sleep(Duration::from_millis(250)).await;
        }
    }

    /// How many messages of the outbox, up to this id, the inbox does not have.
    async fn unstored(&self, id: i64) -> sqlx::Result<usize> {
        let count = async |sql: &'static str, database: &Database| {
            sqlx::query_scalar(sql).bind(id).fetch_one(&database.pool).await
        };
        let written: i64 = count("SELECT count(*) FROM outbox WHERE id <= $1", &self.outbox).await?;
        let stored: i64 =
            count("SELECT count(*) FROM billing.outbox_received WHERE outbox_id <= $1", &self.inbox).await?;
        Ok((written - stored).max(0) as usize)
    }

    /// Waits up to a minute for the inbox to have all that the outbox has now.
    pub(crate) async fn is_stored_up_to_now(&self) -> bool {
        let newest = sqlx::query_scalar("SELECT max(id) FROM outbox").fetch_one(&self.outbox.pool).await.unwrap();
        let waiting = async {
            while !matches!(self.unstored(newest).await, Ok(0)) {
                sleep(Duration::from_millis(250)).await;
            }
        };
        tokio::time::timeout(Duration::from_mins(1), waiting).await.is_ok()
    }

    /// Stops all processes, and returns the crashes that no fault caused.
    pub(crate) fn crashes(&self) -> Vec<String> {
        let processes = self.producers.iter().chain(&self.receivers).chain(&self.senders).chain(&self.webhook);
        processes.filter_map(Process::finish).collect()
    }
}
