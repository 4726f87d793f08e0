//! What a run costs: processor time of the dispatcher and of the server, and write-ahead log.
//!
//! `/proc` has the processor time, which only Linux has, and the server's only if it is on this machine.

use std::time::Duration;

use sqlx::{Connection as _, PgConnection};

/// Of `/proc/PID/stat`: `USER_HZ`, which is 100 on every common architecture.
const TICK: Duration = Duration::from_millis(10);

pub struct Meter {
    connection: PgConnection,
    /// The process that all others of the server belong to.
    server: Option<u32>,
}

#[derive(Clone, Copy)]
pub struct Reading {
    pub dispatcher: Option<Duration>,
    pub server: Option<Duration>,
    pub log_bytes: i64,
}

/// A process, as far as it matters here.
struct Process {
    parent: u32,
    own: Duration,
    /// Of its children that have ended.
    ended: Duration,
}

impl Process {
    fn read(id: u32) -> Option<Self> {
        let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
        // behind the name, which may hold anything: the third field and those that follow
        let fields: Vec<_> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let time = |first: usize| -> Option<Duration> {
            let ticks = fields.get(first)?.parse::<u32>().ok()? + fields.get(first + 1)?.parse::<u32>().ok()?;
            Some(TICK * ticks)
        };
        Some(Self { parent: fields.get(1)?.parse().ok()?, own: time(11)?, ended: time(13)? })
    }
}

/// The CPU time that a running process has used so far.
pub fn cpu_time(process_id: u32) -> Option<Duration> {
    Process::read(process_id).map(|process| process.own)
}

fn processes() -> impl Iterator<Item = u32> {
    let folder = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    folder.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Whether it is the server process of this id, which a container counts for itself.
fn is_backend(id: u32, backend: i32) -> bool {
    let read = |file: &str| std::fs::read_to_string(format!("/proc/{id}/{file}")).unwrap_or_default();
    let own_id = |line: &str| line.strip_prefix("NSpid:")?.split_whitespace().last()?.parse().ok();
    read("cmdline").starts_with("postgres:") && read("status").lines().find_map(own_id) == Some(backend)
}

impl Meter {
    pub async fn start() -> Self {
        let url = std::env::var("DATABASE_URL").expect("DATABASE_URL is not set: run `make bench`");
        let mut connection = PgConnection::connect(&url).await.unwrap();
        let backend: i32 = sqlx::query_scalar("SELECT pg_backend_pid()").fetch_one(&mut connection).await.unwrap();
        let server = processes().find(|id| is_backend(*id, backend)).and_then(Process::read).map(|found| found.parent);
        Self { connection, server }
    }

    /// All so far, of the dispatcher with this process id.
    pub async fn read(&mut self, dispatcher: Option<u32>) -> Reading {
        let position = "SELECT pg_wal_lsn_diff(pg_current_wal_lsn(), '0/0')::bigint";
        let log_bytes = sqlx::query_scalar(position).fetch_one(&mut self.connection).await.unwrap();
        let dispatcher = dispatcher.and_then(cpu_time);
        let server = self.server.and_then(|server| {
            let main = Process::read(server)?;
            let children = processes().filter_map(Process::read).filter(|process| process.parent == server);
            Some(main.own + main.ended + children.map(|process| process.own + process.ended).sum::<Duration>())
        });
        Reading { dispatcher, server, log_bytes }
    }
}
