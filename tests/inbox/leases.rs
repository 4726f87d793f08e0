//! P12: only a route lease that wins changes the record of consumers.

use sqlx::Executor as _;
use test_support::{execute, seed};

use crate::fixture::assert_has;
use crate::fixture::shop::{BOTH, NEAR, Shop};

const ADD: &str = "consumer add inbox:ledger@bank --aggregate-type=order --from=all --reason=new";
const HOLD: &str = "hold --destination=inbox:ledger@bank --reason=test";
const UNHOLD: &str = "unhold --destination=inbox:ledger@bank";

const TO_NEAR: &str = r#"{"order": "inbox:ledger"}"#;
const TO_BOTH: &str = r#"{"order": "inbox:ledger+inbox:ledger@bank"}"#;

/// Makes a lease for the near inbox alone wait for the advisory lock 1.
const DELAY_OLD_LEASE: &str = "
    CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS
        'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NEW; END';
    CREATE TRIGGER delay BEFORE INSERT ON outbox_destination
        FOR EACH ROW WHEN (NEW.routes ->> 'order' = 'inbox:ledger') EXECUTE FUNCTION delay()";

/// Writes a lease as every release since 0.6.0 does. Returns the error if it is refused.
async fn lease(shop: &Shop, dispatcher: &str, routes: &str) -> Result<(), String> {
    let insert = "INSERT INTO outbox_destination (kind, name, reported_by, routes, routes_until, knows_debts)
                  VALUES ('dispatcher', $1, $1, $2::jsonb, now() + interval '1 hour', true)";
    let written = sqlx::query(insert).bind(dispatcher).bind(routes).execute(shop.outbox.pool()).await;
    written.map(drop).map_err(|error| error.to_string())
}

/// The consumers with their routes, and the audit log.
async fn record(shop: &Shop) -> Vec<String> {
    let query = "SELECT concat(c, r) FROM outbox_direct_consumer AS c
                 JOIN outbox_direct_route AS r ON r.consumer_id = c.id
                 UNION ALL
                 SELECT concat(a) FROM outbox_audit AS a
                 ORDER BY 1";
    sqlx::query_scalar(query).fetch_all(shop.outbox.pool()).await.unwrap()
}

/// The far inbox was added after Placed and Paid. It is held, so its history is not listed yet.
async fn with_unlisted_history() -> Shop {
    let shop = Shop::new().await;
    shop.ok(NEAR);
    shop.ok(ADD);
    shop.ok(HOLD);
    shop
}

#[tokio::test]
async fn a_new_consumer_gets_its_history_first_although_an_old_lease_arrives_late() {
    let shop = with_unlisted_history().await;
    sqlx::raw_sql(DELAY_OLD_LEASE).execute(shop.outbox.pool()).await.unwrap();
    let mut delay = shop.outbox.pool().begin().await.unwrap();
    delay.execute("SELECT pg_advisory_xact_lock(1)").await.unwrap();
    let _old = shop.start(NEAR);
    shop.until("SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'").await;

    let _new = shop.start(BOTH);
    seed(&shop.outbox, &[("a", "Sent")]).await;
    shop.until_sent().await;
    delay.rollback().await.unwrap();
    shop.until("SELECT FROM outbox_destination WHERE kind = 'dispatcher' AND error IS NOT NULL").await;
    assert_eq!(execute(&shop.outbox, "SELECT FROM outbox_direct_route WHERE NOT is_routed").await, 0);

    shop.ok(UNHOLD);
    shop.until_caught_up().await;
    assert_eq!(shop.stored().await, ["Placed Paid Sent"; 2]);
}

#[tokio::test]
async fn a_second_lease_neither_removes_nor_adds_nor_renames_a_consumer() {
    let renamed = r#"{"order": "inbox:ledger+inbox:ledger@vault"}"#;
    let to_a_queue = r#"{"": "orders.fifo"}"#;
    for (first, second) in [(TO_BOTH, TO_NEAR), (TO_BOTH, renamed), (TO_BOTH, to_a_queue), (TO_NEAR, TO_BOTH)] {
        let shop = Shop::new().await;
        lease(&shop, "first", first).await.unwrap();
        if second == renamed {
            shop.ok("consumer rename inbox:ledger@bank inbox:ledger@vault --reason=test");
        }
        let before = record(&shop).await;
        let refusal = lease(&shop, "second", second).await.unwrap_err();
        assert_has(&refusal, "dispatcher first has leased a conflicting route");
        assert_eq!(record(&shop).await, before);
    }
}

#[tokio::test]
async fn only_a_conflict_with_a_running_dispatcher_refuses_a_lease() {
    let shop = Shop::new().await;
    lease(&shop, "first", TO_BOTH).await.unwrap();
    for (dispatcher, routes) in [
        ("same route", TO_BOTH),
        ("other type", r#"{"card": "cards.fifo"}"#),
        ("withdrawn", r#"{"order": null}"#),
        ("other types", r#"{"": "cards.fifo", "order": null}"#),
    ] {
        assert_eq!(lease(&shop, dispatcher, routes).await, Ok(()), "{dispatcher}");
    }
    execute(&shop.outbox, "UPDATE outbox_destination SET routes_until = now()").await;
    assert_eq!(lease(&shop, "successor", TO_NEAR).await, Ok(()));
}

#[tokio::test]
async fn a_default_route_that_has_lost_a_type_does_not_begin_a_history_of_all_types() {
    let shop = Shop::new().await;
    shop.ok(&ADD.replace("=order", "=*"));
    lease(&shop, "old", TO_NEAR).await.unwrap();
    let routed = "SELECT FROM outbox_direct_route WHERE is_declared AND is_routed";
    lease(&shop, "new", r#"{"": "inbox:ledger@bank", "order": null}"#).await.unwrap();
    assert_eq!(execute(&shop.outbox, routed).await, 0);

    execute(&shop.outbox, "DELETE FROM outbox_destination").await;
    lease(&shop, "new", r#"{"": "inbox:ledger@bank"}"#).await.unwrap();
    assert_eq!(execute(&shop.outbox, routed).await, 1);
}

#[tokio::test]
async fn a_debt_waits_for_its_history_while_only_another_type_is_on_the_route() {
    let shop = with_unlisted_history().await;
    seed(&shop.outbox, &[("a", "Sent")]).await;
    shop.ok(BOTH);
    shop.ok(UNHOLD);
    shop.ok(&format!("{NEAR} --route=card=inbox:ledger@bank"));
    shop.ok(BOTH);
    assert_eq!(shop.stored().await, ["Placed Paid Sent"; 2]);
}
