//! The loss behind the queue: another reader deletes an event, its order waits, and a repair brings it back.

use anyhow::{Context as _, Result, bail};
use serde::Serialize;
use sqlx::PgPool;

use crate::board::Board;
use crate::gate::{self, Story};
use crate::lifecycle::{Booking, LIFECYCLE};
use crate::outbox::Outbox;
use crate::queue::Queue;
use crate::verify;

const REASON: &str = "another reader had the queue";

#[derive(Serialize)]
pub(crate) struct Loss {
    /// The lost event's place in its order, counted from 1.
    pub(crate) seq: i64,
    pub(crate) event_type: &'static str,
    pub(crate) deleted_seconds: f64,
    /// Its successor is the gate.
    pub(crate) wait: Story,
    #[serde(skip)]
    delivered_before: u64,
}

/// Deletes an event from the queue, and returns when the later ones of its order wait in the inbox.
pub(crate) async fn cause(queue: &Queue, inbox: &Outbox, pool: &PgPool, board: &Board) -> Result<Loss> {
    verify::until_claimed(pool, board.expected() / 8).await?;
    let (order, seq) = tokio::select! {
        deleted = delete_an_event(queue, board) => deleted?,
        () = board.until(|board, delivered| delivered.total() >= board.expected() - 1) => {
            bail!("everything was delivered before another reader could get an event")
        }
    };

    let event_type = LIFECYCLE[seq as usize - 1].name();
    let (deleted_seconds, delivered_before) = (board.elapsed().as_secs_f64(), board.delivered().total());
    board.say(&format!("another reader has deleted {event_type} of order-{order} from the queue"));

    let wait = gate::observe(inbox, board, order, seq - 1, seq + 1).await?;
    Ok(Loss { seq, event_type, deleted_seconds, wait, delivered_before })
}

/// Returns the order and the place of the event. It has a successor, and its order has no other trouble.
async fn delete_an_event(queue: &Queue, board: &Board) -> Result<(u64, i64)> {
    loop {
        let Some(message) = queue.receive().await? else { continue };
        let Booking { seq, .. } = serde_json::from_str(&message.body).context("the queue has a foreign message")?;
        let order = message.aggregate_id.strip_prefix("order-").and_then(|number| number.parse().ok());

        match order.filter(|order| ![board.poison, board.rejected, board.stalled].contains(order)) {
            Some(order) if seq < LIFECYCLE.len() as i64 => {
                queue.delete_message(message).await?;
                return Ok((order, seq));
            }
            _ => queue.release(message).await?,
        }
    }
}

/// Runs the repair as an operator would. The order needs no further command.
pub(crate) async fn repair(mut loss: Loss, outbox: &Outbox, board: &Board) -> Result<Loss> {
    let (order, event_type) = (loss.wait.aggregate_id.clone(), loss.event_type);
    let reached_seq = board.tracker().seq(&order);
    let others_meanwhile = board.delivered().total() - loss.delivered_before;
    board.say(&format!("{order} still waits for {event_type}, while {others_meanwhile} other messages were booked"));

    let arguments = ["reconcile", "--repair", "--consumer-schema=inbox", "--yes"];
    board.say(&outbox.quoted(&format!("{} --reason '{REASON}'", arguments.join(" "))));
    outbox.output(&[&arguments[..], &["--reason", REASON]].concat()).await?;
    loss.wait = Story { resolved_seconds: board.elapsed().as_secs_f64(), others_meanwhile, reached_seq, ..loss.wait };

    board.until(|board, _| board.tracker().seq(&order) >= loss.seq).await;
    board.state(&order, "resumed");
    board.say(&format!("{order} continues with {event_type}, which the repair has brought back"));
    Ok(loss)
}
