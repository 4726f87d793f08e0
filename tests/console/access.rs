//! Access on loopback, and the options that are rejected at startup.

use std::time::Duration;

use crate::fixture::{ERROR, Fixture, MESSAGE, actions, everything, pages};
use crate::page::Page;
use crate::process::{Console, PROXY};

/// Asserts that these options are a usage error, and returns it.
async fn rejected(args: &[&str]) -> String {
    let database = test_support::Database::new().await;
    let output = tokio::time::timeout(Duration::from_secs(30), Console::command(database.url(), args).output()).await;
    let output = output.unwrap_or_else(|_| panic!("it starts with {args:?}")).unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!((output.status.code(), output.stdout.len()), (Some(2), 0), "{args:?}: {error}");
    error
}

#[tokio::test]
async fn without_the_token_nothing_is_shown_or_changed() {
    let it = Fixture::new(1).await;
    let (anonymous, before) = (it.console.anonymous(), everything(&it.store).await);
    for client in [anonymous.with("Cookie", "outbox_console="), anonymous.with("X-Forwarded-User", "alice"), anonymous]
    {
        for page in pages() {
            client.get(&page).await.is(401).has("Sign in").lacks(ERROR).lacks(&it.console.token);
        }
        for form in actions(&it.store).await {
            client.post(&form).await.is(401);
        }
    }
    assert_eq!(everything(&it.store).await, before);
}

#[tokio::test]
async fn the_token_moves_from_the_address_to_a_cookie() {
    let it = Fixture::new(1).await;
    let link = format!("{MESSAGE}&token={}", it.console.token);
    let response = Page::parse(&it.console.anonymous().raw_response("GET", &link, "").await);

    let path = response.location().strip_suffix(MESSAGE).unwrap();
    let (cookie, attributes) = response.header("set-cookie").unwrap().split_once("; ").unwrap();
    assert!(path.starts_with("/session-"), "{path}");
    assert_eq!(attributes, format!("Path={path}; HttpOnly; SameSite=Lax"));
    it.console.anonymous().with("Cookie", &format!("a=b; {cookie}")).get(response.location()).await.is(200).has(ERROR);
}

#[tokio::test]
async fn the_path_of_the_cookie_is_not_revealed_without_the_token() {
    let it = Fixture::new(0).await;
    let anonymous = it.console.anonymous();

    for (client, method) in [(&anonymous, "GET"), (&anonymous, "POST"), (&anonymous.with("Host", "a.example"), "GET")] {
        let response = client.raw_response(method, "/?token=wrong", "").await;
        assert!(!response.contains("/session-"), "{response}");
    }
}

#[tokio::test]
async fn a_link_from_before_a_restart_leads_to_its_page() {
    let it = Fixture::new(1).await;
    let link = format!("/session-0123456789abcdef{MESSAGE}&token={}", it.console.token);

    assert_eq!(it.console.anonymous().get(&link).await.location(), MESSAGE);
}

#[tokio::test]
async fn the_token_of_another_console_is_rejected() {
    let it = Fixture::new(0).await;
    let other = Console::start(it.database.url(), &[]).await;
    let response = it.console.anonymous().get(&format!("/?token={}", other.token)).await;
    assert_eq!(response.is(401).has("not valid").header("set-cookie"), None);
    it.console.anonymous().with("Cookie", &format!("outbox_console={}", other.token)).get("/").await.is(401);
}

#[tokio::test]
async fn signing_in_never_leads_to_another_site() {
    let it = Fixture::new(0).await;
    for path in ["//other.example", "///other.example/", "/\\other.example", "/%2Fother.example", "/.//other.example"] {
        let response = it.console.anonymous().get(&format!("{path}?token={}", it.console.token)).await;
        assert_eq!(response.location(), "/", "{path}");
        it.console.anonymous().get(path).await.is(401).lacks("other.example");
    }
}

#[tokio::test]
async fn a_foreign_host_is_rejected() {
    let it = Fixture::new(1).await;
    for host in ["other.example", "localhost.other.example", "127.0.0.1.other.example", "other.example@localhost", ""] {
        it.client.with("Host", host).get(MESSAGE).await.is(421).lacks(ERROR);
    }
    it.client.without("Host").get(MESSAGE).await.is(421);
}

