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

const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// How a dispatcher logs a result that the fence has refused.
const REFUSAL: &str = "lost lease";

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
    board.state(&name, "paused");
    board.say(&format!("SIGSTOP to {name}, with a request in flight, while it has claimed {leases} of the messages"));
    Ok(Paused { name, seconds, leases })
}

/// Resumes it once it has lost all of its leases, and waits until the fence refuses a result.
pub(crate) async fn end(paused: Paused, dispatchers: &Fleet, pool: &PgPool, board: &Board) -> Result<Pause> {
    let Paused { name, seconds, leases } = paused;
    while dispatchers.leases(&name, pool).await? > 0 {
        tokio::time::sleep(LOOK_AGAIN).await;
    }

    let log_length = dispatchers.log(&name)?.len();
    let resumed_seconds = board.elapsed().as_secs_f64();
    dispatchers.resume(&name).await?;
    board.state(&name, "resumed");
    board.say(&format!("SIGCONT to {name}, since another dispatcher has taken over its messages"));

    loop {
        let log = dispatchers.log(&name)?;
        if let Some(refusal) = log[log_length..].lines().find_map(|line| line.find(REFUSAL).map(|at| &line[at..])) {
            board.say(&format!("the fence has refused the results of {name}, which logs: {refusal}"));
            return Ok(Pause { name, paused_seconds: seconds, resumed_seconds, leases });
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}
