//! One run of the program, and what its queue accepted.

use std::collections::HashMap;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use tokio::process::{Child, Command};

use super::distance;
use bench_support::database::Database;
use bench_support::meter;
use bench_support::table::Table;
use test_support::eventually_within;
use test_support::sqs::{Receipt, Sqs};

const QUEUE: &str = "orders.fifo";

/// A program and its round trips.
#[derive(Clone)]
pub(crate) struct Setup {
    pub(crate) program: PathBuf,
    pub(crate) queue: Duration,
    pub(crate) database: Duration,
    pub(crate) dispatchers: usize,
    /// The URL of a webhook for the aggregate type `handled`.
    pub(crate) webhook: Option<String>,
    /// Half of the cores are busy with other work.
    pub(crate) has_competitor: bool,
}

/// The programs end with this value.
pub(crate) struct Run {
    programs: Vec<Child>,
    sqs: Sqs,
    accepted: Arc<Mutex<Accepted>>,
}

#[derive(Default)]
pub(crate) struct Accepted {
    pub(crate) messages: u64,
    pub(crate) requests: u64,
    /// The latest message of each aggregate, and when the queue confirms it.
    pub(crate) latest: HashMap<String, (i64, Instant)>,
    first: Option<Instant>,
    out_of_order: u64,
}

pub(crate) struct Drained {
    /// From the first request to the last response.
    pub(crate) seconds: f64,
    pub(crate) rate: f64,
    pub(crate) per_request: f64,
}

impl Setup {
    pub(crate) fn scenario(&self, name: &str) -> String {
        if self.has_competitor {
            format!("{name}, half of the cores taken")
        } else if self.database.is_zero() {
            name.to_owned()
        } else {
            format!("{name}, database {:?} away", self.database)
        }
    }

    pub(crate) fn instant(&self) -> Self {
        Self { queue: Duration::ZERO, ..self.clone() }
    }

    /// A database with this program's schema.
    pub(crate) async fn load(&self, table: &Table) -> Database {
        let database = Database::create("").await;
        assert!(self.command(database.url()).arg("migrate").status().await.unwrap().success());
        database.fill(table).await;
        database
    }

    pub(crate) fn start(&self, database: &Database) -> Run {
        let (sqs, accepted) = (Sqs::start(), Arc::<Mutex<Accepted>>::default());
        let url = sqs.create(QUEUE, &[]);
        let latency = self.queue;
        sqs.delay(latency);
        let (of_requests, of_entries) = (Arc::clone(&accepted), Arc::clone(&accepted));
        sqs.script(move |request| {
            of_requests.lock().unwrap().requests += u64::from(request.sends());
            None
        });
        sqs.keep(QUEUE, move |entry| {
            let (mut accepted, id, now) = (of_entries.lock().unwrap(), entry.outbox_id(), Instant::now());
            let before = accepted.latest.insert(entry.group.clone(), (id, now + latency));
            accepted.out_of_order += u64::from(before.is_some_and(|(before, _)| before >= id));
            accepted.messages += 1;
            accepted.first.get_or_insert(now);
            Receipt { message_id: format!("{id:036}"), sequence: format!("{id:020}"), is_copy: false }
        });
        let mut command = self.command(&distance::url(database.url(), self.database));
        command
            .args(["--log", "error", "run", "--listen", "off"])
            .envs([("AWS_ENDPOINT_URL", sqs.endpoint().as_str()), ("AWS_REGION", "us-east-1")])
            .envs([("AWS_ACCESS_KEY_ID", "bench"), ("AWS_SECRET_ACCESS_KEY", "bench")]);
        match &self.webhook {
            Some(webhook) => command.args(["--route", &format!("order={url},handled=webhook:{webhook}")]),
            None => command.args(["--queue-url", &url]),
        };
        let programs = (0..self.dispatchers).map(|_| command.spawn().unwrap()).collect();
        Run { programs, sqs, accepted }
    }

    /// Delivers a whole table.
    pub(crate) async fn drain(&self, table: &Table) -> Drained {
        let database = self.load(table).await;
        self.start(&database).drain(table).await
    }

    fn command(&self, url: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.env_clear().env("DATABASE_URL", url).stdout(Stdio::null()).kill_on_drop(true);
        command
    }
}

impl Run {
    /// Waits until the queue has all of the table.
    pub(crate) async fn drain(&self, table: &Table) -> Drained {
        self.until(|accepted| accepted.messages >= table.deliverable).await;

        let accepted = self.accepted();
        let last = accepted.latest.values().map(|(_, at)| *at).max().unwrap();
        let (seconds, messages) = ((last - accepted.first.unwrap()).as_secs_f64(), accepted.messages as f64);
        Drained { seconds, rate: messages / seconds, per_request: messages / accepted.requests as f64 }
    }

    /// The CPU time of all programs so far. Only Linux reports it.
    pub(crate) fn cpu_time(&self) -> Option<Duration> {
        self.programs.iter().map(|program| meter::cpu_time(program.id()?)).sum()
    }

    pub(crate) fn accepted(&self) -> MutexGuard<'_, Accepted> {
        self.sqs.forget();
        let accepted = self.accepted.lock().unwrap();
        assert_eq!(accepted.out_of_order, 0, "messages were sent twice or out of order");
        accepted
    }

    pub(crate) async fn until(&self, holds: impl Fn(&Accepted) -> bool) {
        eventually_within(Duration::from_mins(5), "the messages arrive", || async { holds(&self.accepted()) }).await;
    }
}
