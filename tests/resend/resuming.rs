//! Interruptions, and one process at a time.

use ordered_outbox::operator::resend::{Purpose, ResendError, Run, cancel};
use ordered_outbox::publisher::RecordingPublisher;
use tokio_util::sync::CancellationToken;

use crate::fixture::{AGAIN, Shop, to};
use crate::inbox::assert_has;

#[tokio::test]
async fn repeating_the_command_points_to_resume() {
    let shop = Shop::sent("a").await;
    shop.start(Purpose::Again { repeat: false }).await;
    assert_has(&shop.exits(1, AGAIN), "`outbox resend resume 1`");
    assert_eq!(shop.copied().await, "");
}

#[tokio::test]
async fn only_one_of_two_drafts_starts() {
    let shop = Shop::sent("a").await;
    let (first, second) = (shop.draft(to("q")).await, shop.draft(to("q")).await);
    first.start().await.unwrap();
    assert!(matches!(second.start().await, Err(ResendError::Unfinished(1))));
}

#[tokio::test]
async fn a_draft_is_stale_after_another_resend() {
    let shop = Shop::sent("a").await;
    let draft = shop.draft(Purpose::Again { repeat: false }).await;
    shop.exits(0, AGAIN);
    assert!(matches!(draft.start().await, Err(ResendError::Stale)));
}

#[tokio::test]
async fn an_unconfirmed_draft_cannot_be_resumed() {
    let shop = Shop::sent("a").await;
    shop.draft(Purpose::Again { repeat: false }).await;
    assert_has(&shop.exits(1, "resend resume 1"), "unknown, done or cancelled");
}

#[tokio::test]
async fn a_takeover_fences_the_previous_process() {
    let shop = Shop::sent("a a").await;
    let frozen = shop.run_until(shop.start(Purpose::Again { repeat: false }).await, |_, _| false).await;
    shop.sql("UPDATE outbox_resend SET lease_until = now() + interval '1 second'").await;
    let next = shop.run_until(1, |_, _| false).await;
    assert!(matches!(frozen.copy().await, Err(ResendError::Lost(1))));
    next.copy().await.unwrap();
    assert_eq!(shop.copied().await, "1 2");
}

#[tokio::test]
async fn a_waiting_process_keeps_its_lease_until_cancelled() {
    let shop = Shop::sent("a").await;
    shop.sql("UPDATE outbox SET done_at = now()").await;
    let id = shop.start(to("q")).await;
    let run = Run::acquire(&shop.store, id, None, CancellationToken::new(), |_, _| ()).await.unwrap();
    let running = tokio::spawn(async move { run.publish(&RecordingPublisher::new()).await });
    let second = Run::acquire(&shop.store, id, None, CancellationToken::new(), |_, _| ()).await;
    assert!(matches!(second, Err(ResendError::Leased(1))));
    cancel(&shop.store, id, "ann", "mistake").await.unwrap();
    assert!(matches!(running.await.unwrap(), Err(ResendError::Lost(1))));
}

#[tokio::test]
async fn a_lost_connection_makes_no_second_copy() {
    let shop = Shop::sent("a a").await;
    shop.sql("CREATE SEQUENCE calls").await;
    shop.sql(
        "CREATE FUNCTION cut() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
         PERFORM pg_terminate_backend(pg_backend_pid()) WHERE nextval('calls') = 1; RETURN NULL; END $$",
    )
    .await;
    shop.sql("CREATE TRIGGER cut AFTER UPDATE ON outbox_resend_item EXECUTE FUNCTION cut()").await;
    assert_has(&shop.exits(0, AGAIN), "retrying");
    assert_eq!(shop.copied().await, "1 2");
}
