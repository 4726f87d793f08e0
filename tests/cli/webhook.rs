//! `run` and `check` with webhooks. Unless a test adds them, there are no AWS variables.

use ordered_outbox::publisher::webhook::destination;
use test_support::handler::{Handler, Reply};
use test_support::program::{Outbox, Ran, TempFile};
use test_support::queue::Queue;
use test_support::running::Running;
use test_support::{Database, eventually, execute, seed};

use crate::tls_server::Authority;

/// An outbox with one message for each entry. An aggregate's type is the start of its id.
async fn outbox_of(aggregates: &[&str]) -> Database {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &aggregates.iter().map(|id| (*id, "Placed")).collect::<Vec<_>>()).await;
    execute(&store, "UPDATE outbox SET aggregate_type = split_part(aggregate_id, '-', 1)").await;
    database
}

fn drain(outbox: Outbox, args: &[&str]) -> Ran {
    let ran = outbox.run(&[&["run", "--drain"], args].concat());
    assert_eq!(ran.code, 0, "{ran}");
    ran
}

fn ids(handler: &Handler) -> Vec<i64> {
    handler.requests().iter().map(|request| request.json()["id"].as_str().unwrap().parse().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_arrive_singly_and_in_order_despite_group_batching() {
    let (database, handler) = (outbox_of(&["order-1"; 30]).await, Handler::start());
    drain(Outbox::on(&database).env("OUTBOX_WEBHOOK", &format!("'{}' ", handler.url())), &["--group-batching=10"]);
    assert_eq!(ids(&handler), (1..=30).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loopback_webhook_uses_no_aws_proxy_or_certificates() {
    let (database, handler, other) = (outbox_of(&["order-1"]).await, Handler::start(), Handler::start());
    let names = ["HTTP_PROXY", "ALL_PROXY", "AWS_ENDPOINT_URL", "AWS_EC2_METADATA_SERVICE_ENDPOINT"];
    let outbox = names.iter().fold(Outbox::on(&database), |outbox, name| outbox.env(name, other.origin()));
    drain(outbox.env("SSL_CERT_FILE", "/dev/null"), &["--webhook", &handler.url()]);
    assert_eq!((ids(&handler), other.requests().len()), (vec![1], 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_combine_webhooks_and_queues() {
    let (database, handler, queue) = (outbox_of(&["order-1", "refund-1"]).await, Handler::start(), Queue::fifo().await);
    let routes = format!("order=webhook:{}/?a=b/,refund={}", handler.url(), queue.url());
    drain(Outbox::on(&database).with_aws(), &["--route", &routes]);
    assert_eq!((ids(&handler), &*handler.requests()[0].target), (vec![1], "/events/?a=b/"));
    assert_eq!(queue.receive_all().await[0].outbox_id(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_webhooks_allow_a_long_lease() {
    let (database, handler, queue) = (outbox_of(&["order-1"]).await, Handler::start(), Queue::fifo().await);
    let outbox = || Outbox::on(&database).with_aws().env("OUTBOX_LEASE", "10m").env("OUTBOX_PUBLISH_TIMEOUT", "5m");
    let route = format!("--route=order=webhook:{}", handler.url());
    drain(outbox(), &[&route]);
    let ran = outbox().run(&["run", "--drain", &route, &format!("--route=refund={}", queue.url())]);
    assert!(ran.code == 2 && ran.stderr.contains("150s or less"), "{ran}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_conflicts_with_a_queue_but_not_another_webhook() {
    let (database, queue) = (outbox_of(&["order-1"]).await, Queue::fifo().await);
    let (first, second) = (Handler::start(), Handler::start());
    let running = Running::begin(&database, &["--webhook", &first.url()]).await;
    eventually("it delivers", || async { ids(&first) == [1] && running.get("/readyz").await.status == 200 }).await;
    for (flag, url, conflicts) in [("--webhook", &*second.url(), false), ("--queue-url", queue.url(), true)] {
        let ran = Outbox::on(&database).with_aws().run(&["check", "--json", flag, url]);
        assert_eq!(ran.stdout.contains("sends every aggregate type to a webhook"), conflicts, "{ran}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_accepts_a_change_of_webhook() {
    let database = Database::new().await;
    for handler in &[Handler::start(), Handler::start()] {
        seed(&database.store().await, &[("order-1", "Placed")]).await;
        drain(Outbox::on(&database), &["--webhook", &handler.url()]);
    }
    let ran = Outbox::on(&database).run(&["verify"]);
    assert!(ran.code == 0 && !ran.stdout.contains("more than one queue"), "{ran}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_is_held_by_name_or_url() {
    let (database, handler) = (Database::new().await, Handler::start());
    let (url, outbox) = (handler.url(), || Outbox::on(&database));
    drain(outbox(), &["--webhook", &url]);
    let held = outbox().run(&["hold", "--destination", destination(&url).unwrap().label(), "--reason=deployment"]);
    seed(&database.store().await, &[("order-1", "Placed")]).await;
    drain(outbox(), &["--webhook", &url]);
    assert!(ids(&handler).is_empty(), "{held}");
    let released = outbox().run(&["unhold", "--destination", &format!("webhook:{url}")]);
    drain(outbox(), &["--webhook", &url]);
    assert_eq!(ids(&handler), [1], "{released}");
}

/// Messages 1 to 3 exceed a limit of SQS each. Only a plain INSERT stores them.
async fn outbox_beyond_sqs() -> Database {
    let database = Database::new().await;
    let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers)
                  VALUES ('order', 'hook-Zoë', 'Placed', '1', '{}'), ('order', 'a b', 'Placed', '1', '{}'),
                         ('order', 'c', 'Placed', '1', (SELECT jsonb_object_agg('h' || n, 'x') FROM generate_series(1, 10) n))";
    execute(&database.store().await, insert).await;
    database
}

/// The same, after a webhook has refused each for good.
async fn gates_beyond_sqs() -> (Database, Handler) {
    let (database, handler) = (outbox_beyond_sqs().await, Handler::start());
    handler.script(|request| match request.json()["data"].as_i64() {
        Some(1) => Reply::status(422).header("outbox-failure", "permanent"),
        _ => Reply::status(200),
    });
    drain(Outbox::on(&database), &["--webhook", &handler.url()]);
    (database, handler)
}

fn replace(database: &Database, id: &str, more: &[&str]) -> Ran {
    Outbox::on(database).stdin("2").run(&[&["replace", id, "--payload-file=-", "--reason=x"], more].concat())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_is_delivered_although_its_id_or_headers_exceed_the_limits_of_sqs() {
    let (database, handler) = gates_beyond_sqs().await;

    for (id, aggregate) in [("1", "hook-Zoë"), ("2", "a b"), ("3", "c")] {
        let ran = replace(&database, id, &[]);
        assert_eq!(ran.code, 0, "{ran}");
        drain(Outbox::on(&database), &["--webhook", &handler.url()]);

        let event = handler.requests().pop().unwrap().json();
        assert_eq!((event["subject"].as_str(), event["data"].as_i64()), (Some(aggregate), Some(2)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limits_of_sqs_apply_to_a_new_id_and_to_a_message_with_a_new_route() {
    let (database, _handler) = gates_beyond_sqs().await;

    for (id, option, problem) in
        [("3", "--set-aggregate-id=c d", "aggregate_id contains"), ("3", "--set-aggregate-type=refund", "10 headers")]
    {
        let ran = replace(&database, id, &[option]);
        assert!(ran.code == 1 && ran.stderr.contains(problem), "{option}: {ran}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_must_correct_what_its_destination_has_rejected() {
    let database = outbox_beyond_sqs().await;
    drain(Outbox::on(&database), &["--to=stdout"]);

    for (id, remedy) in [("1", "--set-aggregate-id"), ("2", "--set-aggregate-id"), ("3", "--remove-header")] {
        let ran = replace(&database, id, &[]);
        assert!(ran.code == 1 && ran.stderr.contains(remedy), "{ran}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_reach_neither_logs_nor_tables() {
    let (database, handler) = (outbox_of(&["order-1"]).await, Handler::start());
    handler.script(|request| {
        let echo = format!("closed {} {}", request.target, request.header("authorization").unwrap());
        Reply::status(422).header("outbox-failure", "permanent").body(echo)
    });
    let (url, headers) = (format!("{}/s3cret?t=s3cret", handler.url()), TempFile::new("Authorization: Bearer s3cret"));
    let ran =
        drain(Outbox::on(&database), &["--log=trace", "--webhook", &url, "--webhook-headers-file", headers.path()]);
    let dump = "SELECT t::text FROM outbox_failure_text t UNION ALL SELECT o::text FROM outbox o \
                UNION ALL SELECT d::text FROM outbox_destination d";
    let rows: Vec<String> = sqlx::query_scalar(dump).fetch_all(database.store().await.pool()).await.unwrap();
    assert!(rows[0].contains("closed"), "{rows:?}");
    assert!(!format!("{ran} {rows:?}").contains("s3cret"), "{ran} {rows:?}");
}

#[test]
fn usage_errors_do_not_echo_the_url() {
    for (args, expected) in [
        ("--webhook=https://ann:s3cret@h.invalid/", "Authorization header"),
        ("--webhook=h.invalid/s3cret", "must start with"),
        ("--webhook=http:///s3cret.invalid", "must start with"),
        ("--webhook=http://h.invalid:port/s3cret", "invalid port"),
        ("--webhook=http://h.invalid/?t=s3cret#1", "percent-encode"),
        ("--webhook=http://h.invalid/s3cret --queue-url=http://h.invalid/1/a.fifo", "both given"),
        ("--webhook=http://h.invalid/s3cret --to=stdout", "both given"),
        ("--webhook=http://h.invalid/ --webhook-secret-file=whsec_s3cret", "not its content"),
        ("--route=webhook:http://h.invalid/s3cret", "AGGREGATE_TYPE="),
        ("--route=a=webhook:http://h.invalid/?t=a,s3cret", "%2C"),
        ("--route=a=webhook:http://h.invalid/s3cret,a=webhook:http://h.invalid/", "two routes"),
    ] {
        let ran = Outbox::new().run(&["run"].into_iter().chain(args.split(' ')).collect::<Vec<_>>());
        assert!(ran.code == 2 && ran.stderr.contains(expected) && !ran.stderr.contains("s3cret"), "{args}: {ran}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn check_sends_no_request() {
    let (database, handler) = (outbox_of(&["order-1"]).await, Handler::start());
    let ran = Outbox::on(&database).run(&["check", "--json", "--webhook", &handler.url()]);
    assert!(ran.code == 0 && ran.stdout.contains("accepts connections") && !ran.stdout.contains("use https"), "{ran}");
    assert!(handler.requests().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_http_to_another_host_warns() {
    let (database, proxy) = (outbox_of(&["order-1"]).await, Handler::start());
    let ran = drain(Outbox::on(&database).env("HTTP_PROXY", proxy.origin()), &["--webhook=http://billing.invalid/a"]);
    assert!(ran.stderr.contains("unencrypted: use https"), "{ran}");
    assert_eq!(proxy.requests()[0].target, "http://billing.invalid/a");
}

#[tokio::test(flavor = "multi_thread")]
async fn https_needs_a_trusted_certificate_for_the_host() {
    let (database, authority) = (outbox_of(&["order-1"]).await, Authority::new());
    for (host, trusted, expected) in [
        ("127.0.0.1", "", "no CA certificates"),
        ("127.0.0.1", &Authority::new().pem, "UnknownIssuer"),
        ("other.invalid", &authority.pem, "not valid for name"),
        ("127.0.0.1", &authority.pem, "1 published"),
    ] {
        let ((certificate, key), roots) = (authority.sign(host), TempFile::new(trusted));
        let handler = Handler::start_tls(&certificate, &key);
        let outbox = Outbox::on(&database).env("SSL_CERT_FILE", roots.path());
        let ran = outbox.run(&["run", "--drain", "--webhook", &handler.url()]);
        assert!(ran.to_string().contains(expected), "{ran}");
    }
}
