//! A transactional outbox and inbox for PostgreSQL, in order per aggregate. It delivers to Amazon
//! SQS and SNS FIFO, Kafka, webhooks and inboxes.
//!
//! A service writes a business change and a message about it in one transaction. Dispatchers
//! deliver committed messages at least once, in order for each aggregate (an order, a payment).
//!
//! # A service
//!
//! The module [`service`] has all that most services need. Give each aggregate type a route in
//! `outbox.toml`, which the operators' commands read too:
//!
//! ```toml
//! retention = "7d"
//! listen = "0.0.0.0:9464"
//!
//! [service.orders.outbox]
//! route.order = "${ORDERS_QUEUE_URL}"
//!
//! [service.orders.inbox]
//! queue-url = "${PAYMENTS_QUEUE_URL}"
//! embedded-handler = true
//! ```
//!
//! Define an event once, and enqueue it in the transaction of your change. Write a function for each
//! event that you handle, and start the pipeline:
//!
//! ```no_run
//! # #[cfg(all(feature = "config-file", feature = "sqs", feature = "monitoring"))]
//! # mod example {
//! use ordered_outbox::service::{Event, EventType, Functions, Outbox, Service};
//! use sqlx::{PgPool, PgTransaction};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Amount {
//!     cents: i64,
//! }
//!
//! const PLACED: EventType<Amount> = EventType::new("order", "OrderPlaced");
//! const CAPTURED: EventType<Amount> = EventType::new("payment", "PaymentCaptured");
//! const CONFIRMED: EventType<Amount> = EventType::new("order", "OrderConfirmed");
//!
//! /// The application's own state.
//! struct Orders {
//!     pool: PgPool,
//!     outbox: Outbox,
//! }
//!
//! impl Orders {
//!     async fn place(&self, order: &str, amount: Amount) -> anyhow::Result<()> {
//!         let mut tx = self.pool.begin().await?;
//!         sqlx::query("INSERT INTO orders (id) VALUES ($1)").bind(order).execute(&mut *tx).await?;
//!         self.outbox.enqueue(&mut tx, PLACED.message(order, &amount)?).await?;
//!         Ok(tx.commit().await?)
//!     }
//!
//!     /// This takes effect once, and after every earlier event of the same order.
//!     async fn confirm(&self, event: Event<Amount>, tx: &mut PgTransaction<'_>) -> anyhow::Result<()> {
//!         let order = event.aggregate_id;
//!         sqlx::query("UPDATE orders SET paid = true WHERE id = $1").bind(&order).execute(&mut **tx).await?;
//!         self.outbox.enqueue(tx, CONFIRMED.message(order, &event.payload)?).await?;
//!         Ok(())
//!     }
//! }
//!
//! async fn run(pool: PgPool, shutdown: impl Future) -> anyhow::Result<()> {
//!     let orders = Orders { pool: pool.clone(), outbox: Outbox::new() };
//!     let functions = Functions::new(orders).on(CAPTURED, Orders::confirm);
//!     let service = Service::new("orders", pool).functions(functions).config_file("outbox.toml")?;
//!     service.migrate().await?;
//!     Ok(service.run(shutdown).await?)
//! }
//! # }
//! ```
//!
//! That needs the features `config-file`, `sqs` and `monitoring`. A service without a file calls
//! [`route`](service::Service::route) and the builder's other methods instead.
//! [`Service::test`](service::Service::test) tests either without a queue.
//!
//! # The engine
//!
//! The rest of the crate is what a service is built from. The [guide to the engine](engine_guide) has examples.
//!
//! | For | Use |
//! |---|---|
//! | Untyped messages | [`enqueue`](fn@enqueue), [`NewMessage`], [`handler`] |
//! | A pipeline of your own | [`Store`], [`Dispatcher`], [`SqsPublisher`](publisher::SqsPublisher), [`Receiver`] |
//! | Settings | [`DispatcherConfig`] |
//! | SNS topics | [`SnsPublisher`](publisher::SnsPublisher) |
//! | Queues and topics together | [`RoutedPublisher`](publisher::RoutedPublisher) |
//! | HTTP handlers | [`WebhookPublisher`](publisher::WebhookPublisher) |
//! | Kafka topics | `KafkaPublisher` in [`publisher`], with the feature `kafka` |
//! | A consumer with its own receive loop | [`without_inbox`] |
//! | Another broker | [`Publisher`] |
//! | Metrics and health probes | [`Monitor`] |
//! | Retry, replace, skip and hold | [`operator`] |
//! | Checking that a consumer has every message | [`reconcile`] |
//! | Tests | [`RecordingPublisher`](publisher::RecordingPublisher), [`Dispatcher::drain`] |
//!
//! # Promises
//!
//! * **P1 At least once.** A committed row ends `done` or `dead`, or is still `pending` or
//!   `processing`. No crash loses it.
//! * **P2 In order per aggregate.** The destination first accepts a row only after every earlier
//!   row of its aggregate was accepted, or skipped by an operator.
//!   [`group_batching`](DispatcherConfig::group_batching), off by default, trades some of this
//!   for throughput.
//! * **P3 A dead row is a gate.** It blocks its aggregate until an operator retries, replaces or
//!   skips it. Other aggregates are unaffected.
//! * **P4 Fenced.** Only the holder of the current `lease_version` can finalize. An expired lease
//!   that was not taken over still finalizes: the version decides, not the clock.
//! * **P5 No transaction over the network.** Claiming and finalizing are short transactions.
//!   No transaction or connection is held while waiting for a broker.
//! * **P6 Database time only** for everything compared in SQL. A worker times its lease with a
//!   monotonic clock read *before* the claim was sent, and stops before the lease expires.
//! * **P7 An outage spends no attempts.** Failures of the broker, network, credentials or
//!   destination bring no row closer to `dead`. Only failures caused by the message count. There are two
//!   exceptions. An event becomes a gate if its Rust function was alone in flight during three deaths
//!   of its process, with another message's success before each, whoever killed it. It also does if an earlier
//!   call may have reached its provider, and is older than the lifetime of its idempotency key.
//! * **P8 Bounded cost.** A claim's cost depends on what it returns, not on the backlog, retained
//!   `done` rows, the depth of a hot aggregate or the number of gates. Blocked rows are scanned
//!   until they are parked.
//! * **P9 A late send cannot reorder.** Deduplication ids are stable, so the broker drops a stale
//!   worker's duplicate within its 5-minute window; `publish timeout < lease << 5 min` is checked
//!   at startup for SQS and SNS. After that window, the consumer's deduplication drops it. Kafka and
//!   direct routes have no such window, so their lease may last an hour: first arrivals are in order,
//!   and the consumer drops every duplicate.
//! * **P10 Applied once and in order.** Behind an inbox, a committed message takes effect once and
//!   in order, or waits where an operator can see it. That also holds if SQS or SNS loses or reorders
//!   the predecessor that it names. The handler must call `outbox_apply` in the
//!   transaction of its change, and roll back when it fails. [By default](Store::require_apply), a message
//!   is done only once that transaction has committed. The same holds for the aggregate types that a
//!   service [handles in its own outbox](service::Service::handle_own).
//! * **P11 Once along a chain.** If a service loses commits and handles a message again, an inbox
//!   downstream drops the messages that it already has from the first time. One whose contents differ
//!   is a gate. The header `outbox-cause` takes one of each message's headers for that.
//! * **P12 Independent consumers.** If an inbox of a direct route is down, slow or held, the others go
//!   on. It is owed what it misses, and gets that in order when it is back. Nothing that it is owed is
//!   purged.
//! * **P13 Healing.** If the database of such an inbox loses commits, the inbox gets those messages
//!   again before any later one, provided that the producer still has them. After a loss beyond the heal
//!   limit, it waits for an operator. A loss lasts until the former server last answered a dispatcher.
//!   Both sides need 0.7.0, and one server must be writable at a time. Nothing heals a producer's own
//!   lost changes.
//!
//! # What is not promised
//!
//! * Exactly-once delivery. A lost response or worker can cause a duplicate.
//! * Order between aggregates.
//! * Order of an `INSERT` that supplies its own id or disables triggers, since it bypasses the order guard.
//! * With group batching and without an inbox, order within a request that partially fails.
//! * Order behind a lost message that no successor names, as when the producer has purged it.
//!
//! # Features
//!
//! All of these except `kafka` and `opentelemetry` are enabled by default. Producers need none, and neither does `without_inbox`:
//! `default-features = false` omits the AWS SDK and the HTTP server. TLS to PostgreSQL then
//! requires a `tls-` feature on your own `sqlx`. Without one, connections are unencrypted, or fail
//! if the URL requires TLS.
//!
//! * `dispatcher`: `Service`, `Dispatcher`, `Store`, migrations, the `Publisher` trait and the `operator` module
//! * `config-file`: `Service::config_file` and `Service::config_text`, which read `outbox.toml`
//! * `sqs`: `SqsPublisher` and `Receiver`
//! * `sns`: `SnsPublisher` and `RoutedPublisher`
//! * `webhook`: `WebhookPublisher`, without the AWS SDK
//! * `monitoring`: `Monitor` and `Exporter`, for metrics and health over HTTP
//! * `cli`: the `outbox` binary and all of the above
//! * `console`: `outbox console` in that binary
//! * `kafka`: `KafkaPublisher`, and Kafka in that binary; the build needs `make` and the headers of OpenSSL
//! * `opentelemetry`: a span for each attempt

