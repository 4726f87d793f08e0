//! Starts, runs and stops the outboxes and inboxes of a process.
//!
//! `outbox run`, `outbox receive`, `outbox dev` and `Service` each describe a part in a [`Setup`](setup::Setup).
//! From there on they share all code, so a safeguard that is added here protects every one of them:
//!
//! 1. [`start`] opens the database and runs the [`checks`].
//! 2. A [`Part`](part::Part) opens the clients, and builds the dispatcher and its [`receivers`].
//! 3. It runs them together, checks the destinations once they respond, and stops all if one ends.
//!
//! Beside the parts, a [`Reconciler`](reconciler::Reconciler) runs for each consumer that has a schedule.
//!
//! [`Host`](host::Host) has the differences between the program and a service.

pub(crate) mod addresses;
pub(crate) mod checks;
pub(crate) mod consumers;
pub(crate) mod host;
pub(crate) mod listing;
pub(crate) mod mistakes;
#[cfg(feature = "monitoring")]
pub(crate) mod monitor;
pub(crate) mod overtaking;
pub(crate) mod part;
pub(crate) mod protection;
mod receivers;
pub(crate) mod reconciler;
pub(crate) mod setup;
pub(crate) mod start;
