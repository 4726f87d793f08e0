//! What a dispatcher does beside sending, each in a loop of its own.

pub(super) mod inversions;
pub(super) mod purger;
pub(super) mod reaper;
pub(super) mod reporter;
pub(super) mod sampler;
pub(super) mod surveyor;
