//! Read-only views of an outbox: status, gates, history, verification and checks.

pub(crate) mod audit;
pub(crate) mod backlog;
pub(crate) mod behind;
pub(crate) mod blocked;
pub(crate) mod calls;
pub(crate) mod chain;
pub(crate) mod check;
pub(crate) mod gate_kinds;
pub(crate) mod gates;
pub(crate) mod guard_waits;
#[cfg(feature = "console")]
pub(crate) mod held;
pub(crate) mod history;
#[cfg(feature = "console")]
pub(crate) mod left_out;
pub(crate) mod list;
pub(crate) mod lookup;
pub(crate) mod sample;
pub(crate) mod show;
pub(crate) mod stats;
pub(crate) mod surroundings;
pub(crate) mod verify;
pub(crate) mod waits;
mod withheld;

pub(crate) use audit::audit;
pub(crate) use behind::behind;
pub(crate) use check::risks::check_ids;
pub(crate) use check::work::check_work;
pub(crate) use check::{broken_adoptions, check_retention, check_routes, checks};
pub(crate) use gate_kinds::gate_kinds;
pub(crate) use gates::{dead_messages, done_unapplied, gates};
pub(crate) use guard_waits::guard_waits;
pub(crate) use history::{history, history_since, resolutions};
pub(crate) use lookup::{
    access, arrivals, oldest_waiting, received_successors, recent_aggregates, traceparent, unordered,
};
pub(crate) use sample::{sample, sample_history};
pub(crate) use show::{contents, failures, head, original, rows, show};
pub(crate) use stats::{failing, left, move_holds, stats};
pub(crate) use surroundings::surroundings;
pub(crate) use verify::verification;
