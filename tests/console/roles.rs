//! The console can do what its database role can.

use std::time::Duration;

use test_support::{Database, Postgres, migrate_to};

use crate::fixture::{AGGREGATE, MESSAGE, actions, audited, cause, everything, gate, pages};
use crate::logins::{Logins, ROLES};
use crate::process::{Client, Console};

async fn start(logins: &Logins, role: &str) -> (Console, Client) {
    let console = Console::start(&logins.url(role), &[]).await;
    let client = console.client().await;
    (console, client)
}

async fn gated(postgres: Postgres) -> Logins {
    let logins = Logins::on(postgres).await;
    gate(&logins.database().store().await, 2).await;
    logins
}

/// Roles that release 0.2.0 granted, on today's schema.
async fn upgraded() -> Logins {
    let logins = Logins::without_roles(Database::unmigrated(Postgres::Latest).await);
    let store = logins.database().store().await;
    migrate_to(&store, 17).await;
    let mut grants = include_str!("../cli/upgraded_roles/roles_17.sql").to_owned();
    for name in ROLES {
        let (login, role) = (logins.name(name), logins.role(name));
        logins
            .execute(&format!("CREATE ROLE {role}; CREATE ROLE {login} LOGIN PASSWORD 'outbox' IN ROLE {role}"))
            .await;
        grants = grants.replace(&format!("outbox_{name}"), &role);
    }
    logins.execute(&grants).await;
    store.migrate().await.unwrap();
    logins.execute("SELECT setval('outbox_server', outbox_server_key()), setval('outbox_id_seq', 1, false)").await;
    gate(&store, 2).await;
    logins
}

async fn assert_reader_reads(logins: &Logins) {
    logins.store("dispatcher").await.sample(Duration::ZERO).await.unwrap();
    let (_console, client) = start(logins, "reader").await;
    client.until("/", "2 blocked aggregates").await;
    for page in pages() {
        client.get(&page).await.is(200).lacks("permission denied").lacks("method=\"post\"");
    }
    client.get("/search?q=order").await.is(404).has("order-1");
}

async fn assert_operator_acts(logins: &Logins) {
    let (_console, client) = start(logins, "operator").await;
    client.until("/", "2 blocked aggregates").await;
    let held = client.submit(&client.get(AGGREGATE).await.form("/hold").because("x")).await;
    let editor = client.submit(&client.get(MESSAGE).await.form("/message/payload")).await.form("/message/replace");
    let review = client.post(&editor.edit("payload", "Paid", "Refunded").because("x")).await;
    client.submit(&review.form("/message/replace")).await.is(200);
    client.submit(&held.form("/unhold").because("x")).await.is(200);
    client.complete(&client.get(&cause("default")).await.form("/bulk").because("x"), 1).await.has("Done");
    let entries = audited(&logins.database().store().await).await.join(", ").replace("local ", "");
    assert_eq!(entries, "hold order-1, view 1, view 1, replace 1, unhold order-1, retry 2");
}

#[tokio::test]
async fn the_reader_role_reads_every_page_and_is_offered_no_action() {
    for (postgres, _) in Postgres::all() {
        assert_reader_reads(&gated(postgres).await).await;
    }
}

#[tokio::test]
async fn the_reader_role_is_forbidden_to_act() {
    let logins = gated(Postgres::Latest).await;
    let (store, (_console, client)) = (logins.database().store().await, start(&logins, "reader").await);
    let before = everything(&store).await;
    for form in actions(&store).await {
        client.post(&form).await.is(403).lacks("may have been committed");
    }
    assert_eq!(everything(&store).await, before);
}

#[tokio::test]
async fn the_operator_role_acts() {
    for (postgres, _) in Postgres::all() {
        assert_operator_acts(&gated(postgres).await).await;
    }
}

#[tokio::test]
async fn the_responder_role_is_offered_retry_and_hold() {
    let logins = gated(Postgres::Latest).await;
    let (_console, client) = start(&logins, "responder").await;
    client.until("/", "2 blocked aggregates").await;
    for page in pages() {
        let page = client.get(&page).await;
        page.is(200).lacks("permission denied").lacks("value=\"skip\"").lacks("/message/payload").lacks("/resend");
    }
    client.submit(&client.get(AGGREGATE).await.form("/hold").because("x")).await;
    client.submit(&client.get(MESSAGE).await.form("/message/resolve").because("x")).await.is(200);
    client.complete(&client.get(&cause("default")).await.form("/bulk").because("x"), 1).await.has("Done");
    let entries = audited(&logins.database().store().await).await.join(", ").replace("local ", "");
    assert_eq!(entries, "hold order-1, retry 1, retry 2");
}

#[tokio::test]
async fn the_responder_role_is_told_which_role_the_other_actions_need() {
    let logins = gated(Postgres::Latest).await;
    let (store, (_console, client)) = (logins.database().store().await, start(&logins, "responder").await);
    let before = everything(&store).await;

    for form in actions(&store).await {
        if !form.action.contains("hold") && !form.encoded().contains("action=retry") {
            client.post(&form).await.is(403).has("need the operator role");
        }
    }

    assert_eq!(everything(&store).await, before);
}

#[tokio::test]
async fn a_denied_view_is_not_audited() {
    let logins = gated(Postgres::Latest).await;

    ordered_outbox::operator::view(&logins.store("responder").await, 1, "ann").await.unwrap_err();

    assert_eq!(audited(&logins.database().store().await).await, [""; 0]);
}

#[tokio::test]
async fn the_header_names_the_role_of_the_login() {
    let logins = gated(Postgres::Latest).await;

    for role in ["reader", "responder", "operator"] {
        let (_console, client) = start(&logins, role).await;
        let page = client.get("/holds").await;
        assert!(page.body.contains(&format!(r#"<span class="muted">{role}</span>"#)), "{}", page.body);
    }
}

#[tokio::test]
async fn a_reader_role_from_an_earlier_release_reads() {
    assert_reader_reads(&upgraded().await).await;
}

#[tokio::test]
async fn an_operator_role_from_an_earlier_release_acts() {
    assert_operator_acts(&upgraded().await).await;
}
