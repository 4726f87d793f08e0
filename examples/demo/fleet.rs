//! The replicas of the dispatcher or of the consumer, one of which is killed.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use serde::Serialize;
use sqlx::{AssertSqlSafe, PgPool};
use tokio::process::{Child, Command};

use crate::board::Board;
use crate::outbox::Outbox;
use crate::queue::Queue;
use crate::scrape::Scrape;

pub(crate) const DISPATCHERS: usize = 2;
pub(crate) const CONSUMERS: usize = 2;

/// Short, so that the killed one's messages are taken over soon. `outbox.toml` has the consumer's.
const LEASE: &str = "8s";
/// That lease, and the time to catch up after it.
pub(crate) const RECOVERY: Duration = Duration::from_secs(10);
/// Longer than LocalStack sometimes stands still.
const PUBLISH_TIMEOUT: &str = "4s";
/// Few requests in flight make full ones: LocalStack answers them one after the other anyway.
const CONCURRENCY: &str = "2";
const ANY_PORT: &str = "127.0.0.1:0";

/// A process finishes what is in flight before it ends.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// Statements that a stopped process had sent still run to their end on the server.
const SETTLE: Duration = Duration::from_millis(100);

pub(crate) struct Fleet {
    table: String,
    /// Those that have not been killed.
    members: Mutex<Vec<Member>>,
}

struct Member {
    name: String,
    child: Child,
    log: PathBuf,
}

/// How a process exited.
#[derive(Clone, Serialize)]
pub(crate) struct End {
    pub(crate) name: String,
    pub(crate) status: String,
    pub(crate) ok: bool,
}

/// The one that was killed.
#[derive(Clone, Serialize)]
pub(crate) struct Kill {
    pub(crate) name: String,
    pub(crate) seconds: f64,
    pub(crate) delivered_before: u64,
    /// Rows it left `processing`.
    pub(crate) leases_left: i64,
}

impl Fleet {
    /// Starts `outbox run` processes, and waits until they dispatch.
    pub(crate) async fn dispatchers(outbox: &Outbox, queue: &Queue, logs: &Path, listen: &[String]) -> Result<Self> {
        let members =
            (0..DISPATCHERS).map(|index| {
                let name = format!("dispatcher-{}", index + 1);
                let mut command = outbox.command(&["run", "--queue-url", &queue.url, "--concurrency", CONCURRENCY]);
                command
                    .args(["--owner", &name, "--listen", listen.get(index).map_or(ANY_PORT, String::as_str)])
                    .args(["--lease", LEASE, "--publish-timeout", PUBLISH_TIMEOUT]);
                Member::start(name, command, logs)
            });
        Self::started(outbox, members.collect::<Result<_>>()?, "listen=").await
    }

    /// Starts this program as consumers, and waits until they receive.
    pub(crate) async fn consumers(inbox: &Outbox, queue: &Queue, logs: &Path, listen: &[String]) -> Result<Self> {
        let program = std::env::current_exe().context("cannot locate the current executable")?;
        let members = (0..CONSUMERS).map(|index| {
            let name = format!("consumer-{}", index + 1);
            let mut command = inbox.process(&program);
            command
                .args(["--consumer", &name])
                .env("QUEUE_URL", &queue.url)
                .env("LISTEN", listen.get(index).map_or(ANY_PORT, String::as_str));
            Member::start(name, command, logs)
        });
        Self::started(inbox, members.collect::<Result<_>>()?, "the service is dispatching").await
    }

    /// Waits until each member has logged this text.
    async fn started(table: &Outbox, members: Vec<Member>, text: &str) -> Result<Self> {
        let fleet = Self { table: table.table(), members: Mutex::new(members) };
        while !fleet.members().iter().all(|member| member.logged().contains(text)) {
            fleet.ensure_running()?;
            tokio::time::sleep(SETTLE).await;
        }
        Ok(fleet)
    }

    fn members(&self) -> MutexGuard<'_, Vec<Member>> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Kills a member that has leases: the one that has this aggregate, or else the most.
    ///
    /// It stops the process first, and reads what it holds then. A running one could finalize its last lease
    /// between the query and the kill, and the kill would prove nothing.
    pub(crate) async fn kill_a_holder(&self, aggregate: Option<&str>, pool: &PgPool, board: &Board) -> Result<Kill> {
        loop {
            if let Some((name, pid)) = self.holder(aggregate, pool).await? {
                signal(pid, "STOP").await?;
                tokio::time::sleep(SETTLE).await;

                let leases_left = self.leases(&name, pool).await?;
                if leases_left > 0 {
                    // Dropping its `Child` sends SIGKILL.
                    self.members().retain(|member| member.name != name);
                    board.state(&name, "killed");

                    let (seconds, delivered_before) = (board.elapsed().as_secs_f64(), board.delivered().total());
                    return Ok(Kill { name, seconds, delivered_before, leases_left });
                }
                signal(pid, "CONT").await?;
            }

            if board.delivered().total() >= board.expected() - 1 {
                bail!("everything was delivered before a process could be caught with a lease");
            }
            tokio::time::sleep(SETTLE / 10).await;
        }
    }

