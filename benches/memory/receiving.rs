//! `outbox receive`, from a queue with a backlog to a handler that takes any.

use std::collections::BTreeMap;
use std::ops::Range;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bench_support::database::Database;
use bench_support::process::resident;
use ordered_outbox::store::Login;
use ordered_outbox::{Receiver, Store};
use serde_json::json;
use test_support::sqs::{Fault, Sqs};
use tokio::net::TcpListener;
use tokio::process::Command;

pub(crate) const LARGE: u64 = 200;
const LARGE_BYTES: usize = 1_000_000;

/// The peak in MiB. The `small` messages come first, and raise the number of polls in flight.
pub(crate) async fn peak(small: u64) -> f64 {
    let database = Database::create("").await;
    let url = database.url().to_owned();
    let inbox = Store::log_in_by(Login::new(move || Ok(url.clone())).in_schema("inbox"), 2).await.unwrap();
    inbox.migrate_inbox().await.unwrap();
    inbox.require_apply(false).await.unwrap();
    let (sqs, (webhook, handled)) = (queue(small..small + LARGE), handler().await);
    let mut child = Command::new(env!("CARGO_BIN_EXE_outbox"))
        .args(["--log=error", "receive", "--schema=inbox", "--listen=127.0.0.1:0"])
        .args(["--queue-url", &sqs.url("bench.fifo"), "--webhook", &webhook])
        .env_clear()
        .env("DATABASE_URL", database.url())
        .envs([("AWS_ENDPOINT_URL", sqs.endpoint().as_str()), ("AWS_REGION", "us-east-1")])
        .envs([("AWS_ACCESS_KEY_ID", "bench"), ("AWS_SECRET_ACCESS_KEY", "bench")])
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let start = Instant::now();
    while handled.load(Ordering::Relaxed) < small + LARGE {
        assert!(child.try_wait().unwrap().is_none(), "the program has ended");
        assert!(start.elapsed() < Duration::from_mins(5), "not all messages have arrived");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    resident(&child).expect("it runs").peak_mib
}

/// Makes up its messages, of which these are large. Like SQS, it repeats those that are not deleted.
fn queue(large: Range<u64>) -> Sqs {
    let sqs = Sqs::start();
    let mut visible_at: BTreeMap<_, _> = (0..large.end).map(|n| (n, Instant::now())).collect();
    sqs.create("bench.fifo", &[]);
    sqs.script(move |request| match request.operation.as_str() {
        "ReceiveMessage" => {
            let mut messages = Vec::new();
            for (n, at) in visible_at.iter_mut().filter(|(_, at)| **at <= Instant::now()).take(10) {
                *at = Instant::now() + Receiver::VISIBILITY_TIMEOUT;
                let (id, body) = (n.to_string(), "x".repeat(if large.contains(n) { LARGE_BYTES } else { 100 }));
                let attributes = json!({"MessageGroupId": id});
                messages.push(json!({"MessageId": id, "ReceiptHandle": id, "Body": body, "Attributes": attributes}));
            }
            Some(if messages.is_empty() { Fault::Hang } else { Fault::says(&json!({"Messages": messages})) })
        }
        "DeleteMessageBatch" => {
            let entries = request.body["Entries"].as_array().unwrap();
            for n in entries.iter().filter_map(|entry| entry["ReceiptHandle"].as_str()?.parse::<u64>().ok()) {
                visible_at.remove(&n);
            }
            Some(Fault::says(&json!({"Successful": []})))
        }
        _ => None,
    });
    sqs
}

/// Its URL, and how many requests it has had.
async fn handler() -> (String, Arc<AtomicU64>) {
    let (listener, handled) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::new(AtomicU64::new(0)));
    let (url, counter) = (format!("http://{}/", listener.local_addr().unwrap()), Arc::clone(&handled));
    let count = move |_: axum::body::Bytes| async move {
        counter.fetch_add(1, Ordering::Relaxed);
    };
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(count)).into_future());
    (url, handled)
}
