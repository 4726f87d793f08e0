//! A database that has moved sends nothing until an operator says whether it is the original (P1, P9).

use test_support::program::{Outbox, Ran};
use test_support::sqs::Sqs;
use test_support::{Database, Postgres, execute, migrate_to, seed};

use crate::logins::Logins;

const PAUSED: &str = "neither sends nor receives";

/// An outbox that has sent message 1 to its queue, and has not yet sent message 2.
struct Production {
    database: Database,
    sqs: Sqs,
    queue: String,
}

impl Production {
    async fn new() -> Self {
        let sqs = Sqs::start();
        let production = Self { database: Database::new().await, queue: sqs.create("orders.fifo", &[]), sqs };
        enqueue(&production.database).await;
        assert_eq!(production.drain(&production.database).code, 0);
        enqueue(&production.database).await;
        production
    }

    fn drain(&self, database: &Database) -> Ran {
        self.run(database, &format!("run --drain --queue-url={}", self.queue))
    }

    fn run(&self, database: &Database, command: &str) -> Ran {
        let program = Outbox::on(database).with_aws().env("AWS_ENDPOINT_URL", &self.sqs.endpoint());
        program.run(&command.split(' ').collect::<Vec<_>>())
    }

    #[track_caller]
    fn ok(&self, database: &Database, command: &str) -> String {
        let ran = self.run(database, command);
        assert_eq!(ran.code, 0, "{ran}");
        ran.stdout
    }

    fn sent(&self) -> Vec<i64> {
        self.sqs.accepted().iter().map(|accepted| accepted.outbox_id).collect()
    }
}

/// It leaves no connection, which would prevent a copy.
async fn enqueue(database: &Database) {
    let store = database.store().await;
    seed(&store, &[("a", "Paid")]).await;
    store.pool().close().await;
}

