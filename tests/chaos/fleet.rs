//! The dispatchers: `outbox run` processes, each with links of its own, started again whenever they end.

use std::fs::File;
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tokio::time::Instant;

use crate::history;
use crate::network::Network;
use test_support::eventually_within;
use test_support::link::Link;
use test_support::sqs::goes_by_topics;

/// Messages behind each other in one claim: none, a few, many, as many as by default.
const RUN_LENGTHS: [&str; 4] = ["1", "5", "20", "50"];

pub(crate) const LEASE: Duration = Duration::from_secs(5);
pub(crate) const PUBLISH_TIMEOUT: Duration = Duration::from_secs(2);

/// After so many attempts a message is dead: few, so that some are.
pub(crate) const MAX_ATTEMPTS: i32 = 2;

/// Short waits, so that much happens in little time.
const SETTINGS: [&str; 15] = [
    "--lease=5s",
    "--publish-timeout=2s",
    "--max-attempts=2",
    "--poll-interval=200ms",
    "--backoff-base=100ms",
    "--backoff-cap=1s",
    "--breaker-base=200ms",
    "--breaker-cap=2s",
    "--sample-interval=5s",
    "--shutdown-grace=10s",
    "--listen=127.0.0.1:0",
    "--batch-size=40",
    "--concurrency=4",
    "--database-connections=4",
    "--retention=5m",
];

/// A process is started again after so long at the earliest.
const PAUSE: Duration = Duration::from_millis(500);

/// The links of one dispatcher.
pub(crate) struct Links {
    pub(crate) database: Link,
    pub(crate) queue: Link,
}

impl Links {
    /// From this address to the ports of the two servers.
    pub(crate) async fn new(from: Ipv4Addr, database: u16, queue: u16) -> Self {
        Self { database: Link::new(from, database).await, queue: Link::new(from, queue).await }
    }
}

/// A process. Its name, `SLOT-NTH`, is its owner of leases, its access key and its mark in the database.
struct Member {
    name: String,
    child: Child,
    started: Instant,
    log: PathBuf,
    is_told_to_stop: bool,
}

/// Ends with its value.
pub(crate) struct Fleet<'a> {
    links: &'a [Links],
    /// Where each has a network of its own.
    network: Option<&'a Network>,
    /// What makes a process believe another time, if that is installed.
    faketime: Option<PathBuf>,
    members: Vec<Member>,
    folder: &'a Path,
    starts: usize,
    /// Starts that were refused, since something was down.
    pub(crate) refused: usize,
    /// Ends that nobody had a hand in.
    pub(crate) crashes: Vec<String>,
}

/// The library of Debian's `faketime`.
fn installed_faketime() -> Option<PathBuf> {
    let folders = std::fs::read_dir("/usr/lib").ok()?;
    let libraries = folders.map(|folder| folder.unwrap().path().join("faketime/libfaketimeMT.so.1"));
    libraries.into_iter().find(|library| library.exists())
}

/// The dispatcher of which this is the name of a process.
pub(crate) fn slot_of(name: &str) -> Option<usize> {
    name.split_once('-')?.0.parse().ok()
}

