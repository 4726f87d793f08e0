//! A key that can have no effect where it stands is a warning, and never a refusal.

use test_support::program::{Outbox, TempFile};

use super::System;
use crate::fixture::assert_has;

/// The warnings about this file, each from its line number on. `migrate --print` needs no database.
fn warnings(text: &str, part: &str) -> Vec<String> {
    let file = TempFile::new(text);
    let ran = Outbox::new().run(&["migrate", "--print", "--config", file.path(), "--service", part]);
    assert_eq!(ran.code, 0, "{}", ran.stderr);
    let place = format!("{}:", file.path());
    ran.stderr.lines().filter_map(|line| Some(line.split_once(&place)?.1.to_owned())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_heal_limit_of_the_consumer_is_reported_by_every_command() {
    let file = TempFile::new(
        "listen = 'off'
         service.shop.outbox.route.order = 'bank'
         [service.bank]
         heal-limit = '0'
         inbox.ledger = { webhook = '${HANDLER}', require-apply = false }",
    );
    let system = System { file, ..System::new("").await };
    let expected = ":4: `heal-limit` has no effect here; it is only for the outbox that sends on a direct route: \
                    remove it, or move it to shop.public";
    for command in ["migrate", "check --json", "run --service=bank --drain", "run --service=shop --drain"] {
        assert_has(&system.ok(command), expected);
    }
}

#[test]
fn a_key_needs_a_part_that_has_what_it_is_about() {
    const QUEUE: &str = "outbox.destination = 'http://127.0.0.1:1/1/a.fifo'";
    const DIRECT: &str = "outbox.destination = 'b'";
    const WEBHOOK: &str = "inbox.webhook = 'http://127.0.0.1:1'";
    for (key, without_effect, with_effect) in [
        ("heal-limit = '0'", QUEUE, DIRECT),
        ("reconcile-every = '1h'", QUEUE, DIRECT),
        ("webhook-format = 'payload'", DIRECT, WEBHOOK),
        ("max-defer-age = '1h'", QUEUE, WEBHOOK),
        ("group-batching = 2", DIRECT, QUEUE),
        ("expected-rate = 100", WEBHOOK, QUEUE),
        ("sns-safe-attributes = true", QUEUE, "outbox.destination = 'arn:aws:sns:eu-west-1:1:a.fifo'"),
        ("kafka-brokers = 'localhost:1'", QUEUE, "outbox.destination = 'kafka:a'"),
        ("kafka-tls = true", WEBHOOK, "inbox.kafka-topic = 'a'"),
        ("inbox.kafka-group = 'a'", WEBHOOK, "inbox.kafka-topic = 'a'"),
        ("visibility-timeout = '1m'", QUEUE, "inbox.queue-url = 'http://127.0.0.1:1/1/a.fifo'"),
        ("max-defer-age = '1h'", DIRECT, "inbox.embedded-handler = true"),
    ] {
        let of = |part| warnings(&format!("[service.a]\n{key}\n{part}\n[service.b]\n{WEBHOOK}"), "a");
        let found = of(without_effect);
        assert!(matches!(&found[..], [only] if only.starts_with("2: ")), "{key}: {found:?}");
        assert_eq!(of(with_effect), [""; 0], "{key}");
    }
}

#[test]
fn a_key_at_the_top_needs_only_one_user_in_the_file() {
    let file = "heal-limit = '0'\nservice.a.outbox.destination = 'b'\nservice.b.inbox.embedded-handler = true";
    assert_eq!(warnings(file, "b"), [""; 0]);
}

#[test]
fn a_key_that_is_set_again_everywhere_has_no_effect() {
    let found = warnings("retention = '7d'\n[service.a.outbox]\nretention = '1d'", "a");
    assert!(matches!(&found[..], [only] if only.starts_with("1: `retention` has no effect here; every")), "{found:?}");
}

#[test]
fn an_unknown_destination_may_use_any_key() {
    for outbox in ["", "route.order = '${NO_SUCH_DESTINATION}'"] {
        let file = format!("heal-limit = '0'\nreconcile-every = '1h'\nkafka-tls = true\n[service.a.outbox]\n{outbox}");
        assert_eq!(warnings(&file, "a"), [""; 0]);
    }
}

const LINKED: &str = "service.a.outbox.destination = 'b'\nservice.b.inbox.embedded-handler = true";

#[test]
fn the_keys_of_a_schedule_need_reconcile_every() {
    for key in ["reconcile-short-every = '30s'", "reconcile-older-than = '10m'", "reconcile-since = '2d'"] {
        let found = warnings(&format!("{key}\n{LINKED}"), "a");
        assert!(matches!(&found[..], [only] if only.contains("set `reconcile-every` too")), "{key}: {found:?}");

        assert_eq!(warnings(&format!("{key}\nservice.a.reconcile-every = '1d'\n{LINKED}"), "a"), [""; 0], "{key}");
    }
}

#[test]
fn the_keys_of_a_schedule_apply_to_the_default_one() {
    const QUEUED: &str = "reconcile-short-every = '30s'
                          service.a.outbox.destination = 'http://127.0.0.1:1/1/a.fifo'
                          service.b.inbox = { queue-url = 'http://127.0.0.1:1/1/a.fifo', embedded-handler = true }";
    assert_eq!(warnings(QUEUED, "a"), [""; 0]);
    assert_eq!(warnings(&format!("ignore-warning = 'reconciliation'\n{QUEUED}"), "a").len(), 1);
}

#[test]
fn a_value_that_the_reconcile_command_reads_needs_no_schedule() {
    for key in ["reconcile-older-than = '1m'", "reconcile-since = '2026-01-31T08:00:00Z'"] {
        assert_eq!(warnings(&format!("{key}\n{LINKED}"), "a"), [""; 0], "{key}");
    }
}