// Some items serve only the commands or the tests. The full build finds dead code.
#![cfg_attr(not(all(feature = "console", feature = "internals")), allow(dead_code, unused_imports, unreachable_pub))]
#![cfg_attr(docsrs, feature(doc_cfg))]

mod binary;
mod database_error;
#[cfg(any(feature = "config-file", feature = "webhook"))]
mod encoding;
pub mod enqueue;
pub mod message;
pub mod service;
mod validation;
pub mod without_inbox;

#[cfg(feature = "dispatcher")]
mod adopt;
#[cfg(feature = "cli")]
mod cli;
#[cfg(feature = "console")]
mod console;
#[cfg(feature = "dispatcher")]
mod consumers;
#[cfg(feature = "dispatcher")]
pub mod dispatcher;
#[cfg(feature = "dispatcher")]
mod display;
#[cfg(feature = "dispatcher")]
mod inbox;
#[cfg(feature = "config-file")]
mod input;
#[cfg(feature = "dispatcher")]
mod inspect;
#[cfg(feature = "internals")]
#[doc(hidden)]
pub mod internals;
#[cfg(feature = "dispatcher")]
mod link;
#[cfg(feature = "dispatcher")]
mod model;
#[cfg(feature = "monitoring")]
mod monitor;
#[cfg(feature = "dispatcher")]
pub mod operator;
#[cfg(feature = "config-file")]
mod options;
#[cfg(any(feature = "sqs", feature = "webhook"))]
mod proxy;
#[cfg(feature = "dispatcher")]
pub mod publisher;
#[cfg(feature = "dispatcher")]
pub mod reconcile;
#[cfg(feature = "dispatcher")]
mod registry;
#[cfg(feature = "dispatcher")]
mod resend;
#[cfg(feature = "cli")]
mod restore;
#[cfg(feature = "dispatcher")]
mod runtime;
#[cfg(feature = "dispatcher")]
mod schema;
#[cfg(feature = "dispatcher")]
pub mod store;
#[cfg(feature = "config-file")]
mod system;
#[cfg(feature = "dispatcher")]
mod telemetry;
#[cfg(feature = "dispatcher")]
mod transport;

