//! Everything that can go wrong, at random and all at once. P1 to P9
//!
//! `cargo test` runs dispatchers of the test's own process against a publisher that fails (`publisher`), and holds the checks of
//! the long run to finding what they are for (`checks`). `make chaos` is the long run: real processes, a PostgreSQL that is killed, an
//! SQS that breaks, links that are cut, people who answer, and in the end the record is checked.

mod checks;
mod consumer;
mod copies;
mod database;
mod fleet;
mod history;
mod journal;
mod leases;
mod network;
mod order;
mod people;
mod plot;
mod processes;
mod producers;
mod publisher;
mod queue;
mod record;
mod report;
mod table;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fleet::{Fleet, Links};
use journal::Journal;
use network::Network;
use ordered_outbox::Store;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use record::Record;
use report::{Report, Run};
use test_support::queue::Queue;
use test_support::server::{Server, installed, programs_of};
use test_support::sqs::Sqs;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

const DISPATCHERS: usize = 4;
const PRODUCERS: usize = 3;

const CONF: &str = "listen_addresses = '127.0.0.1'\nunix_socket_directories = ''\nfsync = off\nmax_connections = 80\n";

/// Without any change for so long, the rest will never be done.
const STUCK: Duration = Duration::from_mins(3);

fn setting(name: &str) -> Option<u64> {
    let value = std::env::var(name).ok().filter(|value| !value.is_empty())?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name} is `{value}`: give a whole number")))
}

/// That of `DATABASE_URL`, or of `DATABASE_URL_PG15` if `CHAOS_POSTGRES` is 15; else one of the machine's packages.
async fn programs() -> PathBuf {
    let name = if setting("CHAOS_POSTGRES") == Some(15) { "DATABASE_URL_PG15" } else { "DATABASE_URL" };
    let url = std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set: run this with `make chaos`"));
    let found = programs_of(&url).await.or_else(installed);
    found.expect("PostgreSQL's programs are not on this machine: install them (Debian: apt-get install postgresql)")
}

/// An own, empty one with the outbox in it.
async fn postgres() -> (Arc<Server>, Store) {
    let server = Arc::new(Server::create(programs().await));
    server.write("postgresql.conf", CONF);
    server.start();
    let store = Store::connect(&history::url(server.port()), 16).await.unwrap();
    store.migrate().await.unwrap();
    history::keep(&store).await;
    (server, store)
}

fn queues() -> Sqs {
    let sqs = Sqs::start();
    for queue in ["orders.fifo", consumer::QUEUE] {
        sqs.create(queue, &[]);
        // with DESTINATION=topic there is one in front of it
        sqs.destination(queue);
    }
    sqs
}

/// Waits until every message is done, however long that takes; not if nothing happens any more, which the checks report.
async fn until_all_done(store: &Store) {
    let (mut fewest, mut since) = (i64::MAX, Instant::now());
    while fewest > 0 && since.elapsed() < STUCK {
        let unfinished = sqlx::query_scalar("SELECT count(*) FROM outbox WHERE status <> 'done'");
        // connections that a crash has broken are found out one by one
        let left = unfinished.fetch_one(store.pool()).await.unwrap_or(i64::MAX);
        if left < fewest {
            (fewest, since) = (left, Instant::now());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn survive(seed: u64, seconds: u64, folder: &Path) -> Report {
    let mut seeds = StdRng::seed_from_u64(seed);
    let mut seed_of_one = || seeds.random::<u64>();
    let (server, store) = postgres().await;
    let sqs = queues();
    queue::calm(&sqs, seed);
    let payments = Queue::fifo().await;
    consumer::keep(&sqs, &payments);
    let (network, mut links) = (Network::new(DISPATCHERS), Vec::new());
    let here = network.as_ref().map_or(Ipv4Addr::LOCALHOST, |network| network.address);
    for _ in 0..DISPATCHERS {
        links.push(Links::new(here, server.port(), sqs.port()).await);
    }
    let (journal, clock) = (Journal::new(), history::clock(&store).await);
    let mut fleet = Fleet::start(&links, network.as_ref(), folder);
    let until = Instant::now() + Duration::from_secs(seconds);

    let (quiet, over) = (CancellationToken::new(), CancellationToken::new());
    let person = people::answer(&store, seed_of_one(), &journal, &quiet, &over);
    let producers: Vec<_> =
        (0..PRODUCERS).map(|_| tokio::spawn(producers::produce(store.clone(), seed_of_one(), clock, until))).collect();
    let seeds = [(); 5].map(|()| seed_of_one());
    let course = async {
        let (sqs, (), (), (), ()) = tokio::join!(
            queue::trouble(sqs, &links, seeds[0], &journal, until),
            database::trouble(&server, &links, seeds[1], &journal, until),
            table::trouble(&store, server.port(), seeds[2], &journal, until),
            processes::trouble(&mut fleet, seeds[3], &journal, until),
            network::trouble(network.as_ref(), seeds[4], &journal, until),
        );
        let mut committed = Vec::new();
        for producer in producers {
            committed.extend(producer.await.unwrap());
        }
        journal.say("no more trouble and no more messages: the rest has to be done");
        quiet.cancel();
        tokio::select! {
            () = until_all_done(&store) => {}
            () = fleet.tend_for_ever() => {}
        }
        // who was refused a start meanwhile gets another one
        fleet.wait(2 * fleet::LEASE).await;
        over.cancel();
        (sqs, committed)
    };
    let (answers, received, (sqs, committed)) = tokio::join!(person, consumer::consume(&payments, &over), course);
    journal.say("all done");
    let (starts_refused, crashes) = fleet.finish().await;
    let verified = store.verify(10, 3 * fleet::LEASE, |_, _| {}).await.unwrap();
    let postgres = sqlx::query_scalar("SHOW server_version").fetch_one(store.pool()).await.unwrap();
    let changes = history::read(&store, &journal).await;
    let taken = record::taken(&sqs, &journal);
    let record = Record { changes, taken, received, answers, troubles: journal.troubles(), committed };
    report::publish(folder, &Run { seed, seconds, postgres, starts_refused, crashes, verified }, &record)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`make chaos` runs it, for as long as it is told to"]
async fn whatever_breaks_at_once_nothing_is_lost_or_reordered_and_every_duplicate_has_an_explanation() {
    let seconds = setting("CHAOS_SECONDS").unwrap_or(180);
    let seed = setting("CHAOS_SEED").unwrap_or_else(|| rand::random::<u32>().into());
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("chaos");
    // that of the run before
    let _missing = std::fs::remove_dir_all(&folder);
    std::fs::create_dir_all(&folder).unwrap();
    println!(
        "chaos: the same troubles again by `make chaos SECONDS={seconds} SEED={seed}`; logs in {}",
        folder.display()
    );
    let report = tokio::select! {
        report = survive(seed, seconds, &folder) => report,
        // what was started ends with it
        _interrupted = tokio::signal::ctrl_c() => panic!("interrupted"),
    };
    let broken = &report.first_violations;
    assert!(report.is_good(), "seed {seed}: a promise was broken: {broken:#?}; histories are in {}", folder.display());
}
