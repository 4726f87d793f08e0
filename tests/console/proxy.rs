//! Access behind an authenticating proxy.

use crate::fixture::{ERROR, Fixture, MESSAGE, actions, audited, everything, gated, pages};
use crate::page::Form;
use crate::process::{Console, PROXY};

#[tokio::test]
async fn the_audit_log_names_the_user() {
    let it = Fixture::behind_proxy(1).await;
    let client = it.console.user("zoë@example.com", "staff, on-call");
    client.post(&it.form(MESSAGE, "/message/resolve").await.with("action", "skip")).await.is(303);
    assert_eq!(audited(&it.store).await, ["zoë@example.com skip 1"]);
}

/// The proxy's address differs and not the client's, because macOS has only 127.0.0.1.
#[tokio::test]
async fn identity_headers_of_an_untrusted_peer_are_rejected() {
    let database = gated(1).await;
    let console = Console::spawn(Console::command(database.url(), &PROXY[..3]).arg("--trusted-proxy=127.0.0.2")).await;
    let client = console.user("alice", "on-call").with("X-Forwarded-For", "127.0.0.2");
    for page in pages() {
        client.get(&page).await.is(403).has("127.0.0.1 is not").lacks(ERROR);
    }
    for form in actions(&database.store().await).await {
        client.post(&form).await.is(403).has("127.0.0.1 is not");
    }
}

#[tokio::test]
async fn a_missing_or_repeated_user_is_rejected() {
    let it = Fixture::behind_proxy(1).await;
    let header = "X-Forwarded-User";
    for client in [it.client.without(header), it.client.with(header, ""), it.client.clone().repeating(header, "bob")] {
        client.get(MESSAGE).await.is(401).lacks(ERROR);
    }
}

#[tokio::test]
async fn a_user_in_no_known_group_is_rejected() {
    let it = Fixture::behind_proxy(1).await;
    for groups in ["", "staff", "on-call-trainees", "On-Call"] {
        it.console.user("bob", groups).get(MESSAGE).await.is(403).lacks(ERROR);
    }
    it.client.without("X-Forwarded-Groups").get(MESSAGE).await.is(403);
}

/// A proxy may have appended its own to a forged one.
#[tokio::test]
async fn repeated_groups_are_rejected() {
    let it = Fixture::behind_proxy(1).await;
    it.client.repeating("X-Forwarded-Groups", "support").get(MESSAGE).await.is(403);
}

#[tokio::test]
async fn only_the_public_host_is_served() {
    let it = Fixture::behind_proxy(1).await;
    for host in [&it.console.address, "other.example", "outbox.example.com:8443", "a@outbox.example.com"] {
        it.client.with("Host", host).get(MESSAGE).await.is(421);
    }
}

#[tokio::test]
async fn only_the_public_origin_may_post() {
    let it = Fixture::behind_proxy(1).await;
    let form = it.form(MESSAGE, "/message/resolve").await;
    for origin in ["http://outbox.example.com", "https://wiki.example.com"] {
        it.client.with("Origin", origin).post(&form).await.is(403);
    }
}

#[tokio::test]
async fn a_viewer_reads_every_page_and_is_offered_no_action() {
    let it = Fixture::behind_proxy(1).await;
    for page in pages() {
        it.console.user("bob", "support").get(&page).await.is(200).lacks("method=\"post\"");
    }
}

#[tokio::test]
async fn a_viewer_who_posts_changes_nothing() {
    let it = Fixture::behind_proxy(1).await;
    let (address, confirmation) = it.client.plan(&it.bulk("skip").await).await;
    let stop = Form::to(&confirmation.action.replace("confirm", "stop"));
    let before = everything(&it.store).await;
    for form in actions(&it.store).await.into_iter().chain([confirmation.with("count", "1"), stop]) {
        it.console.user("alice", "support").post(&form).await.is(403).has("Viewers cannot");
    }
    it.client.get(&address).await.has("Unconfirmed");
    assert_eq!(everything(&it.store).await, before);
}

#[tokio::test]
async fn the_address_of_a_payload_shows_it_only_to_the_operator_who_asked() {
    let it = Fixture::behind_proxy(2).await;
    let address = it.client.post(&it.client.get(MESSAGE).await.form("/message/payload")).await.location().to_owned();

    for (name, group, address) in [
        ("bob", "on-call", address.clone()),
        ("alice", "support", address.clone()),
        ("alice", "on-call", address.replace("id=1", "id=2")),
        ("alice", "on-call", format!("{MESSAGE}&ticket=x")),
    ] {
        it.console.user(name, group).get(&address).await.is(200).lacks("Headers");
    }
    for _ in 0..2 {
        it.client.get(&address).await.has("Headers");
    }

    assert_eq!(audited(&it.store).await, ["alice view 1"; 2]);
}
