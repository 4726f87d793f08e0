//! Kafka from a program that embeds a dispatcher.

use std::time::Duration;

use ordered_outbox::publisher::Routes;
use ordered_outbox::publisher::kafka::{Cluster, KafkaError, KafkaPublisher};
use ordered_outbox::{Dispatcher, DispatcherConfig};
use test_support::seed;
use tokio_util::sync::CancellationToken;

use crate::fixture::{DRAIN, Pipeline, unique, variable};
use crate::inbox::assert_has;

fn publisher(it: &Pipeline, destination: String) -> Result<KafkaPublisher, KafkaError> {
    let cluster = Cluster::new([format!("{0}, {0}", variable("KAFKA_BROKERS")).as_str()])?;
    KafkaPublisher::new(cluster, &Routes::All(destination), it.outbox.clone(), "shop", Duration::from_secs(10))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_embedded_dispatcher_sends_in_order() {
    let it = Pipeline::new(2).await;
    seed(&it.outbox, &[("a", "Placed"), ("a", "Paid")]).await;
    let publisher = publisher(&it, format!("kafka:{}", it.topic.0)).unwrap();
    let config = DispatcherConfig { lease: Duration::from_secs(200), ..DispatcherConfig::default() };
    let dispatcher = Dispatcher::new(it.outbox.clone(), publisher.clone(), config).unwrap();
    assert_eq!(dispatcher.drain(CancellationToken::new()).await.unwrap().published, 2);
    publisher.close().await;
    it.ok(DRAIN);
    assert_eq!(it.handled("type"), ["Placed", "Paid"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_route_names_its_remedy() {
    let it = Pipeline::without_topic(unique("test-")).await;
    assert_has(&publisher(&it, "orders".to_owned()).unwrap_err(), "write it as kafka:TOPIC");
    let publisher = publisher(&it, format!("kafka:{}", it.topic.0)).unwrap();
    assert_has(&publisher.reach().await.unwrap_err(), "create the topic");
    publisher.close().await;
}
