//! Finding lost messages, and bringing them back.
//!
//! [`reconcile`] compares an outbox with a consumer, and [`resend`] sends done messages again. `restore` combines the
//! two into the procedure for a database that has lost commits, and into `outbox reconcile --repair`.

pub mod reconcile;
pub(crate) mod resend;
#[cfg(feature = "cli")]
pub(crate) mod restore;
