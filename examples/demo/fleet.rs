//! The replicas of the dispatcher or of the consumer, and the signals that they get.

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
use crate::relay::Relays;

/// One is paused, one is killed, and one takes over from both.
pub(crate) const DISPATCHERS: usize = 3;
pub(crate) const CONSUMERS: usize = 2;

/// Short, so that the killed one's messages are taken over soon. `outbox.toml` has the consumer's.
const LEASE: &str = "8s";
/// That lease, and the time to catch up after it.
pub(crate) const RECOVERY: Duration = Duration::from_secs(10);
/// Longer than LocalStack sometimes stands still.
const PUBLISH_TIMEOUT: &str = "4s";
/// Few requests in flight make full ones: LocalStack answers them one after the other anyway.
const CONCURRENCY: &str = "2";
/// Short, so that the metrics show a gate that stands for only seconds.
const SAMPLE_INTERVAL: &str = "1s";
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
    is_paused: bool,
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

pub(crate) fn dispatcher_name(index: usize) -> String {
    format!("dispatcher-{}", index + 1)
}

impl Fleet {
    /// Starts an `outbox run` process for each relay, and waits until they dispatch.
    pub(crate) async fn dispatchers(
        outbox: &Outbox,
        queue: &Queue,
        relays: &Relays,
        logs: &Path,
        listen: &[String],
    ) -> Result<Self> {
        let file = logs.join("outbox.toml");
        std::fs::write(&file, include_str!("outbox.toml")).context("cannot write outbox.toml")?;

        let members = relays.endpoints.iter().enumerate().map(|(index, endpoint)| {
            let name = dispatcher_name(index);
            let mut command = outbox.command(&["run", "--service=shop", "--concurrency", CONCURRENCY]);
            command
                .env("OUTBOX_CONFIG", &file)
                .env("QUEUE_URL", &queue.url)
                .args(["--owner", &name, "--listen", listen.get(index).map_or(ANY_PORT, String::as_str)])
                .args(["--lease", LEASE, "--publish-timeout", PUBLISH_TIMEOUT, "--sample-interval", SAMPLE_INTERVAL])
                .env("AWS_ENDPOINT_URL", endpoint)
                .env_remove("AWS_ENDPOINT_URL_SQS");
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

    /// Sends SIGSTOP, and returns when the member's statements have ended.
    pub(crate) async fn pause(&self, name: &str) -> Result<()> {
        signal(self.set_paused(name, true)?, "STOP").await?;
        tokio::time::sleep(SETTLE).await;
        Ok(())
    }

    pub(crate) async fn resume(&self, name: &str) -> Result<()> {
        signal(self.set_paused(name, false)?, "CONT").await
    }

    /// Returns the member's process id.
    fn set_paused(&self, name: &str, is_paused: bool) -> Result<u32> {
        let mut members = self.members();
        let member = members.iter_mut().find(|member| member.name == name);
        let member = member.with_context(|| format!("{name} was killed"))?;

        member.is_paused = is_paused;
        member.child.id().with_context(|| format!("{name} has exited"))
    }

    /// Kills a member that has leases: the one that has this aggregate, or else the most.
    ///
    /// It stops the process first, and reads what it holds then. A running one could finalize its last lease
    /// between the query and the kill, and the kill would prove nothing.
    pub(crate) async fn kill_a_holder(&self, aggregate: Option<&str>, pool: &PgPool, board: &Board) -> Result<Kill> {
        loop {
            if let Some(name) = self.holder(aggregate, pool).await? {
                self.pause(&name).await?;

                let leases_left = self.leases(&name, pool).await?;
                if leases_left > 0 {
                    // Dropping its `Child` sends SIGKILL.
                    self.members().retain(|member| member.name != name);
                    board.state(&name, "killed");

                    let (seconds, delivered_before) = (board.elapsed().as_secs_f64(), board.delivered().total());
                    return Ok(Kill { name, seconds, delivered_before, leases_left });
                }
                self.resume(&name).await?;
            }

            if board.delivered().total() >= board.expected() - 1 {
                bail!("everything was delivered before a process could be caught with a lease");
            }
            tokio::time::sleep(SETTLE / 10).await;
        }
    }

    /// The member to kill, which is not a paused one. A lease owner is `NAME#SUFFIX`.
    async fn holder(&self, aggregate: Option<&str>, pool: &PgPool) -> Result<Option<String>> {
        let running: Vec<_> = self.members().iter().filter(|it| !it.is_paused).map(|it| it.name.clone()).collect();

        sqlx::query_scalar(AssertSqlSafe(format!(
            "SELECT split_part(lease_owner, '#', 1) FROM {}
             WHERE status = 'processing' AND split_part(lease_owner, '#', 1) = ANY ($2)
             GROUP BY 1 ORDER BY bool_or(aggregate_id = $1) DESC, count(*) DESC LIMIT 1",
            self.table
        )))
        .bind(aggregate)
        .bind(running)
        .fetch_optional(pool)
        .await
        .context("cannot query leases")
    }

    /// The number of messages that are leased to this member.
    pub(crate) async fn leases(&self, name: &str, pool: &PgPool) -> Result<i64> {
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

    /// The name of each member that is running, and where it serves its metrics.
    pub(crate) fn addresses(&self) -> Result<Vec<(String, String)>> {
        let with_address = |member: &Member| {
            let logged = member.logged();
            let address = logged.split_whitespace().find_map(|field| field.strip_prefix("listen="));
            let address = address.with_context(|| format!("{} did not log its address", member.name))?;
            Ok((member.name.clone(), address.to_owned()))
        };
        self.members().iter().filter(|member| !member.is_paused).map(with_address).collect()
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
        Ok(Self { name, child, log, is_paused: false })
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
