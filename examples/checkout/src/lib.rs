//! A checkout of two services, each with a database of its own. See README.md.

pub mod events;
pub mod fake_provider;
pub mod orders;
pub mod payments;
pub mod process;
pub mod provider;
