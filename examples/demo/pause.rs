//! The pause that shows the fence.
//!
//! A killed dispatcher writes no stale result, but one that is paused does, as after a long garbage
//! collection or a frozen virtual machine. By then its messages have a newer fencing token.

use std::time::Duration;

use anyhow::{Result, bail};
use serde::Serialize;
use sqlx::PgPool;

use crate::board::Board;
use crate::fleet::{Fleet, dispatcher_name};
use crate::relay::Relays;
use crate::scrape::Scraper;

const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// A dispatcher that is paused.
pub(crate) struct Paused {
    name: String,
    seconds: f64,
    leases: i64,
}

/// A pause that is over.
#[derive(Clone, Serialize)]
pub(crate) struct Pause {
    pub(crate) name: String,
    pub(crate) paused_seconds: f64,
    pub(crate) resumed_seconds: f64,
    /// The messages that it had claimed, and that another dispatcher has taken over.
    pub(crate) leases: i64,
}

/// Pauses the next dispatcher that sends a request. The queue then accepts that request.
pub(crate) async fn begin(dispatchers: &Fleet, relays: &Relays, pool: &PgPool, board: &Board) -> Result<Paused> {
    loop {
        let request = tokio::select! {
            request = relays.catch_request() => request?,
            () = board.until(|board, delivered| delivered.total() >= board.expected() - 1) => {
                bail!("everything was delivered before a dispatcher could be caught with a request in flight")
            }
        };

        let name = dispatcher_name(request.relay);
        let seconds = board.elapsed().as_secs_f64();
        dispatchers.pause(&name).await?;
        drop(request);

        let leases = dispatchers.leases(&name, pool).await?;
        if leases > 0 {
            board.state(&name, "paused");
            board.say(&format!(
                "SIGSTOP to {name}, with a request in flight, while it has claimed {leases} of the messages"
            ));
            return Ok(Paused { name, seconds, leases });
        }

        // On a busy machine, it can have repeated the request before the signal arrived.
        dispatchers.resume(&name).await?;
    }
}

/// Resumes it once it has lost all of its leases, and waits until the fence refuses a result.
pub(crate) async fn end(
    Paused { name, seconds, leases }: Paused,
    dispatchers: &Fleet,
    scraper: &Scraper,
    pool: &PgPool,
    board: &Board,
) -> Result<Pause> {
    while dispatchers.leases(&name, pool).await? > 0 {
        tokio::time::sleep(LOOK_AGAIN).await;
    }

    let resumed_seconds = board.elapsed().as_secs_f64();
    dispatchers.resume(&name).await?;
    board.state(&name, "resumed");
    board.say(&format!("SIGCONT to {name}, since another dispatcher has taken over its messages"));

    scraper.until(|peaks| peaks.lost_leases > 0.0).await;
    board.say(&format!("the fence has refused the results of {name}, since its fencing tokens are stale"));
    Ok(Pause { name, paused_seconds: seconds, resumed_seconds, leases })
}
