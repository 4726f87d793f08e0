//! How each peer is loaded and started.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use tokio::process::{Child, Command};

use super::naive;
use super::scenario::Load;
use super::witness::Witness;
use bench_support::database::{Database, execute};
use test_support::sqs::goes_by_topics;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) name: &'static str,
    /// The file that knows its tables.
    module: &'static str,
    program: Program,
    /// Each is tried once per scenario, and the best is measured.
    pub(crate) settings: &'static [&'static str],
}

#[derive(Debug, PartialEq, Eq)]
enum Program {
    Outbox,
    /// To a topic that takes the place of the queue.
    OutboxToTopic,
    NaiveLoop,
    Node,
}

/// What the others are compared with comes first.
const PEERS: &[Peer] = &[
    Peer { name: "outbox run", module: "outbox", program: Program::Outbox, settings: &["defaults"] },
    Peer { name: "outbox run, to a topic", module: "outbox", program: Program::OutboxToTopic, settings: &["defaults"] },
    Peer { name: "naive loop", module: "outbox", program: Program::NaiveLoop, settings: &["workers=4", "workers=16"] },
    Peer {
        name: "pg-boss",
        module: "pg-boss",
        program: Program::Node,
        settings: &["workers=1&batch=1000", "workers=2&batch=1000", "workers=2&batch=5000", "workers=4&batch=1000"],
    },
];

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("benches/peers")
}

pub(crate) fn are_installed() -> bool {
    folder().join("node_modules").exists()
}

impl Peer {
    /// Those that `PEERS` names, and the first; or else all. With `DESTINATION=topic` those that can send to one, and else none of them.
    pub(crate) fn all() -> impl Iterator<Item = &'static Self> {
        if goes_by_topics() {
            return PEERS[..2].iter().collect::<Vec<_>>().into_iter();
        }
        let asked = std::env::var("PEERS").unwrap_or_default();
        let is_asked = move |peer: &Self| asked.split(',').any(|name| name == peer.module || name == peer.name);
        let some = PEERS.iter().any(&is_asked);
        PEERS
            .iter()
            .enumerate()
            .filter(move |(place, peer)| {
                *place == 0 || peer.program != Program::OutboxToTopic && (!some || is_asked(peer))
            })
            .map(|(_, peer)| peer)
            .collect::<Vec<_>>()
            .into_iter()
    }

    /// A database with its tables, filled.
    pub(crate) async fn load(&self, load: &Load) -> Database {
        let database = Database::create("").await;
        if self.module == "outbox" {
            let migrated = outbox(&database).arg("migrate").stdout(Stdio::null()).status().await.unwrap();
            assert!(migrated.success(), "`outbox migrate` failed");
        }
        let loaded = self.script("load", &database).arg(serde_json::to_string(load).unwrap()).status().await.unwrap();
        assert!(loaded.success(), "{} could not be loaded", self.name);
        let mut connection = database.connection().await;
        execute(&mut connection, "VACUUM (ANALYZE)").await;
        execute(&mut connection, "CHECKPOINT").await;
        database
    }

    /// Delivers to the witness.
    pub(crate) fn start(&self, setting: &str, database: &Database, witness: &Witness) -> Child {
        let mut command = match self.program {
            Program::Outbox | Program::OutboxToTopic => {
                let to_topic = self.program == Program::OutboxToTopic;
                let place = if to_topic { witness.topic_arn() } else { witness.queue_url() };
                let mut command = outbox(database);
                command.args(["--log", "error", "run", "--listen", "off", "--queue-url", &place]);
                command
            }
            Program::NaiveLoop => {
                let mut command = command(&std::env::current_exe().unwrap(), database);
                command.arg(naive::ARGUMENT);
                command
            }
            Program::Node => self.script("run", database),
        };
        command
            .env("SETTING", setting)
            .envs([("AWS_ENDPOINT_URL", witness.endpoint()), ("QUEUE_URL", witness.queue_url())])
            .envs([("AWS_REGION", "us-east-1"), ("AWS_ACCESS_KEY_ID", "bench"), ("AWS_SECRET_ACCESS_KEY", "bench")])
            .stdout(Stdio::null())
            .spawn()
            .unwrap()
    }

    /// Writes messages as it is asked to.
    pub(crate) fn produce(&self, database: &Database) -> Child {
        self.script("produce", database).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap()
    }

    fn script(&self, what: &str, database: &Database) -> Command {
        let mut command = command(Path::new("node"), database);
        // Without it, the system's own Node.js would run, which is often older.
        command.env("PATH", std::env::var_os("PATH").unwrap());
        command.arg(folder().join("main.mjs")).args([self.module, what]);
        command
    }
}

fn outbox(database: &Database) -> Command {
    command(Path::new(env!("CARGO_BIN_EXE_outbox")), database)
}

/// With nothing of our own environment that could change what it does.
fn command(program: &Path, database: &Database) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("DATABASE_URL", database.url()).env("NODE_ENV", "production").kill_on_drop(true);
    command
}
