//! A PostgreSQL server that lives as long as this process.

use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use sqlx::{Connection as _, PgConnection};
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::{sleep, timeout};
use url::Url;

use super::binaries;
use super::folder::Folder;

/// Random, so that two projects can start at once. Systems give higher ports to outgoing connections.
const PORTS: Range<u16> = 20_000..32_000;
const START_TIMEOUT: Duration = Duration::from_mins(1);
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// The first that the system has. In `C`, `lower` and `ILIKE` know only ASCII letters.
const LOCALES: [&str; 3] = ["C.UTF-8", "en_US.UTF-8", "C"];
/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

/// Runs its arguments, and sends them SIGINT (a fast shutdown) once standard input is closed. That
/// happens however this process ends, even by SIGKILL.
const UNTIL_INPUT_ENDS: &str = r#"exec 3<&0; { read -r _ <&3; kill -INT 0; } & exec "$@" 3<&- </dev/null"#;

pub(super) struct Server {
    pub(super) url: String,
    binaries: PathBuf,
    data: PathBuf,
    log: PathBuf,
    process: Child,
    lifeline: Option<ChildStdin>,
}

impl Server {
    /// Creates the data if there is none. The server listens on loopback, and needs a password.
    pub(super) async fn start(folder: &Folder, binaries: Option<&Path>) -> anyhow::Result<Self> {
        let data = std::path::absolute(folder.join("postgres"))?;
        let major = fs::read_to_string(data.join("PG_VERSION")).ok().and_then(|text| text.trim().parse().ok());
        let binaries = binaries::find(binaries, major)?;
        let last = folder.database_url().and_then(|url| Url::parse(&url).ok());
        let password = last.as_ref().and_then(Url::password).map(str::to_owned);
        ensure!(
            major.is_none() || password.is_some(),
            "the password of {} is lost: delete that folder to start empty",
            data.display()
        );
        let password = password.unwrap_or_else(|| format!("{:016x}", rand::random::<u64>()));
        if let Some(url) = &last {
            stop_predecessor(&data, url.as_str()).await;
        }
        let port = free_port(last.and_then(|url| url.port()).unwrap_or_else(|| rand::random_range(PORTS)))?;
        let url = format!("postgres://postgres:{password}@127.0.0.1:{port}/postgres");
        folder.set_database_url(&url)?;
        if major.is_none() {
            create(&binaries, folder, &data, &password).await?;
        }

        let log = folder.write("postgres.log", "")?;
        let mut command = unprivileged("/bin/sh");
        command.args(["-c", UNTIL_INPUT_ENDS, "sh"]).arg(binaries.join("postgres")).arg("-D").arg(&data);
        command.args(["-h", "127.0.0.1", "-p", &port.to_string(), "-k", "", "-N", "500"]);
        // In a process group of its own, it outlasts Ctrl-C until the dispatchers have finished.
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(File::create(&log)?);
        let mut process = command.spawn().context("start PostgreSQL")?;
        let mut server = Self { url: url.clone(), binaries, data, log, lifeline: process.stdin.take(), process };
        let accepting = timeout(START_TIMEOUT, async {
            while PgConnection::connect(&url).await.is_err() {
                sleep(Duration::from_millis(50)).await;
            }
        });
        tokio::select! {
            ready = accepting => ready.map_err(|_| server.failure("accepts no connections"))?,
            _ = server.process.wait() => return Err(server.failure("did not start")),
        }
        Ok(server)
    }

    /// Creates a database unless it exists, and returns its URL.
    pub(super) async fn database(&self, name: &str) -> anyhow::Result<String> {
        const DUPLICATE_DATABASE: &str = "42P04";
        let create = sqlx::AssertSqlSafe(format!("CREATE DATABASE {}", crate::store::quoted(name)));
        let mut connection = PgConnection::connect(&self.url).await?;
        match sqlx::raw_sql(create).execute(&mut connection).await {
            Err(sqlx::Error::Database(error)) if error.code().as_deref() == Some(DUPLICATE_DATABASE) => {}
            created => created.map(drop).with_context(|| format!("create the database {name}"))?,
        }
        // A Rust service reads this, and leaves its queues and routes to us. Unlike a variable, it cannot
        // reach production by mistake.
        let mark = sqlx::AssertSqlSafe(format!("ALTER DATABASE {} SET outbox.dev = on", crate::store::quoted(name)));
        sqlx::raw_sql(mark).execute(&mut connection).await?;
        Ok(Url::parse(&self.url)?.join(name)?.into())
    }

    /// The server's own psql, if `PATH` has none.
    pub(super) fn psql(&self) -> Option<PathBuf> {
        let is_on_path = binaries::on_path().iter().any(|folder| folder.join("psql").is_file());
        Some(self.binaries.join("psql")).filter(|psql| !is_on_path && psql.is_file())
    }

