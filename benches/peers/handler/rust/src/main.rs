//! The handler's process in Rust: `rust-worker CONTENDER`. It prints a line when it is ready, and
//! exits when its input ends.

mod by_hand;
mod floor;
mod graphile;
mod ours;
mod river;

use std::{env, io, process, thread};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use sqlx::postgres::PgPoolOptions;
use sqlx::{PgConnection, PgPool};

const CONNECTIONS: u32 = 10;

#[derive(Deserialize, Serialize)]
struct Change {
    n: i32,
    aggregate: i32,
    text: String,
}

async fn book(change: &Change, tx: &mut PgConnection) -> sqlx::Result<()> {
    let insert = sqlx::query("INSERT INTO ledger (n, aggregate) VALUES ($1, $2)");
    insert.bind(change.n).bind(change.aggregate).execute(tx).await?;
    Ok(())
}

async fn connect(options: PgPoolOptions) -> Result<PgPool> {
    let url = env::var("DATABASE_URL").context("set DATABASE_URL")?;
    Ok(options.max_connections(CONNECTIONS).connect(&url).await?)
}

/// Saves a round trip for each use of a connection. Our own contenders keep the default.
async fn connect_without_ping() -> Result<PgPool> {
    connect(PgPoolOptions::new().test_before_acquire(false)).await
}

/// A value of the variable `SETTING`, which has the form `NAME=NUMBER&NAME=NUMBER`.
fn setting(name: &str) -> Result<Option<u16>> {
    let all = env::var("SETTING").unwrap_or_default();
    let value = all.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    value.map(str::parse).transpose().with_context(|| format!("set `{name}` to a number up to 65535"))
}

/// Reports that the worker is ready, and passes on each line of its input.
fn ready(on_line: impl Fn(&str) -> Result<()> + Send + 'static) {
    println!();
    thread::spawn(move || {
        if let Err(error) = io::stdin().lines().try_for_each(|line| on_line(&line?)) {
            eprintln!("{error:#}");
            process::exit(1);
        }
        process::exit(0);
    });
}

#[tokio::main]
async fn main() -> Result<()> {
    match env::args().nth(1).as_deref() {
        Some("floor") => floor::run().await,
        Some("inbox") => ours::run(|service| service.route("order", "inbox:inbox")).await,
        Some("stored-once") => ours::run(|service| service.handle_own("order")).await,
        Some("graphile") => graphile::run().await,
        Some("river") => river::run().await,
        Some("sqs-sender") => ours::run_sender(&env::var("QUEUE_URL")?).await,
        Some("sqs-consumer") => {
            let queue_url = env::var("QUEUE_URL")?;
            ours::run(|service| service.receive_from(queue_url)).await
        }
        Some("by-hand-sender") => by_hand::run_sender().await,
        Some("by-hand-consumer") => by_hand::run_consumer().await,
        _ => bail!("unknown contender: `make bench-handler` starts this program"),
    }
}
