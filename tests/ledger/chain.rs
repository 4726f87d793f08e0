//! Chaos along a chain (P11): `make chaos-chain`.
//!
//! Orders sends entries to billing, whose handler passes them on to the books. Billing loses commits
//! again and again, by the restore of a dump and by a lossy failover, and `outbox restore` repairs it.
//! All three ledgers must end up equal, and no message may need an operator.
//! `DESTINATION` selects the route between billing and the books. With `HANDLER=service`, all three are
//! Rust services, whose replicas are also killed and frozen after each loss.

mod failover;
mod service;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde::Deserialize;
use serde_json::Value;
use sqlx::{AssertSqlSafe, Executor as _, PgConnection, PgPool};
use test_support::eventually_within;
use test_support::queue::Queue;
use test_support::server::Server;
use test_support::sqs::Sqs;
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use crate::database::Database;
use crate::entries::{ACCOUNTS, Entry};
use crate::kafka::{Cluster, TOPIC};
use crate::pooler::Pooler;
use crate::process::{self, Process, entry_point};
use crate::proxy::Proxy;
use crate::system::SETTINGS;
use crate::tap::Tap;
use crate::{Handler, Run, checks, consumers, producer, replica};

const TIMEOUT: Duration = Duration::from_mins(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const TO_BILLING: &str = "inbox:billing@billing";
const TO_BOOKS: &str = "inbox:books@books";

/// What billing enqueues for an entry: an invoice, one that it takes back, and two equal fees.
const BILL: &str = "
    SELECT outbox_enqueue('account', 'invoices-ACCOUNT', 'Invoiced', 'ENTRY');
    SAVEPOINT draft;
    SELECT outbox_enqueue('account', 'invoices-ACCOUNT', 'Invoiced', 'ENTRY');
    ROLLBACK TO draft;
    SELECT outbox_enqueue('account', 'fees-ACCOUNT', 'Charged', 'ENTRY') FROM generate_series(1, 2)";

#[derive(Clone, Copy, Debug)]
enum Loss {
    Restore,
    Failover,
}

#[derive(Deserialize)]
struct Event {
    idempotencykey: String,
    #[serde(rename = "type")]
    kind: String,
    data: Entry,
}

/// What billing and the books do with an event.
async fn apply(event_type: &str, entry: Entry, tx: &mut PgConnection) -> sqlx::Result<()> {
    if event_type == "Charged" {
        return sqlx::query("INSERT INTO fees VALUES ($1)").bind(entry.cents).execute(tx).await.map(drop);
    }
    entry.insert(tx).await?;
    if event_type == "Booked" {
        let bill = BILL.replace("ACCOUNT", &entry.account.to_string());
        let bill = bill.replace("ENTRY", &serde_json::to_string(&entry).unwrap());
        tx.execute(AssertSqlSafe(bill)).await?;
    }
    Ok(())
}

async fn handle(State((pool, inbox)): State<(PgPool, &'static str)>, body: String) -> StatusCode {
    let event: Event = serde_json::from_str(&body).unwrap();
    let applied = async {
        let mut tx = pool.begin().await?;
        let is_new = sqlx::query_scalar(AssertSqlSafe(format!("SELECT {inbox}.outbox_apply($1)")));
        if is_new.bind(&event.idempotencykey).fetch_one(&mut *tx).await? {
            apply(&event.kind, event.data, &mut tx).await?;
        }
        tx.commit().await
    };
    applied.await.map_or(StatusCode::SERVICE_UNAVAILABLE, |()| StatusCode::NO_CONTENT)
}

/// Serves the handler of this inbox, and returns the option that names it.
async fn serve(inbox: &Database) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let option = format!("--webhook=http://{}/", listener.local_addr().unwrap());
    let handler = Router::new().route("/", post(handle)).with_state((inbox.pool.clone(), inbox.schema));
    tokio::spawn(axum::serve(listener, handler).into_future());
    option
}

async fn count(database: &Database, from: &str) -> i64 {
    let query = sqlx::query_scalar(AssertSqlSafe(format!("SELECT count(*) FROM {from}")));
    query.fetch_one(&database.pool).await.unwrap()
}

struct Setup {
    /// The options of every dispatcher.
    settings: &'static [&'static str],
    /// How many dispatchers orders has.
    senders: usize,
    /// Between two transactions of the producer.
    max_pause: Duration,
}

/// Fields drop in order: the processes before their servers.
struct Chain {
    producer: Process,
    at_orders: Vec<Process>,
    at_billing: Vec<Process>,
    at_books: Vec<Process>,
    /// Only Rust services report to one.
    tap: Option<Arc<Tap>>,
    pooler: Option<Pooler>,
    orders: Database,
    billing: Database,
    books: Database,
    queue: Option<Queue>,
    fake_sqs: Option<Sqs>,
    cluster: Option<Cluster>,
}

