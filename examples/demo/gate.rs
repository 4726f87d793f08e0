//! The two gates: waits for each, shows it, and resolves it as an operator would.

use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use sqlx::PgPool;

use crate::board::Board;
use crate::lifecycle::{LIFECYCLE, NEW_ACCOUNT, POISON_SEQ, REJECTED_SEQ};
use crate::outbox::Outbox;
use crate::scrape::Scraper;

const LOOK_AGAIN: Duration = Duration::from_millis(500);
/// One at each of the two gates, and one that waits for a lost event.
const GATED_ORDERS: u64 = 3;

/// What the demo saw of the gate.
#[derive(Clone, Serialize)]
pub(crate) struct Story {
    pub(crate) id: i64,
    pub(crate) aggregate_id: String,
    /// When it was listed with everything of its order waiting behind it, and when it was resolved.
    pub(crate) seen_seconds: f64,
    pub(crate) resolved_seconds: f64,
    /// Messages of other aggregates that were delivered in between.
    pub(crate) others_meanwhile: u64,
    /// The last event of the order that was delivered while it was gated.
    pub(crate) reached_seq: i64,
}

/// What `outbox blocked --dead --json` prints.
#[derive(Deserialize)]
struct Page {
    blocked: Vec<Gate>,
}

#[derive(Deserialize)]
struct Gate {
    id: i64,
    aggregate_id: String,
    waiting: i64,
}

/// In the outbox: an event that SQS cannot accept. The operator learns of it from the metrics.
pub(crate) async fn skip_unsendable(outbox: &Outbox, scraper: &Scraper, board: &Board) -> Result<Story> {
    scraper.until(|peaks| peaks.gates > 0.0).await;
    let story = observe(outbox, board, board.poison, POISON_SEQ - 1, POISON_SEQ).await?;
    resolve(outbox, board, story, "skip", "bank text garbled; the shop was told by telephone").await
}

/// In the inbox: a payment to an account that the ledger lacks.
pub(crate) async fn retry_rejected(inbox: &Outbox, pool: &PgPool, board: &Board) -> Result<Story> {
    let story = observe(inbox, board, board.rejected, REJECTED_SEQ - 1, REJECTED_SEQ).await?;
    sqlx::query("INSERT INTO accounts VALUES ($1)").bind(NEW_ACCOUNT).execute(pool).await?;
    resolve(inbox, board, story, "retry", "opened the missing account").await
}

async fn resolve(outbox: &Outbox, board: &Board, story: Story, action: &str, reason: &str) -> Result<Story> {
    outbox.output(&[action, &story.id.to_string(), "--reason", reason]).await?;
    board.state(&story.aggregate_id, "resumed");
    board.say(&outbox.quoted(&format!("{action} {} --reason '{reason}'", story.id)));
    Ok(story)
}

/// Waits until this order has reached event `booked_seq` and event `gate_seq` is a gate, and then until other
/// orders have progressed.
pub(crate) async fn observe(
    outbox: &Outbox,
    board: &Board,
    order: u64,
    booked_seq: i64,
    gate_seq: i64,
) -> Result<Story> {
    let aggregate_id = format!("order-{order}");
    board.state(&aggregate_id, "not gated yet");
    board.until(|board, _| board.tracker().seq(&aggregate_id) >= booked_seq).await;
    let behind = LIFECYCLE.len() as i64 - gate_seq;
    let gate = loop {
        let found = list(outbox).await?.into_iter().find(|gate| gate.aggregate_id == aggregate_id);
        // Wait for its later events too: only then there is something that the gate holds back.
        if let Some(gate) = found.filter(|gate| gate.waiting >= behind) {
            break gate;
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    };
    let seen = board.elapsed();
    let delivered_then = board.delivered().total();
    board.state(&aggregate_id, "gated");
    let gates = outbox.output(&["blocked", "--aggregate", &aggregate_id]).await?;
    board.say(&format!("{}:\n{}", outbox.quoted(&format!("blocked --aggregate {aggregate_id}")), gates.trim_end()));

    // An operator takes their time. Meanwhile the other aggregates must not notice.
    let ungated = board.expected() - GATED_ORDERS * LIFECYCLE.len() as u64;
    let enough = (delivered_then + board.expected() / 20).min(ungated);
    board.until(|_, delivered| delivered.total() >= enough).await;
    let others_meanwhile = board.delivered().total() - delivered_then;
    let reached_seq = board.tracker().seq(&aggregate_id);

    Ok(Story {
        id: gate.id,
        aggregate_id,
        seen_seconds: seen.as_secs_f64(),
        resolved_seconds: board.elapsed().as_secs_f64(),
        others_meanwhile,
        reached_seq,
    })
}

async fn list(outbox: &Outbox) -> Result<Vec<Gate>> {
    let json = outbox.output(&["blocked", "--dead", "--json"]).await?;
    let page: Page = serde_json::from_str(&json).context("`outbox blocked --dead --json` printed unexpected output")?;
    Ok(page.blocked)
}
