//! Dispatchers that disagree on a route do not both send that aggregate type. P2

use std::time::Duration;

use ordered_outbox::internals::{NewSource, SourceError, check_route_conflicts};
use ordered_outbox::publisher::{Destination, Limits, RecordingPublisher};
use ordered_outbox::{Dispatcher, DispatcherConfig, Message, Outcome, Publisher, State, Store};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use test_support::{Database, eventually, execute};

/// Aggregate types with their queues; `*` is every type.
type Routes = &'static [(&'static str, &'static str)];

struct Routed(Routes, RecordingPublisher);

impl Publisher for Routed {
    fn destination(&self, message: &Message) -> Option<Destination> {
        let route = self.0.iter().find(|(name, _)| ["*", &message.aggregate_type].contains(name));
        route.map(|(_, queue)| Destination::new(queue))
    }

    fn destinations(&self) -> Vec<Destination> {
        self.0.iter().map(|(_, queue)| Destination::new(queue)).collect()
    }

    fn aggregate_types(&self, to: &Destination) -> Option<Vec<String>> {
        let routes = self.0.iter().filter(|(_, queue)| *queue == to.as_str());
        routes.map(|(name, _)| (*name != "*").then(|| (*name).to_owned())).collect()
    }

    fn limits(&self, to: &Destination) -> Limits {
        self.1.limits(to)
    }

    fn size(&self, message: &Message) -> usize {
        self.1.size(message)
    }

    async fn publish(&self, to: &Destination, messages: &[Message]) -> Vec<Outcome> {
        self.1.publish(to, messages).await
    }
}