impl Chain {
    async fn start(run: &Run, setup: Setup) -> Self {
        std::fs::create_dir_all(process::logs()).unwrap();
        let inbox = ["migrate", "--inbox", "--require-apply"];
        let orders = Database::start("public", &["migrate"]).await;
        let (billing, books) = (Database::start("billing", &inbox).await, Database::start("books", &inbox).await);
        billing.run(&["migrate", "--schema=public"]).await.unwrap();
        sqlx::query(ACCOUNTS).execute(&orders.pool).await.unwrap();
        sqlx::query("CREATE TABLE fees (cents int)").execute(&books.pool).await.unwrap();
        let cluster = if run.destination == "kafka" { Some(Cluster::start().await) } else { None };

        let mut producer = entry_point("producer::process", &orders.url);
        producer.env("LEDGER_SEED", run.seed.to_string()).env("LEDGER_INBOX_URL", &billing.url);
        producer.env("LEDGER_PAUSE_MS", setup.max_pause.as_millis().to_string());
        let mut chain = Self {
            producer: Process::start("chain-producer", producer),
            at_orders: Vec::new(),
            at_billing: Vec::new(),
            at_books: Vec::new(),
            tap: None,
            pooler: None,
            orders,
            billing,
            books,
            queue: None,
            fake_sqs: None,
            cluster,
        };
        match run.handler {
            Handler::Webhook => chain.start_programs(run.destination, &setup).await,
            Handler::Service => chain.start_services(run.destination, &setup).await,
        }
        chain
    }

    /// Starts the webhooks, and the processes of `outbox` that lead to them.
    async fn start_programs(&mut self, destination: &str, setup: &Setup) {
        let Self { orders, billing, books, .. } = &*self;
        let queue = Queue::fifo().await;
        let (send, receive) = match &self.cluster {
            Some(Cluster { brokers, .. }) => (
                format!("--queue-url=kafka:{TOPIC} --kafka-brokers={brokers}"),
                format!("receive --kafka-topic={TOPIC} --kafka-brokers={brokers}"),
            ),
            None if destination == "queue" => {
                (format!("--queue-url={}", queue.url()), format!("receive --queue-url={}", queue.url()))
            }
            None => (format!("--queue-url={TO_BOOKS}"), "run".to_owned()),
        };

        let pooler =
            if destination == "pgbouncer" { Some(Pooler::start(&[orders, billing, books]).await) } else { None };
        let url = |database: &Database| pooler.as_ref().map_or_else(|| database.url.clone(), |it| it.url(database));
        let start = |name: &str, database: &Database, words: String| {
            let mut command = database.command(&words.split(' ').collect::<Vec<_>>());
            command.args(setup.settings).env("DATABASE_URL", url(database));
            command.env("BILLING_DATABASE_URL", url(billing)).env("BOOKS_DATABASE_URL", url(books));
            Process::start(&format!("chain-{name}"), command)
        };

        let sender = |number| start(&format!("orders-{number}"), orders, format!("run --queue-url={TO_BILLING}"));
        let at_orders = (0..setup.senders).map(sender).collect();
        let at_billing = vec![
            start("billing-inbox", billing, format!("run {}", serve(billing).await)),
            start("billing-outbox", billing, format!("run --schema=public {send}")),
        ];
        let at_books = vec![start("books", books, format!("{receive} {}", serve(books).await))];
        (self.at_orders, self.at_billing, self.at_books) = (at_orders, at_billing, at_books);
        (self.pooler, self.queue) = (pooler, Some(queue));
    }

    /// The replicas of the books are killed, so the queue is not LocalStack's, which can then reorder a group.
    async fn start_services(&mut self, destination: &str, setup: &Setup) {
        let tap = Arc::new(Tap::default());
        let tap_url = Arc::clone(&tap).listen().await;
        let sqs = Sqs::start();
        let queue = sqs.create("books.fifo", &[]);
        let endpoint = Proxy::new(&sqs.endpoint(), Arc::clone(&tap)).listen(None).await;

        let start = |name: &str, database: &Database, number: usize| {
            let entry = format!("chain::service::{name}");
            let mut command = replica::command(&entry, database, setup.settings, &tap_url, number);
            command.env("BILLING_DATABASE_URL", &self.billing.url).env("BOOKS_DATABASE_URL", &self.books.url);
            if destination == "queue" {
                command.env("LEDGER_QUEUE_URL", &queue).env("AWS_ENDPOINT_URL", &endpoint);
            }
            Process::start(&format!("chain-{name}-{number}"), command)
        };
        self.at_orders = (0..setup.senders).map(|number| start("orders", &self.orders, number)).collect();
        // The numbers are the places in `handling_processes`.
        self.at_billing = (0..2).map(|number| start("billing", &self.billing, number)).collect();
        self.at_books = (2..4).map(|number| start("books", &self.books, number)).collect();
        (self.tap, self.fake_sqs) = (Some(tap), Some(sqs));
    }

