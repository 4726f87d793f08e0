//! The options of `migrate`, `run` and `receive`, which are also the keys of `outbox.toml`.
//!
//! Each has one definition, with its type, its default and its variable. A Rust service that reads the file
//! gets its settings through them too.

pub(crate) mod database;
pub(crate) mod dispatch;
pub(crate) mod kafka;
pub(crate) mod migrate;
#[cfg(feature = "sqs")]
mod rds_iam;
pub(crate) mod routing;
pub(crate) mod run;
mod settings;
pub(crate) mod transports;
mod url_file;
pub(crate) mod usage;
pub(crate) mod webhook;
