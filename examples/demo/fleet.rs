//! A group of `outbox run` or `outbox receive` processes, one of which is killed.

use std::convert::Infallible;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use futures::future::select_all;
use serde::Serialize;
use sqlx::{AssertSqlSafe, PgPool};
use tokio::process::{Child, Command};
use tokio::sync::oneshot;

use crate::board::Board;
use crate::outbox::Outbox;
use crate::queue::Queue;
use crate::scrape::Scrape;

pub(crate) const DISPATCHERS: usize = 2;
pub(crate) const RECEIVERS: usize = 2;
/// Short, so that the killed one's messages are taken over while the audience still watches.
const LEASE: &str = "8s";
/// Longer than LocalStack sometimes stands still.
const PUBLISH_TIMEOUT: &str = "4s";
const POLL_INTERVAL: &str = "200ms";
/// Few requests in flight make full ones: LocalStack answers them one after the other anyway.
const CONCURRENCY: &str = "2";
const VISIBILITY_TIMEOUT: &str = "8s";
/// A dispatcher finishes what is in flight before it ends.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// Statements that a stopped process had sent still run to their end on the server.
const SETTLE: Duration = Duration::from_millis(100);

pub(crate) struct Fleet {
    table: String,
    members: Vec<Member>,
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
    pub(crate) fn dispatchers(outbox: &Outbox, queue: &Queue, logs: &Path, listen: &[String]) -> Result<Self> {
        let members = (0..DISPATCHERS).map(|index| {
            let command = outbox.command(&["run", "--queue-url", &queue.url, "--concurrency", CONCURRENCY]);
            Member::start(format!("dispatcher-{}", index + 1), command, logs, listen.get(index))
        });
        Ok(Self { table: outbox.table(), members: members.collect::<Result<_>>()? })
    }

    pub(crate) fn receivers(
        inbox: &Outbox,
        queue: &Queue,
        webhook: &str,
        logs: &Path,
        listen: &[String],
    ) -> Result<Self> {
        let members = (0..RECEIVERS).map(|index| {
            let mut command = inbox.command(&["receive", "--queue-url", &queue.url, "--webhook", webhook]);
            command.args(["--visibility-timeout", VISIBILITY_TIMEOUT]);
            Member::start(format!("receiver-{}", index + 1), command, logs, listen.get(index))
        });
        Ok(Self { table: inbox.table(), members: members.collect::<Result<_>>()? })
    }

    /// Kills one when `trigger` completes, preferably the one that has the aggregate it returns.
    /// Then watches the others, none of which may exit.
    pub(crate) async fn lose_one(
        &mut self,
        trigger: impl Future<Output = Result<Option<String>>>,
        pool: &PgPool,
        board: &Board,
        killed: oneshot::Sender<Kill>,
    ) -> Result<Infallible> {
        let aggregate = tokio::select! {
            aggregate = trigger => aggregate?,
            error = self.unexpected_end() => return Err(error),
        };
        let kill = self.kill_a_holder(aggregate.as_deref(), pool, board).await?;
        board.state(&kill.name, "killed");
        board.say(&format!("SIGKILL to {}, which held {} leases", kill.name, kill.leases_left));
        ensure!(killed.send(kill).is_ok(), "the scenario stopped before the kill");
        Err(self.unexpected_end().await)
    }

    /// Stops the process first and reads what it holds then: a running one could finalize its last lease between
    /// the look and the kill, and the kill would prove nothing.
    async fn kill_a_holder(&mut self, aggregate: Option<&str>, pool: &PgPool, board: &Board) -> Result<Kill> {
        loop {
            if let Some(place) = self.holder(aggregate, pool).await? {
                let member = &mut self.members[place];
                member.signal("STOP").await?;
                tokio::time::sleep(SETTLE).await;
                let leases_left = member.leases(&self.table, pool).await?;
                if leases_left > 0 {
                    let (seconds, delivered_before) = (board.elapsed().as_secs_f64(), board.delivered().total());
                    member.child.kill().await.with_context(|| format!("cannot kill {}", member.name))?;
                    let name = self.members.remove(place).name;
                    return Ok(Kill { name, seconds, delivered_before, leases_left });
                }
                member.signal("CONT").await?;
            }
            if board.delivered().total() >= board.expected() - 1 {
                bail!("everything was delivered before a process could be caught with a lease");
            }
            tokio::time::sleep(SETTLE / 10).await;
        }
    }

