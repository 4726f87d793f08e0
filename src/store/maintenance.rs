//! Background work that keeps claims cheap, the table small and the metrics current.

pub(super) mod park;
pub(super) mod purge;
pub(super) mod reap;
pub(super) mod sample;
pub(super) mod survey;