    fn handling_processes(&self) -> Vec<&Process> {
        self.at_billing.iter().chain(&self.at_books).collect()
    }

    /// Kills one replica of a Rust service and freezes another, each in a function. Webhooks are left alone.
    async fn disturb_services(&self) {
        let Some(tap) = &self.tap else { return };
        let deadline = Instant::now() + TIMEOUT;
        while replica::kill_and_freeze(tap, &self.handling_processes()).await.is_none() {
            assert!(Instant::now() < deadline, "no function was called for {TIMEOUT:?}\n{}", self.backlogs().await);
        }
    }

    fn restore(&self, options: &[&str]) -> Command {
        let producer = format!("--producer=orders,destination={TO_BILLING},since=1d");
        let mut command =
            Command::from(self.billing.command(&["restore", &producer, "--reason=chaos", "--yes", "--original"]));
        command.args(options).env("ORDERS_DATABASE_URL", &self.orders.url).env("BOOKS_DATABASE_URL", &self.books.url);
        command.kill_on_drop(true);
        command
    }

    /// Runs `outbox restore`, and fails if its closing list has any other kinds than these.
    async fn restore_up_to(&self, expected: &[&str], options: &[&str]) -> Result<(), String> {
        let output = self.restore(options).arg("--json").output().await.unwrap();
        let failure = format!("`outbox restore`: {}", String::from_utf8_lossy(&output.stderr));
        let report: Value = serde_json::from_slice(&output.stdout).map_err(|_| failure)?;
        let is_expected = |decision: &Value| expected.iter().any(|kind| decision["kind"] == *kind);
        let is_settled = report["decisions"].as_array().unwrap().iter().all(is_expected);
        if is_settled { Ok(()) } else { Err(format!("`outbox restore` left {}", report["decisions"])) }
    }

    /// Billing goes back to a state before messages that the books already have.
    async fn lose(&mut self, loss: Loss, random: &mut StdRng) -> Result<(), String> {
        // On a slow machine, the producer would outrun the books.
        self.producer.signal("-STOP");
        let keeps_up = || async { count(&self.books, "books.outbox WHERE status <> 'done'").await < 300 };
        eventually_within(TIMEOUT, "the books catch up", keeps_up).await;
        self.producer.signal("-CONT");
        let backup = self.billing.copy(match loss {
            Loss::Restore => Server::restored_from_dump,
            Loss::Failover => Server::standby,
        });
        let backup = backup.await;
        let older: HashSet<_> = self.orders.ledger().await.into_iter().collect();
        let is_ahead = || async { self.books.ledger().await.iter().any(|entry| !older.contains(entry)) };
        self.until("the books are ahead of the backup", is_ahead).await;
        sleep(Duration::from_millis(random.random_range(0..2_000))).await;

        // From here on, this is the procedure of docs/operations/repairing.md.
        self.billing.control(Server::stop).await;
        self.at_billing.iter().for_each(Process::kill);
        self.orders.run(&["hold", "--destination", TO_BILLING, "--reason=chaos"]).await?;
        let is_idle = || async { count(&self.orders, "outbox WHERE status = 'processing'").await == 0 };
        eventually_within(TIMEOUT, "orders has released what it claimed before the hold", is_idle).await;
        self.billing.replace(backup).await;
        if matches!(loss, Loss::Failover) {
            self.billing.control(Server::promote).await;
        }
        let limit = Duration::from_millis(random.random_range(0..1_500));
        let _killed_or_done = timeout(limit, self.restore(&[]).output()).await;
        let restored = self.restore_up_to(&["held", "unsent"], &[]).await;
        self.at_billing.iter().for_each(Process::restart);
        self.orders.run(&["unhold", "--destination", TO_BILLING]).await?;

        self.disturb_services().await;
        restored
    }

