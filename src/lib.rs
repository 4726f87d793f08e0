//! A transactional outbox with order per aggregate: from PostgreSQL to Amazon SQS FIFO.
//!
//! A service writes a business change and a message about it in one transaction. Dispatchers deliver the committed messages, at least once
//! and in order for each aggregate (an order, a payment). There are three sides, and a program may be any of them:
//!
//! * **Producer**: [`enqueue`](fn@enqueue) writes a [`NewMessage`] in your transaction.
//! * **Consumer**: [`consumer::deduplicate`] drops what arrives a second time, and reports what arrives late.
//! * **Dispatcher**: the program `outbox run`, or a [`Dispatcher`] in a program of yours, as here.
//!
//! ```no_run
//! # #[cfg(feature = "sqs")]
//! # async fn dispatch() -> Result<(), Box<dyn std::error::Error>> {
//! use ordered_outbox::publisher::SqsPublisher;
//! use ordered_outbox::publisher::sqs::Routes;
//! use ordered_outbox::{Dispatcher, DispatcherConfig, Store};
//! use tokio_util::sync::CancellationToken;
//!
//! let store = Store::connect("postgres://user:password@localhost:5432/shop", 4).await?;
//! store.migrate().await?;
//!
//! let config = DispatcherConfig::default();
//! let queue = "https://sqs.eu-west-1.amazonaws.com/123456789012/orders.fifo";
//! let routes = Routes::All(queue.to_owned());
//! let publisher = SqsPublisher::connect(routes, &store.source().await?, config.publish_timeout).await?;
//!
//! let stop = CancellationToken::new(); // cancel it to end in order
//! let summary = Dispatcher::new(store, publisher, config)?.run(stop).await?;
//! println!("{} messages were published", summary.published);
//! # Ok(())
//! # }
//! ```
//!
//! Settings are the fields of [`DispatcherConfig`]. Metrics and health: [`Monitor`]. Another destination than SQS: [`Publisher`]. In tests:
//! [`RecordingPublisher`](publisher::RecordingPublisher) and [`Dispatcher::drain`].
//!
//! # Promises
//!
//! * **P1 At least once.** A committed row ends `done` or `dead`, or is still `pending` or `processing`. Nothing is
//!   lost, whatever crashes.
//! * **P2 In order per aggregate.** The queue accepts a row of an aggregate for the first time only after every
//!   earlier row of it was accepted, or was skipped by a person. [`group_batching`](DispatcherConfig::group_batching),
//!   off by default, trades some of this for throughput.
//! * **P3 A dead row is a gate.** Nothing of its aggregate moves until a person retries, replaces or skips it.
//!   Other aggregates never notice.
//! * **P4 Fenced.** Only the holder of the current `lease_version` can finalize. An expired lease that nobody took
//!   over still finalizes: the version decides, not the clock.
//! * **P5 No transaction over the network.** Claim in a short transaction, publish without one, finalize in a short
//!   transaction. No connection is held while a broker is waited for.
//! * **P6 Database time only** for everything compared in SQL. A worker trusts its lease by a monotonic clock read
//!   *before* the claim was sent, and stops earlier than the lease ends.
//! * **P7 An outage spends no attempts.** Trouble of the broker, the network, the credentials or the queue brings no
//!   row nearer to `dead`. Only a message's own fault spends attempts.
//! * **P8 Bounded cost.** A claim costs what it returns: not the backlog, not the rows kept as `done`, not the depth of a
//!   hot aggregate, not the number of gated aggregates.
//! * **P9 A late send cannot reorder.** Deduplication ids are stable, so SQS drops a stale worker's late duplicate inside
//!   its 5-minute window; `publish timeout < lease << 5 min` is checked at start. Beyond the window a consumer's
//!   high-water mark drops it, because ids rise within an aggregate.
//!
//! # What is not promised
//!
//! Not exactly once: a consumer sees a message again whenever a reply or a worker was lost, and deduplicates by the
//! outbox id. Not order between aggregates. Not order between two transactions that insert for the same aggregate at
//! the same time outside of the order guard, which [`enqueue`](fn@enqueue) has: ids are drawn before commit. Not order inside a request that
//! fails in part, if group batching was asked for.
//!
//! # Features
//!
//! All but `opentelemetry` are on by default. A service that only writes messages ([`enqueue`](fn@enqueue)) or applies them ([`consumer`])
//! needs none: with `default-features = false` it compiles neither the AWS SDK nor an HTTP server. TLS to PostgreSQL is then left to the
//! service's own `sqlx`: without one of its `tls-` features, connections are not encrypted unless the URL insists, which fails.
//!
//! * `dispatcher`: `Dispatcher`, `Store`, the schema's migrations, and the port for a publisher of your own
//! * `sqs`: `SqsPublisher`
//! * `monitoring`: `Monitor` and `Exporter`, metrics and health over HTTP
//! * `cli`: the program `outbox`, and all of the above
//! * `opentelemetry`: a span for each try of a message

pub mod consumer;
mod database_error;
pub mod enqueue;
pub mod message;
mod sendable;

#[cfg(feature = "dispatcher")]
pub mod dispatcher;
#[cfg(feature = "dispatcher")]
pub mod migrate;
#[cfg(feature = "dispatcher")]
mod model;
#[cfg(feature = "dispatcher")]
pub mod publisher;
#[cfg(feature = "dispatcher")]
pub mod store;
#[cfg(feature = "dispatcher")]
mod telemetry;

pub use enqueue::{EnqueueError, enqueue, enqueue_many};
pub use message::{Message, MessageId, NewMessage, Status};

#[cfg(feature = "dispatcher")]
pub use {
    check::{Check, State},
    config::{ConfigError, DispatcherConfig},
    dispatcher::{Dispatcher, DispatcherError, Summary},
    model::{backoff, check, config, fingerprint, outcome},
    outcome::{Outcome, Trouble},
    publisher::Publisher,
    store::{Store, StoreError},
    telemetry::{health::Health, metrics},
};
#[cfg(feature = "monitoring")]
pub use {
    telemetry::exporter::{Exporter, ExporterError},
    telemetry::http::Monitor,
};

// The Rust in these pages is compiled with the other documentation tests.
#[cfg(all(doctest, feature = "cli"))]
#[doc = include_str!("../README.md")]
struct Readme;
#[cfg(all(doctest, feature = "cli"))]
#[doc = include_str!("../docs/guides/embedding.md")]
struct Embedding;
