//! The API for a service: typed events, a function for each, and the whole pipeline in one call.
//!
//! The [front page](crate) has an example. Defining and enqueueing events needs no cargo feature.
//! [`Service`] and the types of its methods need `dispatcher`, which `sqs` and `monitoring` include.
//!
//! | To | Use |
//! |---|---|
//! | define an event | [`EventType`] |
//! | enqueue with sqlx 0.9 | [`Outbox::enqueue`] |
//! | enqueue with any other driver | [`Outbox::statement`] |
//! | handle events | [`Functions`], [`Event`], [`HandlerError`] |
//! | call a provider outside the transaction | [`Functions::on_remote`] |
//! | log or report their errors | [`Service::on_error`] |
//! | take routes, queues and settings from `outbox.toml` | `Service::config_file`, with the feature `config-file` |
//! | install the tables | [`Service::migrate`] |
//! | send, receive, purge and export metrics | [`Service::run`] |
//! | use the application's own probes and recorder | `Service::health`, `Service::readiness` and `configure_recorder`, with the feature `monitoring` |
//! | notice a message that a queue has lost | the default with the file, or else [`Service::reconcile`] |
//! | store a provider's webhook | [`Service::receive`] |
//! | test | [`Service::test`] |
//! | tell errors apart | [`Error::kind`], [`HandlerError::kind`] |
//!
#![cfg_attr(doc, doc = include_str!("service/README.md"))]

#[cfg(feature = "dispatcher")]
mod builder;
#[cfg(feature = "dispatcher")]
mod config_changes;
mod error;
#[cfg(feature = "dispatcher")]
mod event;
mod event_type;
#[cfg(feature = "dispatcher")]
mod external;
#[cfg(feature = "dispatcher")]
mod function_table;
#[cfg(feature = "dispatcher")]
mod functions;
#[cfg(feature = "dispatcher")]
mod key_lifetimes;
#[cfg(feature = "dispatcher")]
mod migration;
#[cfg(feature = "monitoring")]
mod monitoring;
mod outbox;
#[cfg(feature = "dispatcher")]
mod ownership;
mod payload;
#[cfg(feature = "dispatcher")]
mod pipeline;
#[cfg(feature = "monitoring")]
mod probes;
#[cfg(feature = "dispatcher")]
mod routes;
#[cfg(feature = "dispatcher")]
mod schedule;
#[cfg(feature = "config-file")]
mod section;
#[cfg(feature = "dispatcher")]
mod testing;
mod trace;

#[doc(no_inline)]
pub use crate::message::NewMessage;
pub use error::{Error, ErrorKind};
pub use event_type::EventType;
#[cfg(feature = "monitoring")]
pub use monitoring::configure_recorder;
pub use outbox::{Outbox, Statement};
#[cfg(feature = "dispatcher")]
#[doc(inline)]
pub use {
    crate::inbox::handler::{FailureKind, HandlerError},
    crate::model::warning::Warning,
    builder::Service,
    event::Event,
    external::ExternalEvent,
    functions::{Functions, RecordFn, RemoteFn, StateFn},
    schedule::ReconcileSchedule,
    testing::Test,
};