    /// A failure says where the messages are, because the servers are deleted with the run.
    async fn until<F: Future<Output = bool>>(&self, what: &str, check: impl Fn() -> F) {
        let deadline = Instant::now() + TIMEOUT;
        while !check().await {
            assert!(Instant::now() < deadline, "not after {TIMEOUT:?}: {what}\n{}", self.backlogs().await);
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn backlogs(&self) -> String {
        let stages = [
            ("orders", &self.orders, "public"),
            ("billing's inbox", &self.billing, "billing"),
            ("billing's outbox", &self.billing, "public"),
            ("the books", &self.books, "books"),
        ];
        let mut lines = Vec::new();
        for (name, database, schema) in stages {
            let unfinished = count(database, &format!("{schema}.outbox WHERE status <> 'done'")).await;
            let gates = count(database, &format!("{schema}.outbox WHERE status = 'dead'")).await;
            let debts = count(database, &format!("{schema}.outbox_debt")).await;
            lines.push(format!("{name}: {unfinished} unfinished messages, {gates} gates, {debts} debts"));
        }
        lines.join("\n")
    }

    /// Stops the producer, and waits until nothing moves any more. Returns what is left otherwise.
    async fn drain(&self) -> Option<String> {
        self.producer.kill();
        // Waits for a commit that the producer sent before it died.
        sqlx::query("DROP TABLE accounts").execute(&self.orders.pool).await.unwrap();
        let (mut deadline, mut before) = (Instant::now(), Vec::new());
        loop {
            // In the direction of delivery, so that a moving message is not missed.
            let newest = "SELECT max(id) FROM public.outbox WHERE aggregate_type = 'account' GROUP BY aggregate_id";
            let mut left = vec![
                count(&self.orders, "outbox WHERE status <> 'done'").await,
                consumers::behind(&self.orders).await.len() as i64,
                count(&self.billing, "billing.outbox WHERE status <> 'done'").await,
                count(&self.billing, "public.outbox WHERE status <> 'done'").await,
            ];
            let newest: Vec<i64> = sqlx::query_scalar(newest).fetch_all(&self.billing.pool).await.unwrap();
            let arrived = format!("books.outbox_received WHERE outbox_id = ANY (ARRAY{newest:?}::bigint[])");
            left.push(newest.len() as i64 - count(&self.books, &arrived).await);
            left.push(count(&self.books, "books.outbox WHERE status <> 'done'").await);
            if left == [0; 6] {
                return None;
            } else if left != before {
                (deadline, before) = (Instant::now() + TIMEOUT, left);
            } else if Instant::now() > deadline {
                return Some(format!("nothing has moved for {TIMEOUT:?}; left at each stage: {left:?}"));
            }
            sleep(Duration::from_millis(250)).await;
        }
    }

    async fn violations(&self) -> Vec<String> {
        let produced = self.orders.ledger().await;
        let mut violations = Vec::new();
        for service in [&self.billing, &self.books] {
            let findings = checks::compare(&produced, &service.ledger().await);
            println!("{}: of {} entries, {findings}", service.schema, produced.len());
            violations.extend(findings.violations());
            violations
                .extend(service.gates().await.unwrap().into_iter().map(|(id, _, cause)| format!("{id}: {cause}")));
            violations.extend(service.run(&["verify"]).await.err());
            violations.extend(replica::sharing_violation(service).await);
        }
        let fees = count(&self.books, "fees").await as usize;
        violations.extend((fees != 2 * produced.len()).then(|| format!("{fees} fees instead of two for each entry")));
        if self.tap.is_some() {
            violations.extend(replica::api_violations(&self.handling_processes()).await);
        }
        violations
    }

    /// Stops all dispatchers, and returns the crashes that no fault caused.
    fn crashes(&self) -> Vec<String> {
        self.at_orders.iter().chain(self.handling_processes()).filter_map(Process::finish).collect()
    }

    async fn dropped_replays(&self) -> i64 {
        count(&self.books, "books.outbox_received_cause WHERE is_dropped").await
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: `make chaos-chain`"]
async fn the_chain_survives_lost_commits() {
    let run = Run::of("chaos-chain", &["queue", "inbox", "kafka"], &["queue", "inbox"]);
    let setup = Setup { settings: &SETTINGS, senders: 1, max_pause: producer::MAX_PAUSE };
    let mut chain = Box::pin(Chain::start(&run, setup)).await;
    let mut random = StdRng::seed_from_u64(run.seed);
    let (end, mut rounds, mut violations) = (Instant::now() + run.duration, 0, Vec::new());
    while rounds == 0 || Instant::now() < end {
        for loss in [Loss::Restore, Loss::Failover] {
            violations.extend(chain.lose(loss, &mut random).await.err());
        }
        rounds += 1;
    }
    violations.extend(chain.drain().await);
    violations.extend(chain.violations().await);
    violations.extend(chain.restore_up_to(&[], &["--consumer=books"]).await.err());
    violations.extend(chain.crashes());
    let dropped = chain.dropped_replays().await;
    println!("{rounds} restores and {rounds} failovers; the books dropped {dropped} replays");
    violations.extend((dropped < 2 * rounds).then(|| "some losses caused no replay".to_owned()));
    run.assert_none(&violations);
}
