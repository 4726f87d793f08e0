//! Writes a paid order and its message in one transaction, with each of four drivers.

pub mod with_diesel;
pub mod with_sea_orm;
pub mod with_sqlx_08;
pub mod with_tokio_postgres;

use ordered_outbox::service::EventType;
use serde::{Deserialize, Serialize};

pub const PAID: EventType<Paid> = EventType::new("order", "OrderPaid");

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Paid {
    pub receipt: String,
    pub cents: i64,
}
