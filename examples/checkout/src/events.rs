//! What the two services tell each other. The aggregate id of every event is the order's id.

use ordered_outbox::service::EventType;
use serde::{Deserialize, Serialize};

pub const ORDER_PLACED: EventType<Order> = EventType::new("order", "OrderPlaced");

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Order {
    pub cents: i64,
    pub card_token: String,
}

pub const PAYMENT_CAPTURED: EventType<Charge> = EventType::new("payment", "PaymentCaptured");
pub const REFUND_REQUESTED: EventType<Charge> = EventType::new("order", "RefundRequested");
pub const PAYMENT_REFUNDED: EventType<Charge> = EventType::new("payment", "PaymentRefunded");

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Charge {
    pub id: String,
}

pub const PAYMENT_DECLINED: EventType<Decline> = EventType::new("payment", "PaymentDeclined");

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Decline {
    pub reason: String,
}