#[track_caller]
fn assert_fails(ran: &Ran, code: i32, cause: &str) {
    assert!(ran.code == code && ran.to_string().contains(cause), "{ran}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_sends_nothing_and_says_why() {
    let production = Production::new().await;
    let copy = production.database.copy().await;
    let queue = &production.queue;

    assert_fails(&production.drain(&copy), 1, PAUSED);
    let resend = format!("resend missing --aggregate=a --destination={queue} --reason=x --yes");
    assert_fails(&production.run(&copy, &resend), 1, PAUSED);

    assert_eq!(production.sent(), [1]);
    assert!(production.ok(&copy, "status").contains(PAUSED));
    let checked = production.run(&copy, &format!("check --json --queue-url={queue}"));
    assert_fails(&checked, 1, PAUSED);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_confirmed_original_continues_under_its_source() {
    let production = Production::new().await;
    let restored = production.database.copy().await;

    let source = production.ok(&restored, "source --keep --reason=restored");

    assert_eq!(source, production.ok(&production.database, "source"));
    assert_eq!(production.drain(&restored).code, 0);
    assert_eq!(production.sent(), [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_declared_copy_uses_only_queues_of_its_own() {
    let production = Production::new().await;
    let staging = production.database.copy().await;
    production.ok(&staging, "source --renew --reason=staging");

    // Confirming it, as after its own upgrade, does not give it the queue.
    production.ok(&staging, "source --keep --reason=upgrade");
    assert_fails(&production.drain(&staging), 1, "orders.fifo belongs to its original");
    assert_eq!(production.sent(), [1]);

    let own_queue = production.sqs.create("staging.fifo", &[]);
    assert!(production.ok(&staging, &format!("run --drain --queue-url={own_queue}")).contains("1 published"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_refuses_the_source_of_its_original() {
    let production = Production::new().await;
    let staging = production.database.copy().await;
    let source = production.ok(&staging, "source");
    production.ok(&staging, "source --renew --reason=staging");

    let own_queue = production.sqs.create("staging.fifo", &[]);
    let ran = production.run(&staging, &format!("run --drain --queue-url={own_queue} --source={}", source.trim()));

    assert_fails(&ran, 1, "has the source of its original");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_shares_its_queue_on_purpose() {
    let production = Production::new().await;
    let shard = production.database.copy().await;

    production.ok(&shard, "source --renew --share-queues --reason=shard");

    assert_eq!(production.drain(&shard).code, 0);
    assert_eq!(production.sent(), [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_that_was_expected_does_not_pause_but_the_next_one_does() {
    let production = Production::new().await;
    production.ok(&production.database, "source --keep --expect-move=1h --reason=upgrade");

    let upgraded = production.database.copy().await;
    assert_eq!(production.drain(&upgraded).code, 0);
    assert_eq!(production.sent(), [1, 2]);

    assert_fails(&production.drain(&upgraded.copy().await), 1, PAUSED);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expectation_that_has_expired_confirms_no_backup() {
    let production = Production::new().await;
    production.ok(&production.database, "source --keep --expect-move=1ms --reason=upgrade");
    assert_fails(&production.drain(&production.database.copy().await), 1, PAUSED);
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_takes_no_yes_for_the_answer() {
    let production = Production::new().await;
    let restored = production.database.copy().await;

    assert_fails(&production.run(&restored, "restore --reason=x --yes"), 2, "add --original");
    assert!(production.ok(&restored, "status").contains(PAUSED));

    production.ok(&restored, "restore --reason=x --yes --original");
    assert_eq!(production.drain(&restored).code, 0);
}

#[tokio::test]
async fn a_declared_copy_refuses_the_inbox_of_its_original_under_any_host_name() {
    let (orders, billing) = (Database::new().await, Database::unmigrated(Postgres::Latest).await);
    assert_eq!(Outbox::on(&billing).run(&["migrate", "--inbox", "--schema=inbox"]).code, 0);
    let drain = |outbox, url: &str| {
        Outbox::on(outbox).env("BILLING_DATABASE_URL", url).run(&["run", "--drain", "--queue-url=inbox:inbox@billing"])
    };
    enqueue(&orders).await;
    assert_eq!(drain(&orders, billing.url()).code, 0);

    let copy = orders.copy().await;
    assert_eq!(Outbox::on(&copy).run(&["source", "--renew", "--reason=rehearsal"]).code, 0);
    enqueue(&copy).await;
    let ran = drain(&copy, &billing.url().replace("127.0.0.1", "localhost"));

    assert!(ran.stderr.contains("belongs to its original"), "{ran}");
    assert_eq!(execute(&billing.store().await, "SELECT FROM inbox.outbox").await, 1);
}

#[tokio::test]
async fn an_operator_confirms_the_original_but_declares_no_copy() {
    let logins = Logins::on(Postgres::Latest).await;
    logins
        .execute("INSERT INTO outbox_queue VALUES ('1/orders.fifo'); UPDATE outbox_identity SET location = 'gone'")
        .await;

    assert_fails(&logins.run("responder", &["source", "--keep", "--reason=x"]), 1, "the operator role");
    assert_fails(&logins.run("operator", &["source", "--renew", "--reason=x"]), 1, "the owner of the tables");
    assert!(logins.run("reader", &["status"]).stdout.contains(PAUSED));
    assert_fails(&logins.run("operator", &["check"]), 1, "pause");

    assert_eq!(logins.run("operator", &["source", "--keep", "--expect-move=2h", "--reason=x"]).code, 0);
    assert!(!logins.run("reader", &["status"]).stdout.contains(PAUSED));
}

/// A restored backup of a release whose dispatcher was sending to `queue`.
async fn moved_release(version: i64, queue: &str) -> Database {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    migrate_to(&store, version).await;

    let lease = "INSERT INTO outbox_destination (kind, name, reported_by, routes, routes_until)
                 VALUES ('dispatcher', 'old', 'old', jsonb_build_object('', $1::text), now())";
    let address = queue.splitn(4, '/').last().unwrap();
    sqlx::query(lease).bind(address).execute(store.pool()).await.unwrap();
    execute(&store, "UPDATE outbox_identity SET location = 'gone'").await;
    database
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_asks_before_it_changes_anything() {
    let production = Production::new().await;
    for version in [29, 37, 52] {
        let database = moved_release(version, &production.queue).await;

        assert_fails(&production.run(&database, "migrate"), 1, "would pause after this upgrade");
        let newest = sqlx::query_scalar("SELECT max(version) FROM outbox_migrations");
        let found: i64 = newest.fetch_one(database.store().await.pool()).await.unwrap();
        assert_eq!(found, version);

        production.ok(&database, "source --keep --reason=restored");
        production.ok(&database, "migrate");
        assert_eq!(production.drain(&database).code, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_the_last_release_that_is_declared_before_its_upgrade_refuses_that_queue_too() {
    let production = Production::new().await;
    let copy = moved_release(67, &production.queue).await;
    let used = "INSERT INTO outbox_queue SELECT routes ->> '' FROM outbox_destination";
    execute(&copy.store().await, used).await;

    production.ok(&copy, "source --renew --reason=rehearsal");
    production.ok(&copy, "migrate");

    assert_fails(&production.drain(&copy), 1, "belongs to its original");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_is_declared_before_its_upgrade_refuses_the_queue_of_its_original() {
    let production = Production::new().await;
    let copy = moved_release(52, &production.queue).await;

    production.ok(&copy, "source --renew --reason=rehearsal");
    production.ok(&copy, "migrate");

    assert_fails(&production.drain(&copy), 1, "belongs to its original");
}