/// What no trouble is an excuse for. That a message is dead is said as an error, too.
fn is_alarm(line: &str) -> bool {
    let is_error = line.contains(r#""level":"ERROR""#) && line.contains(r#""target":"ordered_outbox"#);
    line.contains("panicked at") || is_error && !line.contains("dead")
}

impl Member {
    /// Unless it has ended: its number may be somebody else's by then.
    fn signal(&mut self, name: &str) {
        if self.child.try_wait().unwrap().is_none() {
            assert!(Command::new("kill").args([name, &self.child.id().to_string()]).status().unwrap().success());
        }
    }
}

impl<'a> Fleet<'a> {
    pub(crate) fn start(links: &'a [Links], network: Option<&'a Network>, folder: &'a Path) -> Self {
        let faketime = installed_faketime();
        assert!(faketime.is_some() || std::env::var_os("CI").is_none(), "faketime is missing: run `make tools`");
        let (refused, crashes) = (0, Vec::new());
        let mut fleet = Self { links, network, faketime, members: Vec::new(), folder, starts: 0, refused, crashes };
        for slot in 0..links.len() {
            fleet.set_clock(slot, "+0s");
            let member = fleet.start_one(slot);
            fleet.members.push(member);
        }
        fleet
    }

    pub(crate) const fn len(&self) -> usize {
        self.members.len()
    }

    /// Whether its processes can be made to believe another time.
    pub(crate) const fn has_clocks(&self) -> bool {
        self.faketime.is_some()
    }

    fn clock(&self, slot: usize) -> PathBuf {
        self.folder.join(format!("{slot}.clock"))
    }

    /// From now on the processes of this dispatcher believe a time that is so far off.
    pub(crate) fn set_clock(&self, slot: usize, off: &str) {
        std::fs::write(self.clock(slot), format!("{off}\n")).unwrap();
    }

    fn start_one(&mut self, slot: usize) -> Member {
        let name = format!("{slot}-{}", self.starts);
        let log = self.folder.join(format!("{name}.log"));
        let endpoint = format!("http://{}", self.links[slot].queue.address);
        let place =
            if goes_by_topics() { "arn:aws:sns:us-east-1:000000000000:" } else { &format!("{endpoint}/000000000000/") };
        let route = |of: &str| format!("{of}={place}{of}s.fifo");
        let program = test_support::program::path();
        let mut command = self.network.map_or_else(|| Command::new(program), |network| network.command(slot, program));
        command
            .args(["--json", "run", "--owner", &name, "--run-length", RUN_LENGTHS[slot % RUN_LENGTHS.len()]])
            .args(["--route", &route("order"), "--route", &route("payment")])
            .args(SETTINGS)
            .env("DATABASE_URL", history::url_of(self.links[slot].database.address, &name))
            .env("AWS_ENDPOINT_URL", &endpoint)
            .env("AWS_REGION", "us-east-1")
            .env("AWS_ACCESS_KEY_ID", &name)
            .env("AWS_SECRET_ACCESS_KEY", "chaos")
            .env("OUTBOX_LOG", "warn,ordered_outbox::cli=info,ordered_outbox::runtime=info")
            // of its own: while one is frozen, the end of a shell that this was started from would end the whole group
            .process_group(0)
            .stdout(Stdio::null())
            .stderr(File::create(&log).unwrap());
        if let Some(library) = &self.faketime {
            command.env("LD_PRELOAD", library).env("FAKETIME_TIMESTAMP_FILE", self.clock(slot));
            command.env("FAKETIME_CACHE_DURATION", "1").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        }
        self.starts += 1;
        Member { name, child: command.spawn().unwrap(), started: Instant::now(), log, is_told_to_stop: false }
    }

    fn start_again(&mut self, slot: usize) {
        self.members[slot] = self.start_one(slot);
    }

    /// Starts again what has ended, as an orchestrator does.
    fn tend(&mut self) {
        for slot in 0..self.len() {
            let member = &mut self.members[slot];
            let Some(status) = member.child.try_wait().unwrap().filter(|_| member.started.elapsed() > PAUSE) else {
                continue;
            };
            let log = std::fs::read_to_string(&member.log).unwrap();
            if !log.contains("\"dispatching\"") {
                self.refused += 1;
            } else if !member.is_told_to_stop {
                let last = log.lines().last().unwrap_or_default();
                self.crashes.push(format!("{} ended by itself with {status}: {last}", member.name));
            }
            self.start_again(slot);
        }
    }

    /// Lets this time pass.
    pub(crate) async fn wait(&mut self, time: Duration) {
        let until = Instant::now() + time;
        while Instant::now() < until {
            self.tend();
            tokio::time::sleep(Duration::from_millis(100).min(until - Instant::now())).await;
        }
    }

    pub(crate) async fn tend_for_ever(&mut self) {
        loop {
            self.wait(Duration::from_secs(1)).await;
        }
    }

    /// SIGKILL: no handler, no farewell.
    pub(crate) fn kill(&mut self, slot: usize) {
        self.members[slot].child.kill().unwrap();
        self.members[slot].child.wait().unwrap();
        self.start_again(slot);
    }

    pub(crate) fn freeze(&mut self, slot: usize) {
        self.members[slot].signal("-STOP");
    }

    pub(crate) fn thaw(&mut self, slot: usize) {
        self.members[slot].signal("-CONT");
    }

    pub(crate) fn stop(&mut self, slot: usize) {
        self.members[slot].is_told_to_stop = true;
        self.members[slot].signal("-TERM");
    }

    /// Ends them all in peace, which has to succeed.
    pub(crate) async fn finish(mut self) -> (usize, Vec<String>) {
        for slot in 0..self.len() {
            self.stop(slot);
        }
        for member in &mut self.members {
            let child = std::sync::Mutex::new(&mut member.child);
            let ended = || async { child.lock().unwrap().try_wait().unwrap().is_some() };
            eventually_within(Duration::from_mins(2), "a dispatcher ends when it is told to", ended).await;
            let status = member.child.wait().unwrap();
            if !status.success() {
                self.crashes.push(format!("{} ended with {status} when it was told to stop", member.name));
            }
        }
        let logs = std::fs::read_dir(self.folder).unwrap().map(|file| file.unwrap().path());
        for log in logs.filter(|path| path.extension().is_some_and(|extension| extension == "log")) {
            let text = std::fs::read_to_string(&log).unwrap();
            self.crashes.extend(text.lines().filter(|line| is_alarm(line)).map(|line| format!("said {line}")));
        }
        (self.refused, std::mem::take(&mut self.crashes))
    }
}

impl Drop for Fleet<'_> {
    fn drop(&mut self) {
        for member in &mut self.members {
            // already gone, if all went well
            let _gone = member.child.kill();
            let _reaped = member.child.wait();
        }
    }
}
