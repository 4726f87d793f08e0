//! Private CAs and proxies, for webhooks and SQS.

use test_support::handler::{Handler, Reply};
use test_support::program::{Outbox, Ran, TempFile};
use test_support::sqs::Sqs;
use test_support::{Database, seed};

use crate::tls_server::Authority;

async fn outbox() -> Database {
    let database = Database::new().await;
    seed(&database.store().await, &[("order-1", "Placed")]).await;
    database
}

fn serve(authority: &Authority) -> Handler {
    let (certificate, key) = authority.sign("127.0.0.1");
    Handler::start_tls(&certificate, &key)
}

/// Responds like a proxy that cannot reach its target. Returns its URL with credentials.
fn failing_proxy() -> (Handler, String) {
    let proxy = Handler::start();
    proxy.script(|_| Reply::status(503).body("<html>"));
    let url = proxy.origin().replace("//", "//ann:s3@cret@");
    (proxy, url)
}

#[track_caller]
fn assert_names(ran: &Ran, proxy: &Handler, variable: &str, host: &str) {
    let address = proxy.origin().trim_start_matches("http://");
    let expected = format!("the proxy {address} of {variable}; to bypass it, add {host} to NO_PROXY");
    let output = format!("{}{}", ran.stdout, ran.stderr);
    assert!(output.contains(&expected) && !output.contains("cret@"), "{ran}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ca_file_adds_to_the_roots() {
    let (database, system, private) = (Database::new().await, Authority::new(), Authority::new());
    let (roots, ca) = (TempFile::new(&system.pem), TempFile::new(&private.pem));
    for handler in [serve(&system), serve(&private)] {
        let outbox = Outbox::on(&database).env("SSL_CERT_FILE", roots.path()).env("OUTBOX_WEBHOOK_CA_FILE", ca.path());
        let ran = outbox.run(&["check", "--json", "--webhook", &handler.url()]);
        assert!(ran.code == 0 && ran.stdout.contains("accepts connections"), "{ran}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_may_share_the_certificates_file() {
    let (database, authority) = (outbox().await, Authority::new());
    let (certificate, key) = authority.sign("127.0.0.1");
    let handler = Handler::start_mutual_tls(&certificate, &key, &authority.pem);
    let (ca, pair) = (TempFile::new(&authority.pem), TempFile::new(key + &certificate));
    let files = ["--webhook-ca-file", ca.path(), "--webhook-cert-file", pair.path()];
    let ran = Outbox::on(&database).run(&[&["run", "--drain", "--webhook", &handler.url()], &files[..]].concat());
    assert_eq!(handler.requests().len(), 1, "{ran}");
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_roots_are_blamed_for_aws() {
    let (database, aws, roots) = (Database::new().await, serve(&Authority::new()), TempFile::new(Authority::new().pem));
    let queue = format!("--queue-url={}/1/q.fifo", aws.origin());
    let keys = [("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")];
    for credentials in [&keys[..], &[("AWS_CONTAINER_CREDENTIALS_FULL_URI", aws.origin())]] {
        let common =
            [("AWS_REGION", "us-east-1"), ("AWS_EC2_METADATA_DISABLED", "true"), ("SSL_CERT_FILE", roots.path())];
        let outbox =
            common.iter().chain(credentials).fold(Outbox::on(&database), |to, (name, text)| to.env(name, text));
        let ran = outbox.run(&["check", "--json", &queue]);
        assert!(ran.stdout.contains("--webhook-ca-file") && !ran.stdout.contains("network, region"), "{ran}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn check_names_the_proxy_of_a_webhook() {
    let (database, (proxy, url)) = (Database::new().await, failing_proxy());
    for (variable, scheme) in [("HTTP_PROXY", "http"), ("https_proxy", "https"), ("ALL_PROXY", "https")] {
        let webhook = format!("--webhook={scheme}://billing.invalid/");
        let ran = Outbox::on(&database).env(variable, &url).run(&["check", "--json", &webhook]);
        assert_names(&ran, &proxy, variable, "billing.invalid");
        assert!(!ran.stdout.contains("accepts connections"), "{ran}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_request_names_its_proxy() {
    let (database, (proxy, url)) = (outbox().await, failing_proxy());
    let mut statuses = [503].into_iter();
    proxy.script(move |_| Reply::status(statuses.next().unwrap_or(204)));
    let ran =
        Outbox::on(&database).env("HTTP_PROXY", &url).run(&["run", "--drain", "--webhook=http://billing.invalid/"]);
    assert!(ran.stderr.contains("HTTP 503 Service Unavailable (through the proxy"), "{ran}");
}

#[tokio::test(flavor = "multi_thread")]
async fn sqs_names_a_proxy_unless_it_is_bypassed() {
    let (database, sqs, (proxy, url)) = (Database::new().await, Sqs::start(), failing_proxy());
    let queue = format!("--queue-url={}", sqs.create("q.fifo", &[]));
    let outbox = || Outbox::on(&database).with_aws().env("AWS_ENDPOINT_URL", &sqs.endpoint()).env("HTTP_PROXY", &url);
    let ran = outbox().run(&["check", "--json", &queue]);
    assert_names(&ran, &proxy, "HTTP_PROXY", "127.0.0.1");
    assert!(ran.stdout.contains("HTTP 503, through the proxy"), "{ran}");
    let ran = outbox().env("NO_PROXY", "127.0.0.1").run(&["check", "--json", &queue]);
    assert!(ran.code == 0 && !ran.stdout.contains("proxy"), "{ran}");
}

#[tokio::test(flavor = "multi_thread")]
async fn sns_names_its_proxy() {
    let (database, sns, (proxy, url)) = (Database::new().await, Sqs::start(), failing_proxy());
    let outbox = Outbox::on(&database).with_aws().env("AWS_ENDPOINT_URL", &sns.endpoint()).env("HTTP_PROXY", &url);
    let ran = outbox.run(&["check", "--json", "--destination=arn:aws:sns:us-east-1:000000000000:t.fifo"]);
    assert_names(&ran, &proxy, "HTTP_PROXY", "127.0.0.1");
}
