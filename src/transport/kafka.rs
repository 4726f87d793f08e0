//! Kafka, as a destination and as the source of an inbox.
//!
//! `settings` and `layout` need no client. The rest needs the cargo feature `kafka`.

#[cfg(feature = "kafka")]
mod check;
#[cfg(feature = "kafka")]
mod client;
#[cfg(feature = "kafka")]
pub(crate) mod fault;
#[cfg(feature = "kafka")]
mod group;
pub(crate) mod layout;
#[cfg(feature = "kafka")]
mod msk;
#[cfg(feature = "kafka")]
mod oauth;
#[cfg(feature = "kafka")]
mod properties;
#[cfg(feature = "kafka")]
mod publisher;
#[cfg(feature = "kafka")]
mod receiver;
#[cfg(feature = "kafka")]
mod record;
#[cfg(feature = "kafka")]
mod secrets;
#[cfg_attr(not(feature = "kafka"), expect(dead_code, unreachable_pub, reason = "only the client reads them"))]
pub(crate) mod settings;

#[cfg(feature = "kafka")]
pub use publisher::KafkaPublisher;
#[cfg(feature = "kafka")]
pub(crate) use {
    check::{check_destinations, check_subscription},
    receiver::KafkaReceiver,
};

pub(crate) const NOT_BUILT: &str =
    "this program was built without Kafka: install a release package, or build with `--features kafka`";
