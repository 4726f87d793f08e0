//! `outbox reconcile --repair` for an inbox that is owed messages, with and without a hold.

use test_support::program::{Outbox, Ran, TempFile};
use test_support::{Database, execute, seed};

use crate::fixture::assert_has;
use crate::fixture::shop::{BOTH, Shop};

const REPAIR: &str = "reconcile --consumer-schema=ledger --repair --reason=lost --yes";
const INBOX: &str = "--destination=inbox:ledger@bank";

/// Everything whose hold keeps the messages of the order `a` from the far inbox.
const HOLD_TARGETS: [&str; 3] = [INBOX, "a", "--aggregate-type=order"];

/// The far inbox also reads the queue of a second producer. No command of these tests connects to that queue.
const FILE: &str = "
    [service.shop]
    outbox.route.order = 'bank.ledger'
    [service.cards]
    outbox.route.card = 'http://127.0.0.1:1/1/ledger.fifo'
    [service.bank]
    inbox.ledger.queue-url = 'http://127.0.0.1:1/1/ledger.fifo'
    inbox.ledger.webhook = 'http://127.0.0.1:1'";

/// A repair without the file recognizes the far inbox by its source, so that must differ from the near one's.
async fn shop() -> Shop {
    let shop = Shop::new().await;
    shop.far.sql("UPDATE outbox_identity SET source = 'far'").await;
    shop
}

/// The far inbox is held, and is owed Placed and Paid.
async fn shop_with_held_debts() -> Shop {
    let shop = shop().await;
    owe_unsent(&shop);
    shop.ok(&format!("hold {INBOX} --reason=test"));
    shop
}

/// Makes the far inbox be owed the shop's unsent messages, and holds nothing.
fn owe_unsent(shop: &Shop) {
    shop.ok(&format!("hold {INBOX} --in-advance --reason=test"));
    shop.ok(BOTH);
    shop.ok(&format!("unhold {INBOX}"));
}

/// The far inbox is owed Placed and Paid of the shop. The message Issued of `cards` was purged from its queue.
struct TwoProducers {
    shop: Shop,
    cards: Database,
}

impl TwoProducers {
    async fn new() -> Self {
        let (shop, cards) = tokio::join!(shop(), Database::new());
        owe_unsent(&shop);
        let sent = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at, queue)
                    VALUES ('card', 'c', 'Issued', '1', 'done', now(), 'ledger.fifo')";
        execute(&cards.store().await, sent).await;
        Self { shop, cards }
    }

    fn run(&self, command: &str) -> Ran {
        let file = TempFile::new(FILE);
        let program = Outbox::new()
            .env("OUTBOX_CONFIG", file.path())
            .env("SHOP_DATABASE_URL", self.shop.near.database.url())
            .env("CARDS_DATABASE_URL", self.cards.url())
            .env("BANK_DATABASE_URL", self.shop.far.database.url());
        program.run(&command.split(' ').collect::<Vec<_>>())
    }

    #[track_caller]
    fn repair(&self) -> Ran {
        let ran = self.run("reconcile --service=bank.ledger --repair --reason=lost --yes");
        assert_has(&ran, "exit 0");
        ran
    }

    /// The far inbox's event types, by aggregate and then in the order of arrival.
    async fn stored(&self) -> String {
        let query = "SELECT concat(string_agg(concat(event_type, last_error), ' ' ORDER BY aggregate_id, id))
                     FROM outbox";
        sqlx::query_scalar(query).fetch_one(self.shop.far.store.pool()).await.unwrap()
    }
}

#[tokio::test]
async fn a_repair_leaves_the_held_messages_that_another_producer_owes() {
    for target in HOLD_TARGETS {
        let system = TwoProducers::new().await;
        system.shop.ok(&format!("hold {target} --reason=test"));
        let repaired = system.repair();
        assert_eq!(system.stored().await, "Issued", "{target}");
        assert_has(&repaired.stdout, "2 of the messages are held and only owed");
        assert!(!repaired.stdout.contains("catches up by itself"), "{repaired}");

        system.shop.ok(&format!("unhold {target}"));
        system.shop.ok(BOTH);
        assert_eq!(system.stored().await, "Placed Paid Issued");
    }
}

