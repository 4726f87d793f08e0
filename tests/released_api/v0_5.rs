//! What version 0.5.0 added, without the feature `internals`, which only this repository's tests use.

use super::*;

/// What the lists below cannot name: generic methods, and those of a trait.
fn calls(publisher: &impl Publisher, destination: &publisher::Destination) {
    let _: handler::HandlerError = handler::HandlerError::invalid_payload("reason");
    let _: bool = publisher.accepts_runs(destination);
    let _: bool = publisher.has_deduplication_window(destination);
}

#[cfg(feature = "kafka")]
fn kafka_calls() -> Result<publisher::kafka::Cluster, publisher::kafka::KafkaError> {
    use publisher::kafka::{Cluster, Mechanism};
    Ok(Cluster::new(["broker:9092"])?
        .with_tls()
        .with_ca_file("path")
        .with_client_certificate("path", "path")
        .with_password(Mechanism::Plain, "user", "path")
        .with_oauth("url", "client", "path", None)?
        .with_msk_iam()
        .with_properties_file("path"))
}

#[test]
fn paths_resolve() {
    paths! { ordered_outbox::handler => Cause }
    paths! { ordered_outbox::without_inbox => Delivery }
}

#[test]
fn structs_keep_their_fields() {
    readable! { handler::Cause => source, id }
}

#[test]
fn methods_and_constants_exist() {
    members! { handler::Event => cause, enqueued_aggregate_id }
}

#[cfg(feature = "kafka")]
#[test]
fn kafka_keeps_its_items() {
    paths! { ordered_outbox::publisher => KafkaPublisher }
    variants! { publisher::kafka::Mechanism => Plain, ScramSha256, ScramSha512, _ }
    members! { publisher::kafka::KafkaPublisher => new, reach, close }
}
