//! A provider is never called again blindly: stored results, the lifetime of a key, and throttling.

mod fixture;
mod freeze;
mod keys;
mod limits;
mod restores;
mod results;
mod versions;