#[tokio::test]
async fn a_repair_stores_the_owed_messages_that_no_hold_concerns() {
    let system = TwoProducers::new().await;
    seed(&system.shop.outbox, &[("b", "Other")]).await;
    owe_unsent(&system.shop);
    system.shop.ok("hold a --reason=test");
    system.repair();
    assert_eq!(system.stored().await, "Other Issued");
}

#[tokio::test]
async fn a_restore_stores_held_messages_too() {
    let system = TwoProducers::new().await;
    system.shop.ok("hold a --reason=test");
    let restored = system.run("restore --service=bank --reason=lost --yes");
    assert_eq!(system.stored().await, "Placed Paid Issued", "{restored}");
}

#[tokio::test]
async fn a_repair_stores_what_was_lost_under_a_hold_but_not_what_is_owed_behind_it() {
    for target in HOLD_TARGETS {
        let shop = shop().await;
        shop.ok(BOTH);
        shop.far.sql("DELETE FROM outbox_received WHERE outbox_id = 2").await;
        shop.far.sql("DELETE FROM outbox WHERE event_type = 'Paid'").await;
        seed(&shop.outbox, &[("a", "Sent")]).await;
        owe_unsent(&shop);
        shop.ok(&format!("hold {target} --reason=test"));

        let route = &shop.ok(&format!("{REPAIR} --json")).json()["backfills"][0];
        assert_eq!([&route["missing"], &route["resent"], &route["held"]], [1, 1, 1], "{target}");
        shop.ok(BOTH);
        assert_eq!(shop.stored().await, ["Placed Paid Sent", "Placed Paid"], "{target}");

        shop.ok(&format!("unhold {target}"));
        shop.ok(BOTH);
        assert_eq!(shop.stored().await, ["Placed Paid Sent"; 2]);
    }
}

#[tokio::test]
async fn a_repair_names_held_messages_although_it_has_nothing_to_store() {
    let shop = shop_with_held_debts().await;
    assert_has(&shop.ok(REPAIR).stdout, "2 of the messages are held and only owed");
    assert_eq!(shop.stored().await, ["Placed Paid", ""]);
}

/// The route has changed to a queue, which has lost Sent.
#[tokio::test]
async fn a_lost_message_does_not_overtake_a_held_one() {
    let shop = shop_with_held_debts().await;
    let sent = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, done_at, queue)
                VALUES ('order', 'a', 'Sent', '1', 'done', now(), 'ledger.fifo')";
    execute(&shop.outbox, sent).await;
    let repaired = shop.run(REPAIR);
    assert_has(&repaired, "exit 1");
    assert_has(&repaired, "1 message lost, but behind held ones");
    assert_eq!(shop.stored().await, ["Placed Paid", ""]);

    shop.ok(&format!("unhold {INBOX}"));
    shop.ok(REPAIR);
    assert_eq!(shop.stored().await, ["Placed Paid", "Placed Paid Sent"]);
}

// P10
#[tokio::test]
async fn a_repair_of_a_direct_route_stores_nothing_more_once_the_inbox_has_another_server() {
    let shop = shop().await;
    shop.ok(BOTH);
    shop.far.sql("DELETE FROM outbox_received").await;
    shop.far.sql("DELETE FROM outbox").await;
    // The commit of the first message changes the inbox's key, as a failover does.
    let failover = "CREATE FUNCTION fail_over() RETURNS trigger LANGUAGE plpgsql
                    AS 'BEGIN TRUNCATE outbox_watermark; RETURN NULL; END'";
    shop.far.sql(failover).await;
    let trigger = "CREATE CONSTRAINT TRIGGER fail_over AFTER INSERT ON outbox_received INITIALLY DEFERRED
                   FOR EACH ROW EXECUTE FUNCTION fail_over()";
    shop.far.sql(trigger).await;

    assert_has(&shop.run(&format!("{REPAIR} --rate=10")), "has restarted or failed over meanwhile");
    assert_eq!(shop.stored().await, ["Placed Paid", "Placed"]);
}
