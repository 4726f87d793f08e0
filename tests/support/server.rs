//! A PostgreSQL of a test's own, from the programs of this machine: it can be set up, killed and started again.

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use sqlx::{Connection as _, PgConnection};

/// User and group `nobody`: PostgreSQL refuses to run as root.
const NOBODY: u32 = 65534;

/// Below the range from which outgoing connections get their ports: none of them takes it while the server is down.
const PORTS: std::ops::Range<u16> = 20_000..30_000;

/// For how long a start is tried again: what a killed server left behind has to end first.
const START: Duration = Duration::from_mins(2);

/// Stopped and removed with this value.
#[derive(Debug)]
pub struct Server {
    folder: PathBuf,
    programs: PathBuf,
    is_root: bool,
    port: u16,
}

impl Server {
    /// A data folder with the superuser `outbox`. Nothing runs yet.
    pub fn create(programs: PathBuf) -> Self {
        let server = Self::without_data(programs);
        let locale = ["--encoding=UTF8", "--locale=C"];
        server.run("initdb", &[&["--username=outbox", "--auth=trust", "--no-sync"], locale.as_slice()].concat());
        server
    }

    /// One with all that is in this one, which has to run. Once started, it follows this one and only reads.
    pub fn standby(&self) -> Self {
        let standby = Self::without_data(self.programs.clone());
        let port = format!("--port={}", self.port);
        let from = ["--host=127.0.0.1", &port, "--username=outbox", "--no-password"];
        standby.run(
            "pg_basebackup",
            &[&from, ["--checkpoint=fast", "--no-sync", "--write-recovery-conf"].as_slice()].concat(),
        );
        standby
    }

    /// A new server with a dump of this one's database `postgres`, which has to run. The new one is stopped.
    pub fn restored_from_dump(&self) -> Self {
        let restored = Self::create(self.programs.clone());
        restored.write("postgresql.conf", &fs::read_to_string(self.data().join("postgresql.conf")).unwrap());
        restored.start();
        let dump = restored.folder.join("dump");
        for (program, port, file) in
            [("pg_dump", self.port, "--file"), ("pg_restore", restored.port, "--exit-on-error")]
        {
            let url = format!("--dbname=postgres://outbox@127.0.0.1:{port}/postgres");
            let mut command = Command::new(self.programs.join(program));
            assert!(command.args([&url, "--format=custom", file]).arg(&dump).status().unwrap().success(), "{program}");
        }
        restored.shut_down();
        restored
    }

    /// Listens there from its next start.
    pub fn at_port(mut self, port: u16) -> Self {
        self.port = port;
        self
    }

    fn without_data(programs: PathBuf) -> Self {
        let folder = std::env::temp_dir().join(format!("outbox-postgres-{:016x}", rand::random::<u64>()));
        fs::create_dir(&folder).unwrap();
        let is_root = fs::metadata(&folder).unwrap().uid() == 0;
        let server = Self { folder, programs, is_root, port: free_port() };
        server.give(&server.folder);
        server
    }

    /// Where it listens, on 127.0.0.1.
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Writes a file of its data folder.
    pub fn write(&self, name: &str, text: &str) {
        let path = self.data().join(name);
        fs::write(&path, text).unwrap();
        // PostgreSQL refuses a key that others may read
        fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        self.give(&path);
    }

    /// Starts it and waits until it answers.
    pub fn start(&self) {
        let (log, port) = (self.folder.join("log"), format!("-p {}", self.port));
        let began = Instant::now();
        while !self.is_done("pg_ctl", &["start", "--wait", "--log", log.to_str().unwrap(), "--options", &port]) {
            assert!(began.elapsed() < START, "it does not start; see {}", log.display());
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Ends it at once, as a crash does: it has to recover when it starts again.
    pub fn stop(&self) {
        self.run("pg_ctl", &["stop", "--mode=immediate"]);
    }

    /// Ends it in order: nothing that was committed is lost.
    pub fn shut_down(&self) {
        self.run("pg_ctl", &["stop", "--mode=fast"]);
    }

    /// Makes a standby take writes, and waits until it does.
    pub fn promote(&self) {
        self.run("pg_ctl", &["promote"]);
    }

    /// Ends its first process by SIGKILL. The others notice by themselves.
    pub fn kill(&self) {
        let pid = fs::read_to_string(self.data().join("postmaster.pid")).unwrap();
        kill(pid.lines().next().unwrap());
    }

    fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// To whom PostgreSQL runs as.
    fn give(&self, path: &Path) {
        if self.is_root {
            chown(path, Some(NOBODY), Some(NOBODY)).unwrap();
        }
    }

    fn run(&self, program: &str, args: &[&str]) {
        assert!(self.is_done(program, args), "{program} failed; see {}", self.folder.display());
    }

    fn is_done(&self, program: &str, args: &[&str]) -> bool {
        let mut command = Command::new(self.programs.join(program));
        command.args(args).arg("--pgdata").arg(self.data()).current_dir("/").stdin(Stdio::null()).stdout(Stdio::null());
        if self.is_root {
            command.uid(NOBODY).gid(NOBODY);
        }
        command.status().unwrap().success()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // it may be down just then
        let _stopped =
            self.data().join("postmaster.pid").exists() && self.is_done("pg_ctl", &["stop", "--mode=immediate"]);
        if let Err(error) = fs::remove_dir_all(&self.folder) {
            eprintln!("{} was left behind: {error}", self.folder.display());
        }
    }
}

/// SIGKILL to this process.
pub fn kill(pid: &str) {
    // it may have ended by itself
    let _status = Command::new("kill").args(["-KILL", pid]).stderr(Stdio::null()).status().unwrap();
}

/// One that nobody listens on.
pub fn free_port() -> u16 {
    let is_free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
    std::iter::repeat_with(|| rand::random_range(PORTS)).find(is_free).unwrap()
}

/// The folder of the programs of a PostgreSQL of this machine's packages, the newest.
pub fn installed() -> Option<PathBuf> {
    let folders = ["/usr/lib/postgresql/MAJOR/bin", "/usr/pgsql-MAJOR/bin", "/opt/homebrew/opt/postgresql@MAJOR/bin"];
    let newest_first =
        (15..=19).rev().flat_map(|major| folders.map(|folder| folder.replace("MAJOR", &major.to_string())));
    newest_first.map(PathBuf::from).find(|folder| folder.join("initdb").exists())
}

/// The folder of the programs that the server at this URL runs by, if that is on this machine.
pub async fn programs_of(url: &str) -> Option<PathBuf> {
    let mut connection = PgConnection::connect(url).await.unwrap();
    let folder: String = sqlx::query_scalar("SELECT setting FROM pg_config() WHERE name = 'BINDIR'")
        .fetch_one(&mut connection)
        .await
        .unwrap();
    Some(PathBuf::from(folder)).filter(|folder| folder.join("initdb").exists())
}
