//! Views, retries, skips and holds of one message, also from stale pages.

use ordered_outbox::operator::Action;
use ordered_outbox::store::HoldKind;
use test_support::handler::Handler;
use test_support::program::{Outbox, die};
use test_support::seed;

use crate::fixture::{
    AGGREGATE, ERROR, Fixture, MESSAGE, RECEIVED, audited, dead, everything, pages, receive, sql, write,
};
use crate::page::Form;
use crate::process::command;

const SECRET: &str = "4111-1111";
const REJECTED: &str = "SqsRejected: InvalidMessageContents: invalid characters";

async fn with_secret() -> Fixture {
    let it = Fixture::new(0).await;
    write(&it.store, &format!(r#"{{"card": "{SECRET}"}}"#), false).await;
    die(&it.store, ERROR).await;
    it
}

async fn assert_stale(it: &Fixture, form: &Form) {
    Action::retry("bob", None).apply(&it.store, 1).await.unwrap();
    assert_eq!(die(&it.store, ERROR).await, [1]);
    let before = everything(&it.store).await;
    it.client.post(form).await.is(409).has("has changed");
    assert_eq!(everything(&it.store).await, before);
}

#[tokio::test]
async fn no_page_has_the_payload_or_headers_until_they_are_requested() {
    let it = with_secret().await;
    it.client.until("/causes", ERROR).await;
    for page in pages() {
        it.client.get(&page).await.is(200).lacks(SECRET).lacks("north");
    }
    assert!(audited(&it.store).await.is_empty());
}

#[tokio::test]
async fn a_request_for_the_payload_is_audited() {
    let it = with_secret().await;
    it.payload(MESSAGE).await.has(SECRET).has("north");
    assert_eq!(audited(&it.store).await, ["local view 1"]);
    it.client.get("/audit.csv").await.has("view").lacks(SECRET);
}

#[tokio::test]
async fn a_payload_is_not_shown_if_its_view_cannot_be_audited() {
    let it = with_secret().await;
    sql(&it.store, "ALTER TABLE outbox_audit ADD CHECK (action <> 'view')").await;
    it.payload(MESSAGE).await.is(503).lacks(SECRET);
}

#[tokio::test]
async fn a_view_does_not_change_what_is_sent() {
    let mut sent = Vec::new();
    for views in [0, 2] {
        let (it, inbox) = Fixture::with_inbox().await;
        sql(&inbox, "UPDATE outbox_identity SET source = 'in'").await;
        receive(&inbox, "shop", "order-1", 1, "{}").await;
        die(&inbox, ERROR).await;
        for _ in 0..views {
            it.payload(RECEIVED).await.is(200);
        }
        Action::retry("bob", None).apply(&inbox, 101).await.unwrap();
        let handler = Handler::start();
        let args = ["run", "--drain", "--schema=billing", "--webhook", &handler.url()];
        let mut dispatcher = command(test_support::program::path(), it.database.url());
        assert!(dispatcher.args(args).arg("--listen=off").output().await.unwrap().status.success());
        sent.push(handler.requests()[0].header("webhook-id").unwrap().to_owned());
    }
    assert_eq!(sent[0], sent[1], "the id contains the revision");
}

#[tokio::test]
async fn a_view_does_not_make_a_replacement_look_risky() {
    let it = Fixture::new(0).await;
    write(&it.store, "[1]", false).await;
    die(&it.store, REJECTED).await;
    it.store.hold(HoldKind::Aggregate, "order-1", "bob", "x").await.unwrap();
    let page = it.replace(&it.editor(MESSAGE).await.with("payload", "[2]")).await;
    page.has("It was replaced");
}

#[tokio::test]
async fn many_views_do_not_hide_that_a_message_may_have_arrived() {
    let it = Fixture::new(0).await;
    write(&it.store, "[1]", false).await;
    die(&it.store, "retries exhausted after 12 attempts: timed out").await;
    Action::retry("bob", None).apply(&it.store, 1).await.unwrap();
    die(&it.store, REJECTED).await;
    it.store.hold(HoldKind::Aggregate, "order-1", "bob", "x").await.unwrap();
    for _ in 0..100 {
        ordered_outbox::operator::view(&it.store, 1, "bob").await.unwrap();
    }
    it.client.post(&it.editor(MESSAGE).await.with("payload", "[2]")).await.is(422).has("may have arrived");
}

#[tokio::test]
async fn a_retry_lets_the_aggregate_continue() {
    let it = Fixture::new(1).await;
    it.client.submit(&it.form(MESSAGE, "/message/resolve").await).await.has("It was retried");
    assert_eq!(Outbox::on(&it.database).run(&["run", "--drain", "--to=stdout"]).stdout.lines().count(), 2);
    assert_eq!(audited(&it.store).await, ["local retry 1"]);
}

#[tokio::test]
async fn the_counts_show_a_skip() {
    let it = Fixture::new(2).await;
    it.client.until("/", "2 blocked aggregates").await;
    it.client.submit(&it.form(MESSAGE, "/message/resolve").await.with("action", "skip")).await.has("It was skipped");
    it.client.until("/", "1 blocked aggregate (1 dead)").await;
    assert_eq!(dead(&it.store).await, [2]);
}

#[tokio::test]
async fn a_link_cannot_make_a_gate_look_skipped() {
    Fixture::new(1).await.client.get(&format!("{MESSAGE}&done=skipped")).await.lacks("It was skipped");
}

#[tokio::test]
async fn a_skip_links_to_the_next_gate_of_its_aggregate() {
    let it = Fixture::new(1).await;
    sql(&it.store, "UPDATE outbox SET status = 'dead', last_error = 'late' WHERE id = 2").await;
    let page = it.client.submit(&it.form(MESSAGE, "/message/resolve").await.with("action", "skip")).await;
    assert!(page.body.contains("/message?outbox=default&amp;id=2"), "{}", page.text());
}

#[tokio::test]
async fn an_action_needs_a_reason() {
    let it = Fixture::new(1).await;
    let forms = [it.form(MESSAGE, "/message/resolve").await, it.form(AGGREGATE, "/hold").await, it.bulk("skip").await];
    for form in forms {
        for reason in [" ", &"x".repeat(1_001)] {
            it.client.post(&form.clone().because(reason)).await.is(400).has("needs a reason");
        }
    }
    assert!(audited(&it.store).await.is_empty());
}

#[tokio::test]
async fn a_stale_page_cannot_retry_a_newer_failure() {
    let it = Fixture::new(1).await;
    assert_stale(&it, &it.form(MESSAGE, "/message/resolve").await).await;
}

#[tokio::test]
async fn a_stale_page_cannot_skip_a_newer_failure() {
    let it = Fixture::new(1).await;
    assert_stale(&it, &it.form(MESSAGE, "/message/resolve").await.with("action", "skip")).await;
}

#[tokio::test]
async fn a_stale_diff_cannot_replace_a_newer_failure() {
    let it = Fixture::new(1).await;
    let review = it.client.post(&it.editor(MESSAGE).await.with("payload", "[]")).await;
    assert_stale(&it, &review.form("/message/replace")).await;
}

#[tokio::test]
async fn a_stale_page_cannot_skip_a_message_that_was_retried_under_a_hold() {
    let it = Fixture::new(1).await;
    let skip = it.form(MESSAGE, "/message/resolve").await.with("action", "skip");
    it.store.hold(HoldKind::Aggregate, "order-1", "bob", "x").await.unwrap();
    Action::retry("bob", None).apply(&it.store, 1).await.unwrap();
    it.client.post(&skip).await.is(409);
}

#[tokio::test]
async fn a_stale_page_cannot_release_a_newer_hold() {
    let it = Fixture::new(0).await;
    seed(&it.store, &[("order-1", "Paid")]).await;
    let hold = it.form(AGGREGATE, "/hold").await;
    let unhold = it.client.submit(&hold).await.form("/unhold").because("over");
    it.client.post(&unhold).await.is(303);
    it.client.submit(&hold).await;
    it.client.post(&unhold).await.is(409);
    assert_eq!(it.store.holds(None, 10).await.unwrap().len(), 1);
}

/// The first message of the inbox has a record, from a request that then failed.
async fn refused(status: &str) -> (Fixture, ordered_outbox::Store) {
    let (it, inbox) = Fixture::with_inbox().await;
    receive(&inbox, "shop", "order-1", 1, "{}").await;
    sql(&inbox, "SELECT outbox_apply((SELECT source FROM outbox_identity) || '-101')").await;
    sql(&inbox, "INSERT INTO outbox_response VALUES (101, 'refusal', 0)").await;
    let finish = format!("UPDATE outbox SET status = '{status}', done_at = CASE '{status}' WHEN 'done' THEN now() END");
    sql(&inbox, &finish).await;
    (it, inbox)
}

#[tokio::test]
async fn the_overview_lists_a_contradiction() {
    let (it, _inbox) = refused("done").await;
    it.client.until("/", "contradict its records").await.has("1 refused but recorded").has("order-1");
    it.client.get(RECEIVED).await.has("Refused but recorded");
}

#[tokio::test]
async fn a_refused_message_is_applied_again() {
    for (status, actions) in [("dead", &["local reapply 101", "local retry 101"][..]), ("done", &["local reapply 101"])]
    {
        let (it, inbox) = refused(status).await;
        it.client.submit(&it.form(RECEIVED, "/message/resolve").await).await.is(200).has("not delivered yet");
        assert_eq!(audited(&inbox).await, actions);
    }
}
