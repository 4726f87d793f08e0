//! Eight producers: business changes, each with its message in the same transaction.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use ordered_outbox::service::Outbox;
use sqlx::{PgPool, Postgres, Transaction};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::board::Board;
use crate::lifecycle::{
    Booking, LIFECYCLE, LOCKED_ACCOUNT, MERCHANT_CREDITED, NEW_ACCOUNT, POISON_SEQ, REJECTED_SEQ, STALLED_SEQ,
};

const OUTBOX: Outbox = Outbox::new();
const PRODUCERS: usize = 8;
/// A debug build and LocalStack keep up with this on two slow cores.
const TURNS_PER_SECOND: f64 = 35.0;
/// With more orders than the default, the pace rises so that they take no longer than this.
const MAX_SECONDS: f64 = 30.0;
/// So few orders are open at a time that producers meet at the same row: the lock has something to do.
const OPEN_ORDERS: u64 = 24;
/// A merchant is a busy aggregate: it gets a credit for each of its orders.
const ORDERS_PER_MERCHANT: u64 = 50;
/// One transaction in so many is rolled back after its enqueue, and then repeated.
const ROLL_BACK_EVERY: u64 = 50;
/// U+FFFE is fine in JSON and in PostgreSQL, and SQS refuses a message that holds it.
const ILLEGAL_IN_SQS: char = '\u{FFFE}';

/// A shop with its database.
pub(crate) struct Shop {
    pub(crate) pool: PgPool,
    pub(crate) board: Arc<Board>,
}

/// How fast the producers write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pace {
    Steady,
    /// As fast as the database allows.
    Flood,
}

/// Runs every order through its lifecycle.
pub(crate) async fn run(shop: Shop, pace: Pace) -> Result<()> {
    sqlx::query(
        "INSERT INTO orders (id, amount_cents) SELECT n, 500 + n * 7919 % 20000 FROM generate_series(1, $1) AS n",
    )
    .bind(shop.board.orders.cast_signed())
    .execute(&shop.pool)
    .await
    .context("cannot fill the carts")?;

    let turns = shop.board.orders * LIFECYCLE.len() as u64;
    let seconds_per_turn = match pace {
        Pace::Steady => TURNS_PER_SECOND.recip().min(MAX_SECONDS / turns as f64),
        Pace::Flood => 0.0,
    };
    let start = Instant::now();

    let shop = Arc::new(shop);
    let next = Arc::new(AtomicU64::new(0));
    let mut producers: JoinSet<Result<()>> = JoinSet::new();
    for _ in 0..PRODUCERS {
        let (shop, next) = (Arc::clone(&shop), Arc::clone(&next));
        producers.spawn(async move {
            loop {
                let turn = next.fetch_add(1, Ordering::Relaxed);
                let Some(order) = shop.order_of(turn) else { return Ok(()) };
                tokio::time::sleep_until(start + Duration::from_secs_f64(turn as f64 * seconds_per_turn)).await;
                shop.take_turn(turn, order).await.with_context(|| format!("cannot advance order {order}"))?;
            }
        });
    }

    while let Some(ended) = producers.join_next().await {
        ended.context("a producer failed")??;
    }
    shop.board.say(&format!("the producers have committed all {} messages", shop.board.expected()));
    Ok(())
}

impl Shop {
    /// Which order a turn advances: a few orders round and round until they are closed, then the next few.
    fn order_of(&self, turn: u64) -> Option<u64> {
        let each = OPEN_ORDERS * LIFECYCLE.len() as u64;
        let first = turn / each * OPEN_ORDERS;
        let left = self.board.orders.saturating_sub(first);
        if left == 0 {
            return None;
        }
        let open = left.min(OPEN_ORDERS);
        let round = turn % each;
        // The last few may be fewer: their surplus turns are nobody's.
        (round < open * LIFECYCLE.len() as u64).then(|| first + round % open + 1)
    }

    async fn take_turn(&self, turn: u64, order: u64) -> Result<()> {
        if turn % ROLL_BACK_EVERY == ROLL_BACK_EVERY - 1 {
            let mut tx = self.pool.begin().await?;
            let written = self.advance(&mut tx, order).await?;
            tx.rollback().await?;
            self.board.rolled_back.fetch_add(written, Ordering::Relaxed);
        }
        let mut tx = self.pool.begin().await?;
        let written = self.advance(&mut tx, order).await?;
        tx.commit().await?;
        self.board.committed.fetch_add(written, Ordering::Relaxed);
        Ok(())
    }

    /// One step of an order, whichever is next. Returns how many messages it wrote.
    async fn advance(&self, tx: &mut Transaction<'_, Postgres>, order: u64) -> Result<u64> {
        // The lock comes first. An id is drawn when a message is inserted: without the lock, a second producer could
        // draw the next id of this order and commit before us.
        let (step, amount): (i32, i64) =
            sqlx::query_as("SELECT step, amount_cents FROM orders WHERE id = $1 FOR UPDATE")
                .bind(order.cast_signed())
                .fetch_one(&mut **tx)
                .await?;
        let seq = i64::from(step) + 1;
        let event = *LIFECYCLE.get(usize::try_from(step)?).context("the order is closed already")?;
        sqlx::query("UPDATE orders SET step = step + 1, state = $2 WHERE id = $1")
            .bind(order.cast_signed())
            .bind(event.name())
            .execute(&mut **tx)
            .await?;

        let account = match (order, seq) {
            (order, REJECTED_SEQ) if order == self.board.rejected => NEW_ACCOUNT,
            (order, STALLED_SEQ) if order == self.board.stalled => LOCKED_ACCOUNT,
            _ => "card",
        };
        let message = event.message(format!("order-{order}"), &self.booking(seq, account, amount))?;
        let id = OUTBOX.enqueue(tx, message).await?;

        if order == self.board.poison && seq == POISON_SEQ {
            // as a service does that writes its rows by hand: the library would have refused it
            sqlx::query(
                "UPDATE outbox SET payload = jsonb_set(payload, '{bank_text}', to_jsonb($2::text)) WHERE id = $1",
            )
            .bind(id)
            .bind(format!("approved{ILLEGAL_IN_SQS}"))
            .execute(&mut **tx)
            .await?;
        }
        if event.name() != "PaymentCaptured" {
            return Ok(1);
        }

        // Always the order's row first and the merchant's second, or two producers could wait for each other.
        // The upsert takes the lock that the merchant's next id needs.
        let merchant = format!("merchant-{}", order % self.board.orders.div_ceil(ORDERS_PER_MERCHANT) + 1);
        let entry: i64 = sqlx::query_scalar(
            "INSERT INTO merchants AS m VALUES ($1, 1, $2) ON CONFLICT (merchant)
             DO UPDATE SET entries = m.entries + 1, balance_cents = m.balance_cents + $2 RETURNING entries",
        )
        .bind(&merchant)
        .bind(amount)
        .fetch_one(&mut **tx)
        .await?;
        OUTBOX.enqueue(tx, MERCHANT_CREDITED.message(merchant, &self.booking(entry, "merchant", amount))?).await?;
        Ok(2)
    }

    fn booking(&self, seq: i64, account: &str, cents: i64) -> Booking {
        Booking { seq, account: account.to_owned(), cents, written_us: self.board.elapsed().as_micros() as i64 }
    }
}
