//! A public URL with a path.

use std::collections::BTreeSet;

use crate::fixture::{ERROR, Fixture, MESSAGE, actions, audited, cause, gated};
use crate::process::PROXY;

const PREFIX: &str = "/tools/outbox";

async fn fixture() -> Fixture {
    let url = format!("--public-url=https://outbox.example.com{PREFIX}/");
    Fixture::on(gated(1).await, &[&url, PROXY[1], PROXY[2], PROXY[3]]).await
}

#[tokio::test]
async fn every_link_and_form_has_the_prefix() {
    let it = fixture().await;
    let bulk = it.client.until(&cause("default"), "Review").await.form(&format!("{PREFIX}/bulk"));
    let action = it.client.post(&bulk.with("action", "skip").because("fixed")).await.location().to_owned();
    it.client.until(&action, "to confirm").await;
    let (mut pending, mut seen) = (vec![PREFIX.to_owned(), action], BTreeSet::new());
    while let Some(address) = pending.pop() {
        if seen.insert(address.clone()) {
            let page = it.client.get(&address).await;
            let links = [page.is(200).addresses("href"), page.addresses("src")].concat();
            for found in links.iter().chain(&page.addresses("action")) {
                assert!(found.starts_with(&format!("{PREFIX}/")), "{address} has {found}");
            }
            pending.extend(links);
        }
    }
    for path in [MESSAGE, "/console.js", "/console.css", "/audit.csv?outbox=default"] {
        assert!(seen.contains(&format!("{PREFIX}{path}")), "{path} is not in {seen:?}");
    }
}

#[tokio::test]
async fn redirects_stay_under_the_prefix() {
    let it = fixture().await;
    let mut responses = vec![it.client.get(&format!("{PREFIX}/search?q=order-1")).await];
    for path in ["/hold?", "/message/resolve?"] {
        let mut form = actions(&it.store).await.into_iter().find(|form| form.action.starts_with(path)).unwrap();
        form.action.insert_str(0, PREFIX);
        responses.push(it.client.post(&form).await);
    }
    for response in responses {
        assert!(response.location().starts_with(&format!("{PREFIX}/")), "{}", response.location());
    }
}

#[tokio::test]
async fn a_proxy_may_strip_the_prefix() {
    let it = fixture().await;
    let mut form = it.form(MESSAGE, &format!("{PREFIX}/message/resolve")).await.with("action", "skip");
    form.action = form.action.replace(PREFIX, "");
    it.client.post(&form).await.is(303);
    assert_eq!(audited(&it.store).await, ["alice skip 1"]);
}

#[tokio::test]
async fn access_is_checked_under_the_prefix() {
    let it = fixture().await;
    let address = format!("{PREFIX}{MESSAGE}");
    it.client.without("X-Forwarded-User").get(&address).await.is(401).lacks(ERROR);
    it.client.with("Host", "other.example").get(&address).await.is(421).lacks(ERROR);
    let form = it.form(&address, &format!("{PREFIX}/message/resolve")).await;
    it.client.with("Origin", "https://other.example").post(&form).await.is(403);
}

#[tokio::test]
async fn probes_need_no_prefix() {
    fixture().await.console.anonymous().get("/healthz").await.is(200);
}