    /// Stops the server after `work`. Fails if the server ends first, or loses its data.
    pub(super) async fn during(mut self, work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
        let deleted = async {
            while self.data.exists() {
                sleep(Duration::from_secs(1)).await;
            }
        };
        let mut result = tokio::select! {
            result = work => result,
            () = deleted => Ok(()),
            _ = self.process.wait() => Err(self.failure("has stopped")),
        };
        // Any other failure is only its consequence.
        if !self.data.exists() {
            result = Err(anyhow!("{} was deleted: start again for an empty database", self.data.display()));
        }
        drop(self.lifeline.take());
        let stopped = timeout(STOP_TIMEOUT, self.process.wait()).await;
        result.and(stopped.map(drop).map_err(|_| self.failure("is still shutting down")))
    }

    fn failure(&self, what: &str) -> anyhow::Error {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        // Other lines can quote a payload.
        let cause = log.lines().rfind(|line| line.contains("FATAL:")).map(|line| format!(" ({line})"));
        anyhow!("PostgreSQL {what}{}: see {}", cause.unwrap_or_default(), self.log.display())
    }
}

/// The driver and the server take defaults from `PGSSLMODE`, `PGOPTIONS` and the like, which are meant
/// for another server. A process cannot safely change its own environment, so it replaces itself.
pub(super) fn drop_foreign_settings() -> anyhow::Result<()> {
    let foreign = std::env::vars_os().map(|(name, _)| name).filter(|name| name.as_encoded_bytes().starts_with(b"PG"));
    let foreign: Vec<_> = foreign.collect();
    if foreign.is_empty() {
        return Ok(());
    }
    let mut command = std::process::Command::new(std::env::current_exe().context("find this program")?);
    for name in foreign {
        command.env_remove(name);
    }
    Err(command.args(std::env::args_os().skip(1)).exec()).context("start again without the PG* variables: unset them")
}

/// After a SIGKILL, the last run's server is still shutting down, or does not know that it should.
async fn stop_predecessor(data: &Path, url: &str) {
    let running = || {
        let pid = fs::read_to_string(data.join("postmaster.pid")).ok()?.lines().next()?.parse().ok()?;
        Pid::from_raw(pid).filter(|pid| test_kill_process(*pid).is_ok())
    };
    let stopping = async {
        while let Some(pid) = running() {
            // The id may be another program's by now, but only our server knows the password.
            if PgConnection::connect(url).await.is_ok() {
                kill_process(pid, Signal::INT).ok();
            }
            sleep(Duration::from_millis(50)).await;
        }
    };
    // PostgreSQL itself reports a server that is in the way.
    timeout(STOP_TIMEOUT / 3, stopping).await.ok();
}

/// Builds the data under another name, so that an interrupted run leaves nothing half done.
async fn create(binaries: &Path, folder: &Folder, data: &Path, password: &str) -> anyhow::Result<()> {
    let (draft, password_file) =
        (data.with_extension("new"), std::path::absolute(folder.write("password", password)?)?);
    fs::remove_dir_all(&draft).ok();
    fs::create_dir(&draft).with_context(|| format!("create {}", draft.display()))?;

    let owner = is_root().then_some(NOBODY);
    for path in [&draft, &password_file] {
        chown(path, owner, owner).with_context(|| format!("give {} to the user nobody", path.display()))?;
    }

    let initdb = async |locale| {
        let mut initdb = unprivileged(binaries.join("initdb"));
        initdb.args([
            "--username=postgres",
            "--auth=scram-sha-256",
            "--encoding=UTF8",
            "--no-sync",
            "--locale",
            locale,
        ]);
        initdb.arg("--pwfile").arg(&password_file).arg(&draft).stdin(Stdio::null()).kill_on_drop(true).output().await
    };

    let mut output = initdb(LOCALES[0]).await;
    for locale in &LOCALES[1..] {
        if output.as_ref().is_ok_and(|output| String::from_utf8_lossy(&output.stderr).contains("invalid locale")) {
            output = initdb(locale).await;
        }
    }
    fs::remove_file(password_file).ok();

    let cause = match output {
        Ok(output) if output.status.success() => {
            return fs::rename(&draft, data).with_context(|| format!("delete {} to start empty", data.display()));
        }
        Ok(output) => String::from_utf8_lossy(&output.stderr).lines().next().unwrap_or_default().to_owned(),
        Err(error) => error.to_string(),
    };
    let remedy = if is_root() {
        format!(
            "for root, PostgreSQL runs as nobody, who needs access to that folder and to {}; or run this as another user",
            binaries.display()
        )
    } else {
        "choose another --data-dir or --postgres-bin".to_owned()
    };
    Err(anyhow!("PostgreSQL could not create {} ({cause}): {remedy}", data.display()))
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

fn unprivileged(program: impl AsRef<Path>) -> Command {
    let mut command = Command::new(program.as_ref());
    // On macOS, the server needs a valid locale to start.
    command.current_dir("/").env("LC_ALL", "C");
    if is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    command
}

/// Keeps the last port if it can, so that a handler's settings stay valid.
fn free_port(wanted: u16) -> anyhow::Result<u16> {
    let listener =
        TcpListener::bind((Ipv4Addr::LOCALHOST, wanted)).or_else(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)));
    Ok(listener.context("find a free port on 127.0.0.1")?.local_addr()?.port())
}
