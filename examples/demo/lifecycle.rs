//! The shop's events, which its producers and its consumer share.

use ordered_outbox::service::EventType;
use serde::{Deserialize, Serialize};

/// The payload of every event.
#[derive(Deserialize, Serialize)]
pub(crate) struct Booking {
    /// The event's place in its aggregate, counted from 1.
    pub(crate) seq: i64,
    pub(crate) account: String,
    pub(crate) cents: i64,
    /// When it was enqueued, in microseconds since the demo's start.
    pub(crate) written_us: i64,
}

/// The events of an order, in order.
pub(crate) const LIFECYCLE: [EventType<Booking>; 5] = [
    EventType::new("order", "OrderPlaced"),
    EventType::new("order", "PaymentAuthorized"),
    EventType::new("order", "PaymentCaptured"),
    EventType::new("order", "OrderShipped"),
    EventType::new("order", "OrderClosed"),
];
pub(crate) const MERCHANT_CREDITED: EventType<Booking> = EventType::new("payment", "MerchantCredited");

/// Which of an order's events the poison order's bank garbles, counted from 1.
pub(crate) const POISON_SEQ: i64 = 2;

/// Which of them the consumer rejects for one order, because the ledger lacks [`NEW_ACCOUNT`].
pub(crate) const REJECTED_SEQ: i64 = 3;
pub(crate) const NEW_ACCOUNT: &str = "voucher";

/// Which of them hangs for one order, because [`LOCKED_ACCOUNT`] is locked, until its consumer is killed.
pub(crate) const STALLED_SEQ: i64 = 3;
pub(crate) const LOCKED_ACCOUNT: &str = "gift card";