    /// The name and the process id of the member to kill. A lease owner is `NAME#SUFFIX`.
    async fn holder(&self, aggregate: Option<&str>, pool: &PgPool) -> Result<Option<(String, u32)>> {
        let owner: Option<String> = sqlx::query_scalar(AssertSqlSafe(format!(
            "SELECT split_part(lease_owner, '#', 1) FROM {} WHERE status = 'processing'
             GROUP BY 1 ORDER BY bool_or(aggregate_id = $1) DESC, count(*) DESC LIMIT 1",
            self.table
        )))
        .bind(aggregate)
        .fetch_optional(pool)
        .await
        .context("cannot query leases")?;

        let members = self.members();
        let member = members.iter().find(|member| Some(&member.name) == owner.as_ref());
        Ok(owner.zip(member.and_then(|member| member.child.id())))
    }

    async fn leases(&self, name: &str, pool: &PgPool) -> Result<i64> {
        sqlx::query_scalar(AssertSqlSafe(format!(
            "SELECT count(*) FROM {} WHERE status = 'processing' AND split_part(lease_owner, '#', 1) = $1",
            self.table
        )))
        .bind(name)
        .fetch_one(pool)
        .await
        .context("cannot count leases")
    }

    /// Returns only if a member exits by itself.
    pub(crate) async fn unexpected_end(&self) -> anyhow::Error {
        loop {
            if let Err(error) = self.ensure_running() {
                return error;
            }
            tokio::time::sleep(SETTLE).await;
        }
    }

    fn ensure_running(&self) -> Result<()> {
        for member in self.members().iter_mut() {
            if let Some(status) = member.child.try_wait()? {
                let logged = member.logged();
                let lines: Vec<_> = logged.lines().collect();
                let last_lines = lines[lines.len().saturating_sub(5)..].join("\n");
                return Err(anyhow!("{} exited unexpectedly with {status}:\n{last_lines}", member.name));
            }
        }
        Ok(())
    }

    /// The metrics of the first dispatcher that still runs.
    pub(crate) async fn scrape(&self) -> Result<Scrape> {
        let first = self.members().first().map(|member| (member.name.clone(), member.logged()));
        let (name, logged) = first.context("no process is left")?;
        let address = logged.split_whitespace().find_map(|field| field.strip_prefix("listen="));
        Scrape::of(&name, address.with_context(|| format!("{name} did not log its address"))?).await
    }

    /// Sends SIGTERM to all that still run, and waits for their end.
    pub(crate) async fn stop(self) -> Result<Vec<End>> {
        let mut ends = Vec::new();
        for Member { name, mut child, .. } in self.members.into_inner().unwrap_or_else(PoisonError::into_inner) {
            signal(child.id().with_context(|| format!("{name} has exited"))?, "TERM").await?;

            let status = tokio::time::timeout(STOP_TIMEOUT, child.wait())
                .await
                .with_context(|| format!("{name} did not exit within {STOP_TIMEOUT:?} of SIGTERM"))?;
            let ok = status.as_ref().is_ok_and(ExitStatus::success);
            let status = status.map_or_else(|error| error.to_string(), |status| status.to_string());
            ends.push(End { name, status, ok });
        }
        Ok(ends)
    }
}

impl Member {
    fn start(name: String, mut command: Command, logs: &Path) -> Result<Self> {
        let log = logs.join(format!("{name}.log"));
        let file = File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
        let child =
            command.stdout(file.try_clone()?).stderr(file).spawn().with_context(|| format!("cannot start {name}"))?;
        Ok(Self { name, child, log })
    }

    fn logged(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

/// By the command, since a signal by system call needs `unsafe` or another crate.
async fn signal(pid: u32, signal: &str) -> Result<()> {
    let status = Command::new("kill")
        .args([format!("-{signal}"), pid.to_string()])
        .stderr(Stdio::null())
        .status()
        .await
        .context("cannot run `kill`")?;
    ensure!(status.success(), "cannot send SIG{signal} to process {pid}");
    Ok(())
}
