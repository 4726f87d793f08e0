//! A redriven message has no source. It makes only its own outbox's messages late.

use serde_json::Value;

use crate::fixture::{CREATED_AT, GATED, Inbox, STORED, of, ours, redriven, timeless, with};

const EXPIRE: &str = "DELETE FROM outbox; UPDATE outbox_received SET received_at = now() - interval '31 days'; \
                      SELECT outbox_purge_records('1d', 100)";

/// Written this many seconds after those of `ours`.
fn after(seconds: u32, record: Value) -> Value {
    with(record, CREATED_AT, format!("2026-01-02T03:{:02}:{:02}.000006Z", 4 + (5 + seconds) / 60, (5 + seconds) % 60))
}

#[tokio::test]
async fn another_outbox_is_not_late() {
    let inbox = Inbox::new().await;
    let batch = [of("bank", 900), ours("a", 1), redriven(of("bank", 901)), ours("a", 2), ours("a", 3)];
    assert_eq!(inbox.receive(&batch).await, (5, 0, 0));
}

#[tokio::test]
async fn a_message_written_later_is_not_late() {
    let inbox = Inbox::new().await;
    assert_eq!(inbox.receive(&[redriven(of("bank", 901)), after(61, ours("a", 1))]).await, (2, 0, 0));
}

#[tokio::test]
async fn its_own_outbox_is_late() {
    let inbox = Inbox::new().await;
    inbox.receive(&[redriven(ours("a", 5)), ours("a", 3), after(2, ours("a", 4)), ours("a", 6)]).await;
    assert_eq!(inbox.error_codes().await, ["", "LateArrival", "LateArrival", ""]);
}

#[tokio::test]
async fn a_distant_outbox_hides_no_lateness() {
    let inbox = Inbox::new().await;
    inbox.receive(&[of("old", 1), of("bank", 900), redriven(ours("a", 51))]).await;
    assert_eq!(inbox.receive(&[ours("a", 50)]).await, GATED);
}

#[tokio::test]
async fn without_a_time_one_admission_ends_the_gates() {
    let inbox = Inbox::new().await;
    inbox.receive(&[redriven(of("bank", 901))]).await;
    assert_eq!(inbox.receive(&[timeless(ours("a", 1))]).await, GATED);
    inbox.dispatch();
    inbox.ok("retry shop/1 --out-of-order");
    assert_eq!(inbox.receive(&[timeless(ours("a", 2))]).await, STORED);
}

#[tokio::test]
async fn an_expired_record_spares_another_outbox() {
    let inbox = Inbox::new().await;
    inbox.receive(&[of("bank", 900), redriven(of("bank", 901))]).await;
    inbox.sql(EXPIRE).await;
    assert_eq!(inbox.receive(&[ours("a", 1)]).await, STORED);
}

#[tokio::test]
async fn an_expired_record_spares_new_messages() {
    let inbox = Inbox::new().await;
    inbox.receive(&[redriven(of("bank", 901))]).await;
    inbox.sql(EXPIRE).await;
    assert_eq!(inbox.receive(&[with(ours("a", 1), CREATED_AT, "2999-01-01T00:00:00.000000Z")]).await, STORED);
}

#[tokio::test]
async fn an_expired_record_gates_its_own_outbox() {
    let inbox = Inbox::new().await;
    inbox.receive(&[redriven(ours("a", 4)), redriven(ours("a", 5))]).await;
    inbox.sql(EXPIRE).await;
    inbox.receive(&[ours("a", 4), ours("a", 5), ours("a", 6)]).await;
    assert_eq!(inbox.error_codes().await, ["PossibleDuplicate", "PossibleDuplicate", ""]);
}