struct Member {
    sent: RecordingPublisher,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl Member {
    fn spawn(store: &Store, owner: &str, routes: Routes) -> Self {
        let config = DispatcherConfig {
            owner: owner.into(),
            lease: test_support::LEASE,
            poll_interval: Duration::from_millis(20),
            ..DispatcherConfig::default()
        };
        Self::spawn_with(store, routes, config)
    }

    fn spawn_with(store: &Store, routes: Routes, config: DispatcherConfig) -> Self {
        let (sent, stop) = (RecordingPublisher::new(), CancellationToken::new());
        let running = Dispatcher::new(store.clone(), Routed(routes, sent.clone()), config).unwrap().run(stop.clone());
        let task = tokio::spawn(async move {
            running.await.unwrap();
        });
        Self { sent, stop, task }
    }

    /// Returns when it has a route lease.
    async fn start(store: &Store, owner: &str, routes: Routes) -> Self {
        let leases = || execute(store, "SELECT FROM outbox_destination WHERE kind = 'dispatcher'");
        let before = leases().await;
        let member = Self::spawn(store, owner, routes);
        eventually("it has a lease", || async { leases().await > before }).await;
        member
    }

    async fn stop(self) {
        self.stop.cancel();
        self.task.await.unwrap();
    }

    async fn kill(self) {
        self.task.abort();
        self.task.await.unwrap_err();
    }
}

async fn write(store: &Store, aggregate_type: &str) {
    let enqueue = sqlx::query("SELECT outbox_enqueue($1, $1, 'e', '{}')").bind(aggregate_type);
    enqueue.execute(store.pool()).await.unwrap();
}

/// Writes 20 messages, each when the one before it is done, so that every dispatcher has chances.
async fn send_twenty(store: &Store) {
    for _ in 0..20 {
        write(store, "order").await;
        let unsent = "SELECT FROM outbox WHERE status <> 'done'";
        eventually("it is sent", || async { execute(store, unsent).await == 0 }).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_route_is_used_only_after_the_old_dispatcher_has_stopped() {
    let pairs: [(Routes, Routes); 4] = [
        (&[("*", "a")], &[("*", "b")]),
        (&[("*", "a")], &[("order", "b")]),
        (&[("order", "a")], &[("*", "b")]),
        (&[("order", "a")], &[("order", "b")]),
    ];
    for (old, new) in pairs {
        let database = Database::new().await;
        let store = database.store().await;
        let (old, new) = (Member::start(&store, "old", old).await, Member::start(&store, "new", new).await);
        send_twenty(&store).await;
        old.stop().await;
        send_twenty(&store).await;
        assert_eq!(new.sent.accepted_ids(), (21..=40).collect::<Vec<_>>());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_dispatchers_that_start_together_one_route_wins() {
    let database = Database::new().await;
    let store = database.store().await;
    let routes: [Routes; 3] = [&[("*", "a")], &[("*", "b")], &[("order", "c")]];
    let fleet = routes.map(|routes| Member::spawn(&store, "same-name", routes));
    send_twenty(&store).await;
    assert!(fleet.iter().any(|member| member.sent.accepted().len() == 20));
}

/// The lease of a dispatcher that has not seen the holder's yet. It sends every type to `b`.
async fn contend_for(store: &Store, duration: Duration) {
    let lease = r#"INSERT INTO outbox_destination (kind, name, reported_by, routes, routes_until)
                   VALUES ('dispatcher', 'contender', 'contender', '{"": "b"}', now() + $1)"#;
    sqlx::query(lease).bind(duration).execute(store.pool()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_keeps_its_route_while_a_contender_backs_off() {
    let database = Database::new().await;
    let store = database.store().await;
    let holder = Member::start(&store, "holder", &[("*", "a")]).await;
    send_twenty(&store).await;
    let _waiting = Member::start(&store, "waiting", &[("*", "b")]).await;
    // The holder renews its lease every ten seconds, so it sees this one.
    contend_for(&store, Duration::from_secs(12)).await;
    let contender = "SELECT FROM outbox_destination WHERE name = 'contender' AND routes_until > now()";
    eventually("the contender is gone", || async { execute(&store, contender).await == 0 }).await;
    send_twenty(&store).await;
    assert_eq!(holder.sent.accepted_ids(), (1..=40).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_gives_way_to_a_contender_that_outlasts_its_lease() {
    let database = Database::new().await;
    let store = database.store().await;
    let config = DispatcherConfig {
        owner: "holder".into(),
        lease: Duration::from_secs(4),
        publish_timeout: Duration::from_secs(1),
        ..DispatcherConfig::default()
    };
    write(&store, "order").await;
    let holder = Member::spawn_with(&store, &[("*", "a")], config);
    eventually("it uses its route", || async { !holder.sent.accepted().is_empty() }).await;
    contend_for(&store, Duration::from_hours(1)).await;
    eventually("there is a conflict", || async { !store.route_conflicts().await.unwrap().is_empty() }).await;
    assert_eq!(store.route_conflicts().await.unwrap()[0].dispatcher, "holder");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conflict_blocks_no_other_aggregate_type() {
    let database = Database::new().await;
    let store = database.store().await;
    Member::start(&store, "old", &[("order", "a")]).await.kill().await;
    write(&store, "order").await;
    write(&store, "refund").await;
    let new = Member::start(&store, "new", &[("*", "b")]).await;
    eventually("one is sent", || async { !new.sent.accepted().is_empty() }).await;
    assert_eq!(new.sent.accepted_ids(), [2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_route_of_a_killed_dispatcher_is_free_when_its_lease_expires() {
    let database = Database::new().await;
    let store = database.store().await;
    Member::start(&store, "old", &[("*", "a")]).await.kill().await;
    let new = Member::start(&store, "new", &[("*", "b")]).await;
    execute(&store, "UPDATE outbox_destination SET routes_until = now() WHERE reported_by = 'old'").await;
    send_twenty(&store).await;
    assert_eq!(new.sent.accepted().len(), 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_that_expires_every_lease_does_not_switch_the_route() {
    let database = Database::new().await;
    let store = database.store().await;
    Member::start(&store, "old", &[("*", "a")]).await.kill().await;
    let _new = Member::start(&store, "new", &[("*", "b")]).await;
    // No lease expires while renewals succeed, so they fail until the new one has noticed the outage.
    let outage = "UPDATE outbox_destination SET routes_until = now();
                  CREATE SEQUENCE failed_renewals;
                  ALTER TABLE outbox_destination ADD CONSTRAINT outage
                      CHECK (routes_until IS NULL OR nextval('failed_renewals') < 0) NOT VALID";
    let mut tx = store.pool().begin().await.unwrap();
    sqlx::query("LOCK TABLE outbox_destination").execute(&mut *tx).await.unwrap();
    sqlx::raw_sql(outage).execute(&mut *tx).await.unwrap();
    tx.commit().await.unwrap();
    let failed = "SELECT FROM failed_renewals WHERE is_called";
    eventually("a renewal fails", || async { execute(&store, failed).await == 1 }).await;
    execute(&store, "ALTER TABLE outbox_destination DROP CONSTRAINT outage").await;
    let renewed = "SELECT FROM outbox_destination WHERE routes_until > now()";
    eventually("the new one is back first", || async { execute(&store, renewed).await == 1 }).await;
    assert_eq!(store.route_conflicts().await.unwrap().len(), 1);
}

/// Waits for two more writes of the lease of `new`, since a renewal reads before and after its write.
async fn wait_for_a_whole_renewal(store: &Store) {
    let query =
        "SELECT max(reported_at)::text FROM outbox_destination WHERE kind = 'dispatcher' AND reported_by = 'new'";
    let written_at = || async { sqlx::query_scalar::<_, Option<String>>(query).fetch_one(store.pool()).await.unwrap() };
    for _ in 0..2 {
        let before = written_at().await;
        eventually("the new one writes its lease", || async { written_at().await != before }).await;
    }
}

/// Takes `lock` for half of the waiting dispatcher's lease, during which only the holder's lease expires.
async fn assert_that_the_route_survives(lock: &'static str) {
    let database = Database::new().await;
    let store = database.store().await;
    Member::start(&store, "old", &[("*", "a")]).await.kill().await;
    let config = DispatcherConfig {
        owner: "new".into(),
        lease: Duration::from_secs(18),
        publish_timeout: Duration::from_secs(5),
        ..DispatcherConfig::default()
    };
    let _new = Member::spawn_with(&store, &[("*", "b")], config);
    wait_for_a_whole_renewal(&store).await;

    let mut tx = store.pool().begin().await.unwrap();
    let outage = "SELECT pg_sleep(9);
                  UPDATE outbox_destination SET routes_until = now() - interval '1 minute'
                  WHERE kind = 'dispatcher' AND reported_by = 'old'";
    sqlx::query(lock).execute(&mut *tx).await.unwrap();
    sqlx::raw_sql(outage).execute(&mut *tx).await.unwrap();
    tx.commit().await.unwrap();

    wait_for_a_whole_renewal(&store).await;
    assert_eq!(store.route_conflicts().await.unwrap().len(), 1);
}

/// The holder renews less often than a waiting dispatcher, so its lease expires first.
#[tokio::test(flavor = "multi_thread")]
async fn an_outage_that_expires_only_the_holders_lease_does_not_switch_the_route() {
    assert_that_the_route_survives("LOCK TABLE outbox_destination").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_between_the_read_and_the_write_of_a_renewal_does_not_switch_the_route() {
    assert_that_the_route_survives("LOCK TABLE outbox_destination IN EXCLUSIVE MODE").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conflict_names_the_other_dispatcher_and_both_destinations() {
    let database = Database::new().await;
    let store = database.store().await;
    let _old = Member::start(&store, "old", &[("order", "a")]).await;
    let reason = "dispatcher old sends aggregate type `order` to a, so the route to b is not used: stop the \
                  dispatchers that have the wrong route";
    let check = check_route_conflicts(&store, vec![(None, Destination::new("b"))]).await;
    assert_eq!((check.state, check.finding.as_str()), (State::Warning, reason));
    let _new = Member::start(&store, "new", &[("*", "b")]).await;
    let conflict = &store.route_conflicts().await.unwrap()[0];
    assert_eq!((conflict.dispatcher.as_str(), conflict.reason.as_str()), ("new", reason));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_check_says_that_it_does_not_compare_webhook_urls() {
    let database = Database::new().await;
    let store = database.store().await;
    let _old = Member::start(&store, "old", &[("order", "webhook:old-handler")]).await;

    let check = check_route_conflicts(&store, vec![(None, Destination::new("webhook:new-handler"))]).await;

    let finding = "none found, but webhook URLs are not compared: another dispatcher may use a different one";
    assert_eq!((check.state, check.finding.as_str()), (State::Ok, finding));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_source_cannot_change_while_a_dispatcher_runs() {
    let database = Database::new().await;
    let store = database.store().await;
    let running = Member::start(&store, "w", &[("*", "a")]).await;
    assert!(matches!(store.set_source(NewSource::Random, "ann", "why").await, Err(SourceError::InUse)));
    running.stop().await;
    store.set_source(NewSource::Random, "ann", "why").await.unwrap();
}
