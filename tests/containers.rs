//! A dispatcher whose servers are containers that are paused, killed and started again. `.ci/containers` runs these.

use std::time::Duration;

use ordered_outbox::config::Backoff;
use ordered_outbox::publisher::SqsPublisher;
use ordered_outbox::publisher::sqs::Routes;
use ordered_outbox::{Dispatcher, DispatcherConfig, DispatcherError, Store, Summary};
use test_support::containers::{START, Service};
use test_support::queue::{Queue, Received};
use test_support::server::free_port;
use test_support::sqs::Sqs;
use test_support::{Database, eventually, eventually_within, rows, seed};
use testcontainers::core::client::docker_client_instance;
use testcontainers::runners::AsyncRunner as _;
use testcontainers::{ContainerAsync, GenericImage};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// A container of a test's own, removed with this value. It keeps its port, whatever is done to it.
struct Server {
    service: Service,
    port: u16,
    container: ContainerAsync<GenericImage>,
}

impl Server {
    async fn start(service: Service) -> Self {
        let port = free_port();
        let server = Self { service, port, container: service.at(port).start().await.unwrap() };
        server.answers().await;
        server
    }

    fn url(&self) -> String {
        self.service.url(self.port)
    }

    async fn answers(&self) {
        eventually_within(START, "the container answers", || self.service.answers(self.port)).await;
    }

    async fn kill(&self) {
        docker_client_instance().await.unwrap().kill_container(self.container.id(), None).await.unwrap();
    }

    async fn start_again(&self) {
        self.container.start().await.unwrap();
        self.answers().await;
    }
}

/// Leases are short, so that some end while nobody can write.
fn config() -> DispatcherConfig {
    DispatcherConfig {
        lease: Duration::from_secs(4),
        publish_timeout: Duration::from_secs(2),
        poll_interval: Duration::from_millis(50),
        breaker: Backoff { base: Duration::from_millis(20), cap: Duration::from_millis(100) },
        ..DispatcherConfig::default()
    }
}

type Running = JoinHandle<Result<Summary, DispatcherError>>;

async fn dispatch(store: &Store, endpoint: &str, queue_url: &str) -> (CancellationToken, Running) {
    let (config, stop) = (config(), CancellationToken::new());
    let routes = Routes::All(queue_url.to_owned());
    let publisher = SqsPublisher::connect_at(endpoint, routes, "test", config.publish_timeout).await.unwrap();
    let dispatcher = Dispatcher::new(store.clone(), publisher, config).unwrap();
    (stop.clone(), tokio::spawn(dispatcher.run(stop)))
}

async fn all_done(store: &Store) -> bool {
    rows(store).await.iter().all(|(_, status, _)| status == "done")
}

/// P1, P2
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker: run `make check-containers`"]
async fn a_database_that_is_paused_for_longer_than_a_lease_and_killed_while_messages_are_sent_loses_and_reorders_nothing()
 {
    for service in [Service::Postgres, Service::Postgres15] {
        let (server, sqs) = (Server::start(service).await, Sqs::start());
        let store = Store::connect(&server.url(), 16).await.unwrap();
        store.migrate().await.unwrap();
        let (stop, running) = dispatch(&store, &sqs.endpoint(), &sqs.create("orders.fifo", &[])).await;
        let mut ids = Vec::new();
        for is_killed in [false, true] {
            let mut door = sqs.hold_next();
            ids.extend(seed(&store, &[("order-1", "e"), ("order-2", "e"), ("order-3", "e")].repeat(20)).await);
            door.arrived().await;
            // what was sent is accepted now, and cannot be written down
            if is_killed {
                server.kill().await;
                door.open().await;
                server.start_again().await;
            } else {
                server.container.pause().await.unwrap();
                door.open().await;
                tokio::time::sleep(config().lease + Duration::from_secs(1)).await;
                server.container.unpause().await.unwrap();
            }
            eventually("all done", || all_done(&store)).await;
        }
        stop.cancel();
        running.await.unwrap().unwrap();
        let delivered: Vec<_> = sqs.delivered().into_values().collect();
        assert_eq!(delivered, [0, 1, 2].map(|first| ids[first..].iter().copied().step_by(3).collect::<Vec<i64>>()));
    }
}

/// LocalStack forgets its queues when it is killed (P2, P7)
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker: run `make check-containers`"]
async fn an_sqs_that_is_paused_and_killed_costs_no_attempt_and_gets_everything_in_order() {
    let (database, server) = (Database::new().await, Server::start(Service::LocalStack).await);
    let (store, queue) = (database.store().await, Queue::fifo_at(server.url()).await);
    let (stop, running) = dispatch(&store, queue.endpoint(), queue.url()).await;
    for is_killed in [false, true] {
        if is_killed {
            server.kill().await;
        } else {
            server.container.pause().await.unwrap();
        }
        let seeded = seed(&store, &[("order-1", "e"); 20]).await;
        eventually("the outage is noticed", || async {
            let row = store.show(seeded[0]).await.unwrap().unwrap();
            row.last_error.is_some_and(|error| error.starts_with("destination unavailable: "))
        })
        .await;
        if is_killed {
            server.start_again().await;
            queue.create_again().await;
        } else {
            server.container.unpause().await.unwrap();
        }
        eventually("all done", || all_done(&store)).await;
        let received: Vec<_> = queue.receive_all().await.iter().map(Received::outbox_id).collect();
        assert_eq!(received, seeded);
    }
    stop.cancel();
    running.await.unwrap().unwrap();
    assert!(rows(&store).await.iter().all(|(_, _, attempts)| *attempts == 1));
}
