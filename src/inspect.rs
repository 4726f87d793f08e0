//! Read-only views of an outbox: status, gates, history, verification and checks.

pub(crate) mod audit;
pub(crate) mod census;
pub(crate) mod check;
pub(crate) mod gates;
pub(crate) mod history;
pub(crate) mod lookup;
pub(crate) mod sample;
pub(crate) mod show;
pub(crate) mod stats;
pub(crate) mod surroundings;
pub(crate) mod verify;

pub(crate) use check::risks::check_ids;
pub(crate) use gates::{dead_messages, done_unapplied};
pub(crate) use history::{history_since, resolutions};
pub(crate) use stats::move_holds;
pub(crate) use verify::suspects;
