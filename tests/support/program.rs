//! Runs the program `outbox`, and prepares the outboxes that it is run on.

use std::fmt;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

use ordered_outbox::internals::{self, Settlement, Verdict};
use ordered_outbox::{MessageId, Store};

use super::alone::share_machine;
use super::queue::localstack;
use super::{Database, kill, request};

/// What `tests/support/runner` sets, for a process that inherits no environment.
pub const FAKE_AWS: [(&str, &str); 3] =
    [("AWS_REGION", "us-east-1"), ("AWS_ACCESS_KEY_ID", "test"), ("AWS_SECRET_ACCESS_KEY", "test")];

/// Where the program is. Cargo says so only when it runs a test, since this is a crate of its own.
pub fn path() -> &'static str {
    static PATH: LazyLock<String> = LazyLock::new(|| {
        std::env::var("CARGO_BIN_EXE_outbox").expect("CARGO_BIN_EXE_outbox is not set: run this with `cargo test`")
    });
    &PATH
}

/// The program, for a test that needs its process or its pipes.
///
/// It inherits the environment, except for the developer's own `OUTBOX_` settings.
pub fn command() -> Command {
    share_machine();
    let mut command = Command::new(path());
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("OUTBOX_") {
            command.env_remove(name);
        }
    }
    command
}

/// Like [`command`], for tokio. The process is killed when its `Child` is dropped.
pub fn async_command() -> tokio::process::Command {
    let mut command = tokio::process::Command::from(command());
    command.kill_on_drop(true);
    command
}

/// The program, with nothing of the environment but what a test gives it.
pub struct Outbox {
    command: assert_cmd::Command,
}

impl Outbox {
    /// Without a database.
    pub fn new() -> Self {
        let mut command = assert_cmd::Command::from_std(command());
        // tests run side by side, and would all want the same port
        command.env_clear().env("OUTBOX_LISTEN", "127.0.0.1:0");
        // Without credentials, the AWS SDK would ask the address of the instance metadata.
        command.env("AWS_EC2_METADATA_DISABLED", "true");
        Self { command }
    }

    /// On this database.
    pub fn on(database: &Database) -> Self {
        Self::new().env("DATABASE_URL", database.url())
    }

    /// With the SQS stand-in of the tests.
    pub fn with_aws(self) -> Self {
        FAKE_AWS
            .iter()
            .fold(self.env("AWS_ENDPOINT_URL", &localstack()), |outbox, (name, value)| outbox.env(name, value))
    }

    /// With a variable.
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.command.env(name, value);
        self
    }

    /// With standard input.
    pub fn stdin(mut self, input: impl Into<Vec<u8>>) -> Self {
        self.command.write_stdin(input);
        self
    }

    /// Runs to its end.
    pub fn run(mut self, args: &[&str]) -> Ran {
        let output = self.command.args(args).output().unwrap();
        Ran {
            code: output.status.code().expect("the program ended by itself"),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        }
    }
}

/// What a run left behind.
pub struct Ran {
    /// Exit code.
    pub code: i32,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

impl Ran {
    /// Standard output as JSON.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error}: {self}"))
    }

    /// The error text of `--json`.
    pub fn json_error(&self) -> String {
        let error: serde_json::Value = serde_json::from_str(self.stderr.trim()).unwrap();
        error["error"].as_str().unwrap().to_owned()
    }
}

impl fmt::Display for Ran {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.stdout)?;
        for line in self.stderr.lines() {
            writeln!(f, "stderr: {line}")?;
        }
        write!(f, "exit {}", self.code)
    }
}

/// Times and ages, which differ from run to run, and all else that does.
pub fn filtered(assert: impl FnOnce()) {
    let mut settings = insta::Settings::clone_current();
    settings.add_filter(r"\d{4}-\d\d-\d\dT[\d:.]+(Z|\+00:00)", "TIME");
    settings.add_filter(r#"(seconds":)\d+\.\d+"#, "${1}SECONDS");
    settings.add_filter(r"\b\d+s( +\d+ | {2,}\w)", "AGE$1");
    settings.add_filter(r"(oldest undelivered +)\d+s", "${1}AGE");
    settings.add_filter(r"127\.0\.0\.1:\d+", "HOST:PORT");
    settings.add_filter(r"outbox_test_\w+", "DATABASE");
    settings.bind(assert);
}

/// Writes `NEWEST` for the newest schema version, so that a new migration changes no snapshot.
pub fn with_newest(output: &str) -> String {
    let newest = ordered_outbox::internals::known_version();
    let contexts = ["version ", "version       ", " to ", r#""from":"#, r#""to":"#];
    let replace = |text: String, before: &&str| text.replace(&format!("{before}{newest}"), &format!("{before}NEWEST"));
    contexts.iter().fold(output.to_owned(), replace)
}

/// A dead message of each aggregate, its head.
pub async fn die(store: &Store, error: &str) -> Vec<MessageId> {
    kill(store, |_| error.to_owned()).await
}

/// Publishes the head of each aggregate, as far as the database can know.
pub async fn publish_heads(store: &Store) {
    let claimed = internals::claim(store, &request("w1", 100)).await.unwrap().messages;
    let done = Verdict::Done { broker_message_id: Some("m-1".into()), broker_sequence: Some("42".into()) };
    let verdicts: Vec<_> = claimed.iter().map(|message| Settlement::tried(message, done.clone())).collect();
    internals::finalize(store, &verdicts).await.unwrap();
}

/// A file that is removed with this value.
pub struct TempFile(std::path::PathBuf);

impl TempFile {
    /// Holds `contents`.
    pub fn new(contents: impl AsRef<[u8]>) -> Self {
        let name = format!("outbox-test-{}-{:016x}", std::process::id(), rand::random::<u64>());
        let path = std::env::temp_dir().join(name);
        std::fs::write(&path, contents).unwrap();
        Self(path)
    }

    /// Where it is.
    pub fn path(&self) -> &str {
        Path::to_str(&self.0).unwrap()
    }
}

impl Drop for TempFile {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_file(&self.0) {
            eprintln!("{} was left behind: {error}", self.0.display());
        }
    }
}
