//! Whether anything grows: dispatchers under a steady load for as long as asked for, with everything that could run
//! full checked every few seconds. `make soak` starts it.
//!
//! The programs are run as people run them, with a retention, against a stand-in for SQS on loopback that confirms everything and
//! keeps nothing. Unlike in the other benches, the table is vacuumed as its own settings say.

mod load;
mod measures;
mod plot;
mod record;

use std::io::IsTerminal as _;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bench_support::process::terminate;
use indicatif::{ProgressBar, ProgressStyle};
use load::{Load, Witness};
use measures::{RETENTION, Sampler};
use record::Record;
use test_support::sqs::{Fault, Sqs};
use test_support::{Database, eventually};
use tokio::process::{Child, Command};
use tokio::time::interval;

const DISPATCHERS: usize = 2;
const BETWEEN_SAMPLES: Duration = Duration::from_secs(5);
const BETWEEN_REPORTS: usize = 12;

fn main() {
    let mut is_steady = true;
    bench_support::run(async { is_steady = soak(length()).await });
    if !is_steady {
        std::process::exit(1);
    }
}

fn length() -> Duration {
    let seconds = std::env::var("SOAK_SECONDS").ok().filter(|seconds| !seconds.is_empty());
    Duration::from_secs(seconds.map_or(600, |seconds| seconds.parse().expect("SECONDS is a whole number")))
}

async fn soak(length: Duration) -> bool {
    if !cfg!(target_os = "linux") {
        eprintln!("soak: NOT RUN, only Linux tells the memory of another process");
        return false;
    }
    let database = Database::new().await;
    let sqs = Sqs::start();
    sqs.create("soak.fifo", &[]);
    let url = sqs.destination("soak.fifo");
    let witness = Arc::new(Mutex::new(Witness::default()));
    let seen = Arc::clone(&witness);
    sqs.script(move |request| {
        request.offers().then(|| {
            seen.lock().unwrap().accept(&request.entries);
            Fault::confirms(request)
        })
    });
    let mut dispatchers: Vec<_> = (0..DISPATCHERS).map(|_| dispatcher(&database, &sqs, &url)).collect();
    let load = Load::start(&database, &witness).await;
    let mut sampler = Sampler::new(&database, Arc::clone(&witness)).await;
    let settings = format!(
        "{DISPATCHERS} dispatchers, {} messages/s, 5 an aggregate, retention {}",
        load::RATE,
        humantime::format_duration(RETENTION)
    );
    let mut record = Record::new(settings);
    let bar = ProgressBar::new(length.as_secs()).with_style(
        ProgressStyle::with_template("{bar:40.green/dim} {elapsed} of {len} s  {msg:.dim}").expect("it is a constant"),
    );

    let (start, mut ticks) = (Instant::now(), interval(BETWEEN_SAMPLES));
    // nothing has happened yet
    ticks.tick().await;
    while start.elapsed() < length {
        ticks.tick().await;
        sqs.forget();
        record.push(start.elapsed(), sampler.sample(&dispatchers).await);
        bar.set_position(start.elapsed().as_secs());
        if record.len().is_multiple_of(BETWEEN_REPORTS) {
            // so that one can check, and a run that is stopped was not for nothing
            record.write();
            bar.set_message(record.latest());
            if !std::io::stderr().is_terminal() {
                eprintln!("{}", record.latest());
            }
        }
    }
    bar.finish_and_clear();

    load.stop().await;
    eventually("everything that was committed is accepted", || async { witness.lock().unwrap().waiting() == 0 }).await;
    for dispatcher in &mut dispatchers {
        terminate(dispatcher).await;
        assert!(dispatcher.wait().await.unwrap().success(), "a dispatcher did not end as it was asked to");
    }
    let witness = witness.lock().unwrap();
    println!("{}\n{witness}", record.table());
    println!("written to {}", record.write().display());
    witness.is_in_order() && record.is_steady()
}

fn dispatcher(database: &Database, sqs: &Sqs, queue_url: &str) -> Child {
    Command::new(env!("CARGO_BIN_EXE_outbox"))
        .args(["--log", "warn", "run", "--queue-url", queue_url])
        .args(["--retention", &humantime::format_duration(RETENTION).to_string()])
        .env_clear()
        .env("DATABASE_URL", database.url())
        .env("OUTBOX_LISTEN", "127.0.0.1:0")
        .envs([("AWS_ENDPOINT_URL", sqs.endpoint().as_str()), ("AWS_REGION", "us-east-1")])
        .envs([("AWS_ACCESS_KEY_ID", "bench"), ("AWS_SECRET_ACCESS_KEY", "bench")])
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}