#[tokio::test]
async fn a_tunnel_may_change_the_port() {
    let it = Fixture::new(1).await;
    let tunnel = it.client.with("Host", "localhost:8080").with("Origin", "http://localhost:8080");
    tunnel.submit(&tunnel.get(MESSAGE).await.form("/message/payload")).await.is(200);
}

#[tokio::test]
async fn a_form_with_a_foreign_or_missing_origin_changes_nothing() {
    let it = Fixture::new(1).await;
    let before = everything(&it.store).await;
    let foreign = ["https://other.example", "null", "http://127.0.0.1:1", &format!("https://{}", it.console.address)];
    for client in foreign.iter().map(|origin| it.client.with("Origin", origin)).chain([it.client.without("Origin")]) {
        for form in actions(&it.store).await {
            client.post(&form).await.is(403).has("did not come from");
        }
    }
    assert_eq!(everything(&it.store).await, before);
}

#[tokio::test]
async fn a_link_cannot_act() {
    let it = Fixture::new(1).await;
    for form in actions(&it.store).await {
        it.client.get(&format!("{}&{}", form.action, form.encoded())).await.is(405);
    }
}

#[tokio::test]
async fn every_response_has_the_security_headers() {
    let it = Fixture::new(1).await;
    let mut responses = vec![it.console.anonymous().get("/").await, it.client.with("Host", "a.example").get("/").await];
    for path in pages().iter().map(String::as_str).chain(["/console.js", "/icon.svg", "/nothing", "/?token=x", "/hold"])
    {
        responses.push(it.client.get(path).await);
    }
    for response in responses {
        let policy = response.header("content-security-policy").unwrap();
        for directive in ["default-src 'none'", "script-src 'self';", "frame-ancestors 'none'", "form-action 'self';"] {
            assert!(policy.contains(directive) && !policy.contains("unsafe"), "{policy}");
        }
        let others = ["cache-control", "x-content-type-options", "referrer-policy"].map(|name| response.header(name));
        assert_eq!(others, ["no-store", "nosniff", "same-origin"].map(Some));
    }
}

#[tokio::test]
async fn it_does_not_start_on_another_address_without_a_proxy() {
    for address in ["--listen=0.0.0.0:0", "--listen=[::]:0"] {
        assert!(rejected(&[address]).await.contains("needs authentication"));
    }
}

#[tokio::test]
async fn an_invalid_connection_is_rejected_with_its_cause() {
    for (args, cause) in [
        (&["--connect=a b"][..], "start with a name"),
        (&["--connect=a,shema=b"], "expected KEY=VALUE"),
        (&["--connect=a,destination=kafka:a,queue-url=kafka:b"], "is given twice"),
        (&["--connect=a,queue-url="], "`queue-url` has no value"),
        (&["--connect=a,queue-url=orders.fifo"], "`queue-url` is not a URL"),
        (&["--connect=a,schema=b,schema=c"], "given twice"),
        (&["--connect=a", "--connect=a"], "given twice"),
        (&["--connect=a,url-env=A,url-file=b"], "not both"),
        (&["--connect=a,url-env=BILLING_URL"], "BILLING_URL"),
    ] {
        let error = rejected(args).await;
        assert!(error.contains(cause), "{error}");
    }
}

#[tokio::test]
async fn a_url_in_a_connection_is_rejected_without_showing_its_password() {
    for connect in
        ["--connect=postgres://a:hunter2@localhost/b", "--connect=a,url-env=postgres://a:hunter2@localhost/b"]
    {
        let error = rejected(&[connect]).await;
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[tokio::test]
async fn incomplete_or_unsafe_proxy_options_are_rejected() {
    let [url, group, _, proxy] = PROXY;
    for (args, cause) in [
        (&[proxy, group][..], "--public-url"),
        (&[url, group], "--trusted-proxy"),
        (&["--user-header=X-User"], "--trusted-proxy"),
        (&[url, proxy], "nobody would have access"),
        (&[url, group, "--trusted-proxy=0.0.0.0/0"], "anyone"),
        (&[proxy, group, "--public-url=https://example.com/outbox?a=b"], "no user, query"),
        (&[proxy, group, "--public-url=https://example.com//other.example"], "single slashes"),
        (&[proxy, group, "--public-url=https://example.com/:outbox"], "write the path"),
        (&[url, proxy, "--viewer-group=a,b"], "repeat the option"),
    ] {
        let error = rejected(args).await;
        assert!(error.contains(cause), "{error}");
    }
}
