//! Signatures, verified by the Python library of Standard Webhooks.

use std::collections::BTreeMap;
use std::sync::Mutex;

use assert_cmd::Command;
use ordered_outbox::Message;
use ordered_outbox::publisher::webhook::Format;
use serde_json::json;
use test_support::eventually;
use test_support::handler::{Handler, Request};

use super::{SECRET, config, deliver, file, message, publisher};

const NEW_SECRET: &str = "whsec_bmV3IHNlY3JldCBvZiB0aGUgd2ViaG9vayB0ZXN0cyE=";

/// The script installs its library on first use.
static SCRIPT: Mutex<()> = Mutex::new(());

/// For each request, whether the library accepts it with the old and with the new secret.
fn verify(requests: &[Request]) -> Vec<[bool; 2]> {
    let requests = requests.iter().map(|request| {
        let headers: BTreeMap<_, _> =
            request.headers.iter().map(|(name, value)| (name.as_str(), value.to_str().unwrap())).collect();
        json!({ "headers": headers, "body": request.body })
    });
    let input = json!({ "secrets": [SECRET, NEW_SECRET], "requests": requests.collect::<Vec<_>>() });
    let _alone = SCRIPT.lock();
    let ran = Command::new("tests/publisher/webhook/verify").write_stdin(input.to_string()).assert().success();
    serde_json::from_slice(&ran.get_output().stdout).unwrap()
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs Python")]
async fn the_reference_library_verifies_a_rotation() {
    let (handler, secrets) = (Handler::start(), file(SECRET));
    let publisher = publisher(config(&handler).with_secret_file(&secrets).unwrap());
    let mut requests = Vec::new();
    for lines in [&[SECRET][..], &[SECRET, NEW_SECRET], &[NEW_SECRET]] {
        std::fs::write(&secrets, lines.join("\n")).unwrap();
        eventually("the file is reloaded", || async {
            let request = deliver(&publisher, &handler, message()).await;
            request.header("webhook-signature").unwrap().split(' ').count() == lines.len()
        })
        .await;
        requests.extend(handler.requests().pop());
    }
    requests.push(Request { body: requests[1].body.replace("order-1", "order-2"), ..requests[1].clone() });
    assert_eq!(verify(&requests), [[true, false], [true, true], [false, true], [false, false]]);
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs Python")]
async fn the_guides_snippet_verifies_a_text_body() {
    let handler = Handler::start();
    let publisher = publisher(config(&handler).with_secret_file(file(SECRET)).unwrap().with_format(Format::Payload));
    let request = deliver(&publisher, &handler, Message { payload: "<a/>".into(), ..message() }).await;
    assert_eq!(verify(&[request]), [[true, false]]);
}
