//! Three services on direct routes: orders sends to billing, whose handler sends invoices to a ledger.

use std::process::Output;

use serde_json::Value;
use sqlx::{AssertSqlSafe, PgPool};
use tempfile::NamedTempFile;
use test_support::handler::{Handler, Reply};
use test_support::server::programs_of;
use test_support::{Database, Postgres};
use tokio::process::Command;

use crate::functions;
use crate::service::{Service, run, succeed};

/// The route from orders to billing.
pub(crate) const ROUTE: &str = "inbox:ledger@billing";

/// What applies the messages of billing and the ledger.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Handling {
    Webhook,
    RustService,
}

/// Billing and the ledger each have an inbox in the schema `ledger`, as the template has it.
pub(crate) struct Chain {
    pub(crate) orders: Service,
    pub(crate) billing: Service,
    pub(crate) ledger: Service,
    handling: Handling,
}

/// What `outbox restore --json` said.
#[derive(Debug)]
pub(crate) struct Restored {
    pub(crate) code: i32,
    pub(crate) document: Value,
    pub(crate) stderr: String,
}

impl Restored {
    /// The exit code, and the kind of each decision.
    pub(crate) fn verdict(&self) -> (i32, Vec<&str>) {
        let decisions = self.document["decisions"].as_array().unwrap_or_else(|| panic!("{self:?}"));
        (self.code, decisions.iter().map(|decision| decision["kind"].as_str().unwrap()).collect())
    }
}

pub(crate) async fn outbox() -> Service {
    Service::on("public", Database::new().await)
}

pub(crate) async fn sql(service: &Service, statements: &str) {
    sqlx::raw_sql(AssertSqlSafe(statements)).execute(&service.pool).await.unwrap();
}

/// Enqueues numbered events of the aggregate `TYPE-1`.
pub(crate) async fn enqueue(service: &Service, aggregate_type: &str, numbers: std::ops::RangeInclusive<i32>) {
    let enqueue = "SELECT outbox_enqueue($1, $1 || '-1', 'Placed', to_jsonb(n)) FROM generate_series($2::int, $3) AS n";
    let query = sqlx::query(enqueue).bind(aggregate_type).bind(numbers.start()).bind(numbers.end());
    query.execute(&service.pool).await.unwrap();
}

/// The numbers in a table's messages, in order.
pub(crate) async fn numbers(service: &Service, table: &str) -> Vec<i32> {
    let query = AssertSqlSafe(format!("SELECT (payload #>> '{{}}')::int FROM {table} ORDER BY id"));
    sqlx::query_scalar(query).fetch_all(&service.pool).await.unwrap()
}

pub(crate) async fn count(service: &Service, table: &str) -> i64 {
    let query = AssertSqlSafe(format!("SELECT count(*) FROM {table}"));
    sqlx::query_scalar(query).fetch_one(&service.pool).await.unwrap()
}

impl Chain {
    pub(crate) async fn new() -> Self {
        Self::with(Handling::Webhook).await
    }

    pub(crate) async fn with(handling: Handling) -> Self {
        let with_inbox = async |schema| Service::on(schema, Database::with_inbox(Postgres::Latest).await);
        let (orders, billing, ledger) = tokio::join!(outbox(), with_inbox("public"), with_inbox("ledger"));
        sql(&ledger, "CREATE TABLE public.booked (id serial, payload jsonb)").await;
        // Both are copies of one template.
        sql(&billing, "UPDATE ledger.outbox_identity SET source = 'billing-inbox'").await;
        sql(&ledger, "UPDATE ledger.outbox_identity SET source = 'ledger-inbox'").await;
        Self { orders, billing, ledger, handling }
    }

    /// A command with the URLs of all services.
    pub(crate) fn command(&self, service: &Service, words: &str) -> Command {
        let mut command = service.command(words);
        for (name, service) in [("ORDERS", &self.orders), ("BILLING", &self.billing), ("LEDGER", &self.ledger)] {
            command.env(format!("{name}_DATABASE_URL"), service.database.url());
        }
        command
    }

