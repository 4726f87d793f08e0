//! A database with a ledger, and the program `outbox` on it.

use std::collections::BTreeMap;
use std::process::{Output, Stdio};
use std::time::Duration;

use sqlx::PgPool;
use test_support::queue::localstack;
use test_support::wait::Watchdog;
use test_support::{Database, Postgres};
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use crate::entries::{self, Entry, LEDGER};

/// Below five minutes, so that no message leaves reconcile's in-flight allowance unnoticed.
const WAIT_TIMEOUT: Duration = Duration::from_mins(2);
/// A resend may wait out the deduplication window.
const COMMAND_TIMEOUT: Duration = Duration::from_mins(10);

pub(crate) struct Service {
    pub(crate) schema: &'static str,
    pub(crate) pool: PgPool,
    pub(crate) database: Database,
}

impl Service {
    pub(crate) async fn empty(schema: &'static str) -> Self {
        Self::on(schema, Database::unmigrated(Postgres::Latest).await)
    }

    pub(crate) fn on(schema: &'static str, database: Database) -> Self {
        Self { schema, pool: PgPool::connect_lazy(database.url()).unwrap(), database }
    }

    pub(crate) async fn install(schema: &'static str, migrate: &str) -> Self {
        let service = Self::empty(schema).await;
        service.ok(migrate).await;
        sqlx::query(LEDGER).execute(&service.pool).await.unwrap();
        service
    }

    pub(crate) fn command(&self, words: &str) -> Command {
        let mut command = test_support::program::async_command();
        command.args(words.split_whitespace()).stdin(Stdio::null()).env_clear();
        command.envs(test_support::program::FAKE_AWS);
        command.env("AWS_ENDPOINT_URL", localstack()).env("AWS_EC2_METADATA_DISABLED", "true");
        command.env("DATABASE_URL", self.database.url()).env("OUTBOX_SCHEMA", self.schema).env("OUTBOX_BY", "oncall");
        command
    }

    /// Runs a dispatcher or receiver until the result is dropped.
    pub(crate) fn spawn(&self, words: &str) -> Child {
        self.command(words).args(["--listen=off", "--log=error"]).stdout(Stdio::null()).spawn().unwrap()
    }

    /// Runs a command that must succeed. Returns its standard output, then its standard error.
    pub(crate) async fn ok(&self, words: &str) -> String {
        succeed(&mut self.command(words)).await
    }

    pub(crate) async fn ledger(&self) -> Vec<Entry> {
        entries::read(&self.pool).await
    }

    /// The database clock, in RFC 3339.
    pub(crate) async fn now(&self) -> String {
        sqlx::query_scalar("SELECT to_json(now()) #>> '{}'").fetch_one(&self.pool).await.unwrap()
    }
}

pub(crate) async fn run(command: &mut Command) -> Output {
    timeout(COMMAND_TIMEOUT, command.output()).await.expect("the command timed out").unwrap()
}

pub(crate) async fn succeed(command: &mut Command) -> String {
    let output = run(command).await;
    assert!(output.status.success(), "{:?}: {output:?}", command.as_std().get_args());
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// Polls less often than `eventually`, because a check reads a whole ledger or runs a command.
pub(crate) async fn wait_until(what: &str, mut check: impl AsyncFnMut() -> bool) {
    let mut watchdog = Watchdog::new(WAIT_TIMEOUT);
    while !check().await {
        assert!(!watchdog.has_expired().await, "timed out: {what}");
        sleep(Duration::from_millis(100)).await;
    }
}

/// Keeps the order within each account. There is none between accounts.
pub(crate) fn by_account(entries: impl IntoIterator<Item = Entry>) -> BTreeMap<i32, Vec<Entry>> {
    let mut accounts = BTreeMap::<_, Vec<_>>::new();
    for entry in entries {
        accounts.entry(entry.account).or_default().push(entry);
    }
    accounts
}