    /// The one that has this aggregate, or else the most leases. A lease owner is `NAME#SUFFIX`.
    async fn holder(&self, aggregate: Option<&str>, pool: &PgPool) -> Result<Option<usize>> {
        let owner: Option<String> = sqlx::query_scalar(AssertSqlSafe(format!(
            "SELECT split_part(lease_owner, '#', 1) FROM {} WHERE status = 'processing'
             GROUP BY 1 ORDER BY bool_or(aggregate_id = $1) DESC, count(*) DESC LIMIT 1",
            self.table
        )))
        .bind(aggregate)
        .fetch_optional(pool)
        .await
        .context("cannot query leases")?;
        Ok(self.members.iter().position(|member| Some(&member.name) == owner.as_ref()))
    }

    async fn unexpected_end(&mut self) -> anyhow::Error {
        let waits = self.members.iter_mut().map(|member| {
            Box::pin(async move {
                let status = member.child.wait().await;
                anyhow!("{} exited unexpectedly with {}:\n{}", member.name, describe(status), tail(&member.log))
            })
        });
        select_all(waits).await.0
    }

    /// The metrics of the first one that still runs.
    pub(crate) async fn scrape(&self) -> Result<Scrape> {
        let Member { name, log, .. } = self.members.first().context("no process is left")?;
        let logged = std::fs::read_to_string(log).with_context(|| format!("cannot read {}", log.display()))?;
        let address = logged.split_whitespace().find_map(|field| field.strip_prefix("listen="));
        Scrape::of(name, address.with_context(|| format!("{name} did not log its address"))?).await
    }

    /// SIGTERM to all that still run; waits for their end.
    pub(crate) async fn stop(&mut self) -> Result<Vec<End>> {
        for member in &self.members {
            member.signal("TERM").await?;
        }
        let mut ends = Vec::new();
        for member in &mut self.members {
            let status = tokio::time::timeout(STOP_TIMEOUT, member.child.wait())
                .await
                .with_context(|| format!("{} did not exit within {STOP_TIMEOUT:?} of SIGTERM", member.name))?;
            let ok = status.as_ref().is_ok_and(ExitStatus::success);
            ends.push(End { name: member.name.clone(), status: describe(status), ok });
        }
        Ok(ends)
    }
}

impl Member {
    fn start(name: String, mut command: Command, logs: &Path, listen: Option<&String>) -> Result<Self> {
        let log = logs.join(format!("{name}.log"));
        let file = File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
        let child = command
            .args(["--owner", &name, "--listen", listen.map_or("127.0.0.1:0", String::as_str)])
            .args(["--lease", LEASE, "--publish-timeout", PUBLISH_TIMEOUT])
            .args(["--poll-interval", POLL_INTERVAL])
            .stdout(file.try_clone()?)
            .stderr(file)
            .spawn()
            .with_context(|| format!("cannot start {name}"))?;
        Ok(Self { name, child, log })
    }

    async fn leases(&self, table: &str, pool: &PgPool) -> Result<i64> {
        sqlx::query_scalar(AssertSqlSafe(format!(
            "SELECT count(*) FROM {table} WHERE status = 'processing' AND split_part(lease_owner, '#', 1) = $1"
        )))
        .bind(&self.name)
        .fetch_one(pool)
        .await
        .context("cannot count leases")
    }

    /// By the command, since a signal by system call needs `unsafe` or another crate.
    async fn signal(&self, signal: &str) -> Result<()> {
        let pid = self.child.id().with_context(|| format!("{} has exited", self.name))?;
        let status = Command::new("kill")
            .args([format!("-{signal}"), pid.to_string()])
            .stderr(Stdio::null())
            .status()
            .await
            .context("cannot run `kill`")?;
        ensure!(status.success(), "cannot send SIG{signal} to {}", self.name);
        Ok(())
    }
}

fn describe(status: std::io::Result<ExitStatus>) -> String {
    status.map_or_else(|error| error.to_string(), |status| status.to_string())
}

fn tail(log: &Path) -> String {
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<_> = text.lines().collect();
    lines[lines.len().saturating_sub(5)..].join("\n")
}
