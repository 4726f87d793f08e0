//! Spans of a real `outbox run`, as a collector of OpenTelemetry receives them over HTTP. Needs the feature `opentelemetry`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use ordered_outbox::{NewMessage, Store, enqueue};
use serde_json::{Value, json};
use test_support::queue::{Queue, localstack};
use test_support::sqs::{Fault, Sqs};
use test_support::{Database, rows, seed};
use tokio::net::TcpListener;

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const PARENT: &str = "00f067aa0ba902b7";

/// A span, as far as it is checked.
#[derive(Debug, PartialEq)]
struct Span {
    trace: String,
    parent: String,
    name: String,
    kind: u64,
    /// 2 is an error.
    status: u64,
    attributes: BTreeMap<String, Value>,
}

impl Span {
    fn parse(span: &Value) -> Self {
        let text = |name: &str| span[name].as_str().unwrap_or_default().to_owned();
        let attributes = span["attributes"].as_array().unwrap().iter().map(|attribute| {
            let value = attribute["value"].as_object().unwrap().values().next().unwrap();
            (attribute["key"].as_str().unwrap().to_owned(), value.clone())
        });
        Self {
            trace: text("traceId"),
            parent: text("parentSpanId"),
            name: text("name"),
            kind: span["kind"].as_u64().unwrap(),
            status: span["status"]["code"].as_u64().unwrap_or_default(),
            attributes: attributes.collect(),
        }
    }

    fn attribute(&self, name: &str) -> String {
        match &self.attributes[name] {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        }
    }
}

/// Takes spans as `http/json`.
struct Collector {
    endpoint: String,
    requests: Arc<Mutex<Vec<Value>>>,
}

impl Collector {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let requests: Arc<Mutex<Vec<Value>>> = Arc::default();
        let seen = Arc::clone(&requests);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let seen = Arc::clone(&seen);
                let service = service_fn(move |request: Request<Incoming>| {
                    let seen = Arc::clone(&seen);
                    async move {
                        assert_eq!(request.uri().path(), "/v1/traces");
                        let body = request.into_body().collect().await.unwrap().to_bytes();
                        seen.lock().unwrap().push(serde_json::from_slice(&body).unwrap());
                        Ok::<_, Infallible>(Response::new(Full::new(Bytes::from_static(b"{}"))))
                    }
                });
                tokio::spawn(
                    hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service),
                );
            }
        });
        Self { endpoint, requests }
    }

    fn each(&self, of: &str, within: &str) -> Vec<Value> {
        let requests = self.requests.lock().unwrap();
        let all = |value: &Value, name: &str| value[name].as_array().cloned().unwrap_or_default();
        let resources = requests.iter().flat_map(|request| all(request, "resourceSpans"));
        let inner: Vec<_> = resources
            .flat_map(|resource| if within.is_empty() { vec![resource] } else { all(&resource, within) })
            .collect();
        inner.iter().flat_map(|inner| if of.is_empty() { vec![inner.clone()] } else { all(inner, of) }).collect()
    }

    /// By the id of their row, then in the order of their attempts.
    fn spans(&self) -> Vec<Span> {
        let mut spans: Vec<_> = self.each("spans", "scopeSpans").iter().map(Span::parse).collect();
        spans.sort_by_key(|span| (span.attribute("message.id"), span.attribute("attempts")));
        spans
    }

    fn services(&self) -> Vec<Value> {
        let resources = self.each("", "").into_iter();
        let attributes = resources.flat_map(|resource| resource["resource"]["attributes"].as_array().unwrap().clone());
        attributes
            .filter(|attribute| attribute["key"] == "service.name")
            .map(|attribute| attribute["value"]["stringValue"].clone())
            .collect()
    }
}

/// Drains an outbox with spans exported to this endpoint, which need not answer; returns the standard error.
async fn drain(database: &Database, queue_url: &str, otlp: &str, aws: &str) -> String {
    drain_with(database, queue_url, otlp, aws, &[]).await
}

async fn drain_with(database: &Database, queue_url: &str, otlp: &str, aws: &str, variables: &[(&str, &str)]) -> String {
    let run = test_support::program::async_command()
        .args(["run", "--drain", "--listen=off", "--backoff-base=1ms", "--queue-url", queue_url])
        .env("DATABASE_URL", database.url())
        .env("AWS_ENDPOINT_URL", aws)
        .env("OTEL_EXPORTER_OTLP_ENDPOINT", otlp)
        .env("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json")
        .envs(variables.iter().copied())
        .stdin(Stdio::null())
        .output();
    let output = run.await.unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{stderr}");
    stderr
}

