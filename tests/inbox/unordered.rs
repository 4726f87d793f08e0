//! A command that takes an aggregate covers its unordered messages, or says that it does not.

use crate::fixture::assert_has;
use crate::fixture::shop::{NEAR, Shop};

const REMIND: &str = "enqueue --aggregate-type=order --aggregate-id=a --event-type=Reminder --payload=1 --unordered";
const WARNING: &str = "leaves out the aggregate's unordered messages";

#[tokio::test]
async fn a_history_lists_them_in_the_outbox_and_in_the_inbox() {
    let shop = Shop::new().await;
    shop.ok(REMIND);
    assert_has(&shop.ok("history a"), "Reminder");
    shop.ok(NEAR);
    for schema in ["public", "ledger"] {
        let history = shop.ok(&format!("history a --json --schema={schema}")).json();
        assert_eq!(history["messages"].as_array().unwrap().len(), 2);
        assert_eq!(history["unordered"][0]["aggregate_id"], "a#3");
    }
}

#[tokio::test]
async fn a_hold_says_that_they_are_still_sent() {
    let shop = Shop::new().await;
    shop.ok(REMIND);
    assert_has(&shop.ok("hold a --reason=test"), "its unordered messages, and any that are already claimed, will");
    shop.ok(NEAR);
    assert_eq!(shop.stored().await, ["Reminder", ""]);
}

#[tokio::test]
async fn a_filter_warns_only_if_there_are_any() {
    let shop = Shop::new().await;
    shop.ok(REMIND);
    for command in ["blocked", "audit", "retry --dry-run", "skip --reason=test --dry-run"] {
        assert_has(&shop.run(&format!("{command} --aggregate=a")), WARNING);
        assert!(!shop.run(&format!("{command} --aggregate=b")).to_string().contains(WARNING));
    }
}
