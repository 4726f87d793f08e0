//! Runs the program and watches its memory.

use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::io::AsyncReadExt as _;
use tokio::process::Command;

use bench_support::database::Database;
use bench_support::process::{resident, terminate};
use bench_support::samples::Samples;
use test_support::sqs::Sqs;

pub(crate) struct Memory {
    pub(crate) peak_mib: f64,
    /// Of what is resident: its middle in the last tenth of the messages, less that in the second tenth, when everything
    /// that is set up at the first use has been.
    pub(crate) growth_mib: f64,
    pub(crate) published: u64,
    pub(crate) took: Duration,
}

/// What a run may take, and how far it is.
pub(crate) struct Run {
    pub(crate) messages: u64,
    pub(crate) accepted: Arc<AtomicU64>,
    pub(crate) stop_after: Duration,
}

/// Until nothing is left, or it is stopped.
pub(crate) async fn run(database: &Database, sqs: &Sqs, queue_url: &str, run: &Run) -> Memory {
    let start = Instant::now();
    let mut child = Command::new(env!("CARGO_BIN_EXE_outbox"))
        .args(["--json", "--log", "error,sqlx=error", "run", "--drain", "--queue-url", queue_url])
        .env_clear()
        .env("DATABASE_URL", database.url())
        .env("OUTBOX_LISTEN", "127.0.0.1:0")
        .envs([("AWS_ENDPOINT_URL", sqs.endpoint().as_str()), ("AWS_REGION", "us-east-1")])
        .envs([("AWS_ACCESS_KEY_ID", "bench"), ("AWS_SECRET_ACCESS_KEY", "bench")])
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut stdout = child.stdout.take().expect("it is piped");
    let (mut peak, mut tenths, mut is_stopped) = (0.0, vec![Samples::default(); 10], false);
    let status = loop {
        if let Some(status) = child.try_wait().unwrap() {
            break status;
        }
        if let Some(resident) = resident(&child) {
            peak = resident.peak_mib;
            let tenth = run.accepted.load(Ordering::Relaxed) * 10 / run.messages;
            tenths[(tenth as usize).min(9)].push(resident.now_mib);
        }
        if start.elapsed() > run.stop_after && !is_stopped {
            terminate(&child).await;
            is_stopped = true;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    let took = start.elapsed();
    assert!(status.success(), "the program ended with {status}");
    let mut summary = Vec::new();
    stdout.read_to_end(&mut summary).await.unwrap();
    let summary: serde_json::Value = serde_json::from_slice(&summary).unwrap();
    let published = summary["published"].as_u64().expect("the program tells how many it published");
    let growth_mib = match (&tenths[1], &tenths[9]) {
        (early, late) if !early.is_empty() && !late.is_empty() => late.median() - early.median(),
        _ => f64::NAN,
    };
    Memory { peak_mib: peak, growth_mib, published, took }
}