    /// Sends all that is due.
    pub(crate) async fn drain(&self, service: &Service, options: &str) {
        succeed(&mut self.command(service, &format!("run --drain --listen off {options}"))).await;
    }

    /// Brings these orders into billing's inbox.
    pub(crate) async fn order(&self, numbers: std::ops::RangeInclusive<i32>) {
        enqueue(&self.orders, "order", numbers).await;
        self.drain(&self.orders, &format!("--queue-url {ROUTE}")).await;
    }

    /// Lets billing issue an invoice with this body for each order `$1`, and the ledger book it.
    pub(crate) async fn settle(&self, invoice: &str) {
        let issue = format!("SELECT outbox_enqueue('invoice', 'invoice-1', 'Issued', {invoice})");
        self.handle(&self.billing, issue).await;
        self.drain(&self.billing, "--queue-url inbox:ledger@ledger").await;
        self.handle(&self.ledger, "INSERT INTO booked (payload) VALUES ($1)".to_owned()).await;
    }

    async fn handle(&self, service: &Service, effect: String) {
        if matches!(self.handling, Handling::RustService) {
            return functions::drain(service, &effect).await;
        }
        let (handler, pool) = (Handler::start(), service.pool.clone());
        handler.script(move |request| Reply::status(204).after(apply(pool.clone(), request.json(), effect.clone())));
        self.drain(service, &format!("--schema ledger --webhook {}", handler.url())).await;
    }

    /// A `pg_dump` of billing. `None` if the server's programs are not on this machine.
    pub(crate) async fn back_up(&self) -> Option<NamedTempFile> {
        let Some(programs) = programs_of(self.billing.database.url()).await else {
            assert!(std::env::var_os("CI").is_none(), "the server's pg_dump is missing");
            eprintln!("NOT TESTED with pg_dump: the server's programs are not on this machine");
            return None;
        };
        let (dump, mut command) = (NamedTempFile::new().unwrap(), Command::new(programs.join("pg_dump")));
        succeed(command.arg("--file").arg(dump.path()).arg(self.billing.database.url())).await;
        Some(dump)
    }

    /// Replaces billing's database with a new one from this dump.
    pub(crate) async fn load(&mut self, dump: &NamedTempFile) {
        self.billing = Service::empty("public").await;
        let url = self.billing.database.url();
        let mut psql = Command::new(programs_of(url).await.unwrap().join("psql"));
        succeed(psql.args(["-Xq", "--set=ON_ERROR_STOP=1", "--file"]).arg(dump.path()).arg(url)).await;
    }

    /// Takes away what billing's inboxes received with a higher number, which is faster than a dump.
    pub(crate) async fn lose_after(&self, schema: &str, number: i32) {
        let lose = format!(
            "WITH lost AS (DELETE FROM {schema}.outbox WHERE (payload #>> '{{}}')::int > {number} RETURNING id)
             DELETE FROM {schema}.outbox_received WHERE message_id IN (TABLE lost)"
        );
        sql(&self.billing, &lose).await;
    }

    pub(crate) fn restore_command(&self, options: &str) -> Command {
        self.command(&self.billing, &format!("restore --json --reason incident --yes --original {options}"))
    }

    pub(crate) async fn restore(&self, options: &str) -> Restored {
        restored(&mut self.restore_command(options)).await
    }
}

pub(crate) async fn restored(command: &mut Command) -> Restored {
    let Output { status, stdout, stderr } = run(command).await;
    let document = serde_json::from_slice(&stdout).unwrap_or_default();
    Restored { code: status.code().unwrap(), document, stderr: String::from_utf8(stderr).unwrap() }
}

async fn apply(pool: PgPool, event: Value, effect: String) {
    let mut tx = pool.begin().await.unwrap();
    let apply = sqlx::query_scalar("SELECT ledger.outbox_apply($1)").bind(event["idempotencykey"].as_str());
    if apply.fetch_one(&mut *tx).await.unwrap() {
        sqlx::query(AssertSqlSafe(effect)).bind(&event["data"]).execute(&mut *tx).await.unwrap();
    }
    tx.commit().await.unwrap();
}
