//! The API for Rust services, and a handler in the outbox's own database.

mod aws;
mod batches;
mod calls;
mod crashes;
mod default_schedule;
mod embedded;
mod error_texts;
mod failures;
mod file;
mod fixture;
mod functions;
mod guest;
mod helpers;
#[path = "../dispatcher/outage/log.rs"]
mod log;
mod losses;
mod migration;
mod mistakes;
mod monitoring;
mod overtaking;
mod ownership;
mod pause;
mod pipeline;
mod pool;
mod producing;
mod protection;
mod readers;
mod readiness;
mod remote;
mod schema_names;
mod settings;
mod sharing;
mod starts;
mod stored_once;
