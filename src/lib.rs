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
//! # Where to go
//!
//! | For | Read |
//! |---|---|
//! | A service that sends and handles typed events | the module [`service`] |
//! | Untyped messages, a pipeline of your own, or another broker | the [guide to the engine](engine_guide) |
//! | A consumer with its own receive loop | the module [`without_inbox`] |
//! | An operator's tool of your own | the modules [`operator`] and [`reconcile`] |
//! | The tutorial, the guides and the runbook | the manual, whose contents are in `docs/SUMMARY.md` |
//! | The promises P1 to P13, and their limits | `docs/reference/guarantees.md` |
//! | What can change in a release | `docs/reference/stability.md` |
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

mod database_error;
#[cfg(any(feature = "config-file", feature = "webhook"))]
mod encoding;
pub mod enqueue;
mod message;
pub mod service;
pub mod without_inbox;

#[cfg(feature = "cli")]
mod cli;
#[cfg(feature = "dispatcher")]
pub mod config;
#[cfg(feature = "console")]
mod console;
#[cfg(feature = "dispatcher")]
mod dispatcher;
#[cfg(feature = "dispatcher")]
mod display;
#[cfg(feature = "dispatcher")]
mod inbox;
#[cfg(feature = "dispatcher")]
mod inspect;
#[cfg(feature = "internals")]
#[doc(hidden)]
pub mod internals;
#[cfg(feature = "dispatcher")]
mod model;
#[cfg(feature = "dispatcher")]
pub mod operator;
#[cfg(feature = "dispatcher")]
pub mod publisher;
#[cfg(feature = "dispatcher")]
mod registry;
#[cfg(feature = "dispatcher")]
mod repair;
#[cfg(feature = "dispatcher")]
mod runtime;
#[cfg(feature = "dispatcher")]
mod schema;
#[cfg(feature = "dispatcher")]
pub mod store;
#[cfg(feature = "dispatcher")]
mod telemetry;
#[cfg(feature = "dispatcher")]
mod transport;

/// The results and errors of [`Store::migrate`] and [`Store::check_schema`].
#[cfg(feature = "dispatcher")]
pub mod migrate {
    pub use crate::schema::{MigrateError, Migrated, SchemaError};
}

#[doc(inline)]
pub use enqueue::{EnqueueError, enqueue, enqueue_many};
pub use message::binary::NotBase64;
#[doc(inline)]
pub use message::{Message, MessageId, NewMessage, Status, UnknownStatus};

#[cfg(feature = "cli")]
#[doc(hidden)]
pub use cli::main as cli_main;
#[cfg(feature = "dispatcher")]
#[doc(inline)]
pub use {
    config::dispatcher::{ConfigError, DispatcherConfig},
    dispatcher::{Dispatcher, DispatcherError, Summary},
    inbox::handler,
    model::check::{Check, State},
    model::outcome::{Outcome, Trouble},
    model::publish_error::PublishError,
    publisher::Publisher,
    repair::reconcile,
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
    runtime::monitor::Monitor,
    telemetry::exporter::{Exporter, ExporterError},
};

// Only rustdoc sees this module. Its examples are compiled as tests, and one of them needs Kafka.
#[cfg(any(all(doc, not(doctest)), all(doctest, feature = "kafka")))]
#[doc = include_str!("engine.md")]
pub mod engine_guide {}
