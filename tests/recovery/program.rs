//! The program, with the settings it has by default.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use test_support::sqs::Sqs;

/// Longer than the grace that it has.
const STOP: Duration = Duration::from_secs(35);

/// Where logs are kept.
pub(crate) fn folder() -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("recovery");
    std::fs::create_dir_all(&folder).unwrap();
    folder
}

/// An `outbox run`; killed with this value.
pub(crate) struct Program {
    command: Command,
    child: Child,
    pub(crate) log: PathBuf,
}

impl Program {
    /// Starts it; the setting says where the database is.
    pub(crate) fn start(name: &str, (variable, database): (&str, &str), sqs: &Sqs, queue_url: &str) -> Self {
        let log = folder().join(format!("{name}.log"));
        let mut command = test_support::program::command();
        command
            .args(["--json", "run", "--listen", "127.0.0.1:0", "--queue-url", queue_url])
            .env_remove("DATABASE_URL")
            .env(variable, database)
            .env("AWS_ENDPOINT_URL", sqs.endpoint())
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("AWS_REGION", "us-east-1")
            .env("AWS_ACCESS_KEY_ID", "test")
            .env("AWS_SECRET_ACCESS_KEY", "test")
            .stdout(Stdio::null())
            .stderr(File::create(&log).unwrap());
        let child = command.spawn().unwrap();
        Self { command, child, log }
    }

    /// After a [`stop`](Self::stop); the log continues.
    pub(crate) fn start_again(&mut self) {
        self.child = self.command.spawn().unwrap();
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    /// By SIGTERM, as an orchestrator does. It has to run still, and to end in order.
    pub(crate) async fn stop(&mut self) {
        assert!(self.is_running(), "it ended by itself; see {}", self.log.display());
        assert!(Command::new("kill").args(["-TERM", &self.child.id().to_string()]).status().unwrap().success());
        let began = Instant::now();
        while self.is_running() {
            assert!(began.elapsed() < STOP, "it does not stop; see {}", self.log.display());
            sleep(Duration::from_millis(20)).await;
        }
        let status = self.child.wait().unwrap();
        assert!(status.success(), "it ended with {status}; see {}", self.log.display());
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // already gone, if all went well
        let _gone = self.child.kill();
        let _reaped = self.child.wait();
    }
}
