//! A viewer sees no more of an error than a reader's login does, although the console's login may read it.

use std::collections::BTreeSet;

use test_support::program::die;
use test_support::{Database, fail, make_due, seed};

use crate::fixture::{BOTH, Fixture, inbox, receive, sql};
use crate::process::{Client, PROXY};

/// A cause keeps the words of an error, and drops its numbers.
const SECRETS: [&str; 2] = ["4242424242424242", "stolen"];
const ERROR: &str = "HTTP 422; response: card 4242424242424242 is stolen";

/// The outbox has sent `order-1`, which is a gate in the inbox. Its own `order-2` keeps failing.
async fn failing() -> Fixture {
    let database = Database::new().await;
    let (outbox, inbox) = (database.store().await, inbox(&database).await);
    seed(&outbox, &[("order-1", "Paid"), ("order-2", "Paid")]).await;
    sql(&outbox, "UPDATE outbox SET status = 'done', done_at = now() WHERE id = 1").await;
    fail(&outbox, 2, |_| ERROR.to_owned()).await;
    receive(&inbox, "shop", "order-1", 1, "{}").await;
    fail(&inbox, 1, |_| ERROR.to_owned()).await;
    make_due(&inbox).await;
    die(&inbox, ERROR).await;

    let it = Fixture::on(database, &[&PROXY[..], &BOTH].concat()).await;
    let cause = it.client.until("/causes?outbox=billing", "1 cause").await.link("HTTP 422; response: card * is stolen");
    it.client.plan(&it.form(&cause.unwrap(), "/bulk").await).await;
    it
}

/// Follows every link. Returns the paths of the pages that have a secret, and of those that withhold one.
async fn crawl(client: &Client) -> (BTreeSet<String>, BTreeSet<String>) {
    client.until("/", "Oldest waiting Aggregate").await;
    client.until("/causes?outbox=default", "1 cause").await;
    client.until("/causes?outbox=billing", "1 cause").await;

    let unlinked = ["/search?q=1", "/messages?outbox=default&state=pending", "/messages?outbox=billing&state=dead"];
    let mut pending: Vec<_> = unlinked.map(str::to_owned).into();
    let (mut seen, mut showing, mut withholding) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    while let Some(address) = pending.pop() {
        if !seen.insert(address.clone()) {
            continue;
        }
        let (page, path) = (client.get(&address).await, address.split('?').next().unwrap());
        if SECRETS.iter().any(|secret| page.body.contains(secret)) {
            showing.insert(path.to_owned());
        }
        if page.body.contains("(withheld") {
            withholding.insert(path.to_owned());
        }
        pending.extend(page.is(200).addresses("href"));
    }
    (showing, withholding)
}

/// Each of the two comes after the other has filled the console's caches.
#[tokio::test(flavor = "multi_thread")]
async fn every_page_withholds_a_handlers_text_from_a_viewer_only() {
    let it = failing().await;
    let with_errors = ["/", "/action", "/aggregate", "/causes", "/message", "/messages"].map(str::to_owned);

    let viewer = crawl(&it.console.user("bob", "support")).await;
    let operator = crawl(&it.client).await;

    assert_eq!(viewer, (BTreeSet::new(), with_errors.clone().into()));
    assert_eq!(operator, (with_errors.into(), BTreeSet::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_viewer_can_follow_an_operators_link_to_a_cause() {
    let it = failing().await;
    let cause = it.client.get("/causes?outbox=billing").await.link("HTTP 422; response: card * is stolen").unwrap();

    it.console.user("bob", "support").get(&cause).await.has("1 blocked aggregate").has("HTTP 422").lacks("stolen");
}