async fn write(store: &Store, aggregate: &str, headers: &[(&str, &str)]) {
    let message = NewMessage::new("order", aggregate, "OrderPlaced", &json!({"card": "4111111111111111"})).unwrap();
    let message = headers.iter().fold(message, |message, (name, value)| message.header(*name, *value));
    let mut transaction = store.pool().begin().await.unwrap();
    enqueue(&mut transaction, &message).await.unwrap();
    transaction.commit().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn each_try_is_a_span_in_the_trace_of_the_header_and_the_header_travels_as_it_was_written() {
    let (database, queue, collector) = (Database::new().await, Queue::fifo().await, Collector::start().await);
    let store = database.store().await;
    let sampled = format!("00-{TRACE}-{PARENT}-01");
    write(&store, "order-1", &[("traceparent", &sampled), ("token", "hunter2")]).await;
    write(&store, "order-2", &[]).await;
    write(&store, "order-3", &[("traceparent", "no trace at all")]).await;
    // its producer decided that this trace is not recorded
    let unsampled = format!("00-{TRACE}-{PARENT}-00");
    write(&store, "order-4", &[("traceparent", &unsampled)]).await;
    drain(&database, queue.url(), &collector.endpoint, &localstack()).await;

    let received = queue.receive_all().await;
    let travelled: BTreeMap<_, _> = received
        .iter()
        .map(|message| (message.group.as_str(), message.attributes.get("traceparent").map(|(_, value)| value.as_str())))
        .collect();
    let expected = [
        ("order-1", Some(sampled.as_str())),
        ("order-2", None),
        ("order-3", Some("no trace at all")),
        ("order-4", Some(unsampled.as_str())),
    ];
    assert_eq!(travelled, BTreeMap::from(expected));

    let spans = collector.spans();
    let ids: Vec<_> = spans.iter().map(|span| span.attribute("message.id")).collect();
    assert_eq!(ids, ["1", "2", "3"]);
    let name = queue.url().rsplit('/').next().unwrap();
    let broker_id = |group: &str| &received.iter().find(|message| message.group == group).unwrap().message_id;
    for (span, order) in spans.iter().zip(["order-1", "order-2", "order-3"]) {
        // 3 is a client
        assert_eq!((span.name.as_str(), span.kind, span.status), (format!("send {name}").as_str(), 3, 0));
        let expected = [
            ("aggregate.id", order),
            ("aggregate.type", "order"),
            ("attempts", "1"),
            ("event.type", "OrderPlaced"),
            ("lease.version", "1"),
            ("message.id", &span.attribute("message.id")),
            ("messaging.destination.name", name),
            ("messaging.message.id", broker_id(order)),
            ("messaging.operation.name", "send"),
            ("messaging.operation.type", "send"),
            ("messaging.system", "aws_sqs"),
            ("outcome", "published"),
        ];
        let attributes: Vec<_> = span.attributes.keys().map(|name| (name.as_str(), span.attribute(name))).collect();
        assert_eq!(attributes, expected.map(|(name, value)| (name, value.to_owned())));
    }
    assert_eq!((spans[0].trace.as_str(), spans[0].parent.as_str()), (TRACE, PARENT));
    for root in &spans[1..] {
        assert!(root.trace != TRACE && root.trace.len() == 32 && root.parent.is_empty(), "{root:?}");
    }
    assert!(collector.services().iter().all(|service| service == "outbox"));
    let all = format!("{:?}", collector.requests.lock().unwrap());
    assert!(!all.contains("41111111") && !all.contains("hunter2"), "{all}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_try_that_fails_is_a_span_with_an_error_and_the_next_try_is_another() {
    let (database, sqs, collector) = (Database::new().await, Sqs::start(), Collector::start().await);
    let url = sqs.create("orders.fifo", &[]);
    write(&database.store().await, "order-1", &[("traceparent", &format!("00-{TRACE}-{PARENT}-01"))]).await;
    let mut first = true;
    sqs.script(move |request| {
        let entry = request.entries.first().filter(|entry| !entry.group.is_empty())?;
        let failed = json!({"Id": entry.id, "Code": "InvalidMessageContents", "SenderFault": false});
        std::mem::take(&mut first).then(|| Fault::says(&json!({"Failed": [failed]})))
    });
    drain(&database, &url, &collector.endpoint, &sqs.endpoint()).await;
    let spans = collector.spans();
    let told: Vec<_> = spans
        .iter()
        .map(|span| (span.parent.as_str(), span.attribute("attempts"), span.attribute("outcome"), span.status))
        .collect();
    assert_eq!(
        told,
        [(PARENT, "1".into(), "backoff".into(), 2), (PARENT, "2".into(), "published".into(), 0)],
        "{spans:?}"
    );
    assert_eq!(spans[0].attribute("error.type"), "backoff");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collector_that_is_down_or_hangs_holds_up_neither_a_message_nor_the_end() {
    // accepted by the system, and answered by nobody
    let hangs = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let down = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    for endpoint in [hangs.local_addr().unwrap(), down] {
        let (database, queue) = (Database::new().await, Queue::fifo().await);
        let store = database.store().await;
        seed(&store, &[("order-1", "a"), ("order-1", "b"), ("order-2", "a")]).await;
        let start = Instant::now();
        drain(&database, queue.url(), &format!("http://{endpoint}"), &localstack()).await;
        assert!(start.elapsed() < Duration::from_secs(20), "{:?}", start.elapsed());
        assert!(rows(&store).await.iter().all(|row| row.1 == "done"));
        assert_eq!(queue.receive_all().await.len(), 3);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disabled_or_unusable_export_still_delivers() {
    let (database, queue, collector) = (Database::new().await, Queue::fifo().await, Collector::start().await);
    let store = database.store().await;
    for (variable, warns) in [
        (("OTEL_SDK_DISABLED", "TRUE"), false),
        (("OTEL_TRACES_EXPORTER", "none"), false),
        (("OTEL_EXPORTER_OTLP_ENDPOINT", "no address"), true),
    ] {
        write(&store, "order-1", &[]).await;
        let log = drain_with(&database, queue.url(), &collector.endpoint, &localstack(), &[variable]).await;
        assert_eq!(log.contains("spans cannot be exported"), warns, "{log}");
    }
    assert_eq!((queue.receive_all().await.len(), collector.spans().len()), (3, 0));
}
