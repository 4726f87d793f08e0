//! How the program fails.

pub(crate) mod failure;
pub(crate) mod sentence;
mod usage;
