//! What happens to an order.

/// The events of an order, in order.
pub(crate) const LIFECYCLE: [&str; 5] =
    ["OrderPlaced", "PaymentAuthorized", "PaymentCaptured", "OrderShipped", "OrderClosed"];
/// Which of them the poison order's bank garbles, counted from 1.
pub(crate) const POISON_SEQ: i64 = 2;
/// Which of them the handler rejects for one order, because the ledger lacks [`NEW_ACCOUNT`].
pub(crate) const REJECTED_SEQ: i64 = 3;
pub(crate) const NEW_ACCOUNT: &str = "voucher";