/// Schema migrations, version checks and database roles.
#[cfg(feature = "dispatcher")]
pub mod migrate {
    #[doc(hidden)]
    pub use crate::schema::Script;
    #[doc(inline)]
    pub use crate::schema::{
        InvalidRolePrefix, MigrateError, Migrated, POSTGRES_VERSIONS, RolePrefix, RolesError, SchemaError, check,
        create_consumer, grant_roles, known_version, run,
    };

    #[doc(hidden)]
    pub mod adopt {
        pub use crate::adopt::*;
    }
}

pub use binary::NotBase64;
#[doc(inline)]
pub use enqueue::{EnqueueError, enqueue, enqueue_many};
#[doc(inline)]
pub use message::{Message, MessageId, NewMessage, Status};

#[cfg(feature = "cli")]
#[doc(hidden)]
pub use cli::main as cli_main;
#[cfg(feature = "dispatcher")]
#[doc(inline)]
pub use {
    dispatcher::{Dispatcher, DispatcherError, Summary},
    inbox::handler,
    model::check::{Check, State},
    model::config::{self, ConfigError, DispatcherConfig},
    model::outcome::{Outcome, Trouble},
    model::publish_error::PublishError,
    publisher::Publisher,
    store::{Store, StoreError},
    telemetry::health::Health,
};
#[cfg(feature = "sqs")]
pub use {
    inbox::{Received, receiving::ReceiverError},
    transport::sqs::receiver::Receiver,
};
#[cfg(feature = "monitoring")]
pub use {
    monitor::Monitor,
    telemetry::exporter::{Exporter, ExporterError},
};

// Only rustdoc sees this module. Its examples are compiled as tests, and one of them needs Kafka.
#[cfg(any(all(doc, not(doctest)), all(doctest, feature = "kafka")))]
#[doc = include_str!("engine.md")]
pub mod engine_guide {}
