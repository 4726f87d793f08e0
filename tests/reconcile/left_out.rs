//! A repair tells the inbox of lost messages that it does not store, so that no successor waits for them.

use crate::fixture::{Pair, assert_exit, sql};
use crate::running::{OFTEN, Schedule};
use crate::waiting::{arrive, created_at, having_sent, order, with_start};

const REPAIR: &str = "--repair --reason lost --yes";

/// The inbox takes no `Viewed`. Only message 1 has arrived, and the last `unsent` ones are still to be sent.
async fn discarding(messages: &[(&str, &str)], unsent: usize) -> Pair {
    let pair = having_sent("ledger.fifo", messages).await;
    pair.at_consumer("migrate --inbox --event-type Placed --event-type Paid");
    arrive(&pair, &[1]).await;
    postpone(&pair, messages.len() - unsent).await;
    pair
}

async fn postpone(pair: &Pair, after_id: usize) {
    sql(&pair.producer, &format!("UPDATE outbox SET status = 'pending', done_at = NULL WHERE id > {after_id}")).await;
}

#[tokio::test]
async fn no_aggregate_waits_for_a_lost_message_of_a_discarded_type_after_a_repair() {
    let messages = [("a", "Placed"), ("b", "Viewed"), ("c", "Placed"), ("c", "Viewed"), ("b", "Paid"), ("c", "Paid")];
    for options in ["", "--reported"] {
        let pair = discarding(&messages, 2).await;
        Schedule::with_verdict(&pair, OFTEN, 1).await.stop();

        assert_exit(&pair.reconcile(&format!("{REPAIR} {options}")), 0, "1 message backfilled, 2 excluded");
        assert_exit(&pair.reconcile("--repair --dry-run"), 0, "nothing to backfill");

        arrive(&pair, &[5, 6]).await;
        assert_eq!(order(&pair).await, "1 5 3 6", "{options}");
    }
}

#[tokio::test]
async fn such_a_discard_is_missing_once_the_inbox_takes_its_type() {
    let pair = discarding(&[("a", "Placed"), ("a", "Viewed")], 0).await;
    assert_exit(&pair.reconcile(REPAIR), 0, "1 excluded");

    pair.at_consumer("migrate --inbox --event-type *");

    pair.expect("", &["missing a [2]"]);
}

// P10
#[tokio::test]
async fn no_discard_is_noted_behind_a_lost_message_that_the_repair_leaves_out() {
    let pair = discarding(&[("a", "Placed"), ("a", "Paid"), ("a", "Viewed"), ("a", "Paid")], 1).await;

    assert_exit(&pair.reconcile(&format!("{REPAIR} --since {}", created_at(&pair, 3).await)), 1, "leaves out");

    arrive(&pair, &[4]).await;
    assert_eq!(order(&pair).await, "1 [4]");
}

#[tokio::test]
async fn no_aggregate_waits_for_a_lost_message_that_a_fixed_start_excludes() {
    let pair = having_sent("ledger.fifo", &[("a", "Placed"), ("a", "Paid"), ("b", "Placed"), ("a", "Shipped")]).await;
    postpone(&pair, 3).await;

    let ran = with_start(&pair, &created_at(&pair, 3).await, "reconcile --repair --reason=lost --yes");

    assert_exit(&ran, 0, "1 message backfilled, 1 excluded");
    arrive(&pair, &[4]).await;
    assert_eq!(order(&pair).await, "4 3");
}
