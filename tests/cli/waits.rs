//! What the commands and the metrics say about an aggregate that waits for a predecessor.

use std::path::Path;

use ordered_outbox::Store;
use ordered_outbox::store::Login;
use serde_json::{Value, json};
use test_support::program::{Outbox, Ran, TempFile, die, filtered, publish_heads};
use test_support::running::Running;
use test_support::{Database, eventually, execute, seed};

/// No command here contacts this queue.
const FILE: &str = "
    [service.shop]
    database-url-env = 'DATABASE_URL'
    outbox.route.order = 'https://sqs.us-east-1.amazonaws.com/1/orders.fifo'
    inbox.billing.queue-url = 'https://sqs.us-east-1.amazonaws.com/1/orders.fifo'";

const EVENTS: [&str; 3] = ["Placed", "Paid", "Shipped"];

/// The outbox `shop`, which has sent the three events of `order-1`, and the inbox `billing` beside it.
struct Shop {
    database: Database,
    inbox: Store,
}

impl Shop {
    /// The inbox has received these of the messages 1 to 3.
    async fn received(ids: &[usize]) -> Self {
        let database = Database::new().await;
        let url = database.url().to_owned();
        let inbox = Store::log_in_by(Login::new(move || Ok(url.clone())).in_schema("billing"), 2).await.unwrap();
        inbox.migrate_inbox().await.unwrap();
        inbox.require_apply(false).await.unwrap();
        execute(&inbox, "SELECT setval('outbox_server', outbox_server_key()), setval('outbox_id_seq', 100)").await;
        execute(&inbox, "SELECT outbox_start_reading('orders.fifo')").await;

        let outbox = database.store().await;
        execute(&outbox, "UPDATE outbox_identity SET source = 'shop'").await;
        seed(&outbox, &EVENTS.map(|event| ("order-1", event))).await;
        let send = "UPDATE outbox SET status = 'done', first_tried_at = now(), done_at = now(), queue = 'orders.fifo'";
        execute(&outbox, send).await;

        let shop = Self { database, inbox };
        for id in ids {
            shop.receive(*id).await;
        }
        shop
    }

    async fn receive(&self, id: usize) {
        let micros = "SELECT (extract(epoch FROM min(first_tried_at)) * 1e6)::bigint FROM public.outbox";
        let sent_at: i64 = sqlx::query_scalar(micros).fetch_one(self.inbox.pool()).await.unwrap();
        let previous = if id > 1 { format!(" {} {sent_at} order {}", id - 1, EVENTS[id - 2]) } else { String::new() };
        let records = json!([{
            "messageId": format!("m-{id}"),
            "body": "{}",
            "eventSourceARN": "arn:aws:sqs:us-east-1:1:orders.fifo",
            "attributes": {"MessageGroupId": "order-1", "MessageDeduplicationId": format!("shop-{id}")},
            "messageAttributes": {
                "outbox-id": {"stringValue": id.to_string()},
                "event-type": {"stringValue": EVENTS[id - 1]},
                "aggregate-type": {"stringValue": "order"},
                "outbox-link": {"stringValue": format!("shop-{id} queue -{previous}")},
            },
        }]);
        sqlx::query("SELECT outbox_receive($1)").bind(records.to_string()).execute(self.inbox.pool()).await.unwrap();
    }

    /// Runs a command on the inbox, without a file.
    fn run(&self, args: &[&str]) -> Ran {
        Outbox::on(&self.database).run(&[&["--schema=billing"], args].concat())
    }

    /// Runs a suggested command in a shell.
    fn paste(&self, command: &Value, more: &str) {
        let programs = Path::new(test_support::program::path()).parent().unwrap();
        let mut shell = std::process::Command::new("/bin/bash");
        shell.env_clear().env("PATH", programs).args(["-c", &format!("{} {more}", command.as_str().unwrap())]);
        let url = self.database.url();
        let output = shell.env("DATABASE_URL", url).env("PRODUCER_DATABASE_URL", url).output().unwrap();
        assert!(output.status.success(), "{command}: {output:?}");
    }

    async fn pending(&self) -> Vec<String> {
        let query = sqlx::query_scalar("SELECT event_type FROM outbox WHERE status = 'pending' ORDER BY id");
        query.fetch_all(self.inbox.pool()).await.unwrap()
    }
}

#[tokio::test]
async fn blocked_names_the_missing_message_and_the_commands() {
    let shop = Shop::received(&[2, 3]).await;
    let file = TempFile::new(FILE);
    let ran = Outbox::on(&shop.database).env("OUTBOX_CONFIG", file.path()).run(&["--service=shop.billing", "blocked"]);
    filtered(|| {
        insta::assert_snapshot!(ran, @r"

        == shop.billing
        id, producer's id  aggregate  event  state    age  waiting  cause     why
        101  shop/2        order-1    Paid   waiting  AGE   1        83750cec  MissingPredecessor: explained below

        waiting aggregate  for  missing message
        order-1            AGE   shop/1 (Placed)
        To bring back what is missing, run `outbox --service=shop --schema=billing reconcile --repair --reason TEXT`. All are then applied in order.
        If it is gone for good, go on without it: `outbox --service=shop --schema=billing stop-waiting --reason TEXT order-1`.

        details: `outbox --service=shop --schema=billing history AGGREGATE`
        exit 0
        ");
    });
}

#[tokio::test]
async fn history_shows_where_the_aggregate_waits() {
    let shop = Shop::received(&[2, 3]).await;
    filtered(|| {
        insta::assert_snapshot!(shop.run(&["history", "order-1"]), @r#"
        id, producer's id  received              event    state
        101  shop/2        TIME  Paid     waits for shop/1 (Placed)
        103  shop/3        TIME  Shipped  waits behind message 101

        waiting aggregate  for  missing message
        order-1            AGE   shop/1 (Placed)
        To bring back what is missing, set PRODUCER_DATABASE_URL to the database of the outbox shop, and run `CONSUMER_DATABASE_URL="$DATABASE_URL" DATABASE_URL="$PRODUCER_DATABASE_URL" outbox reconcile --consumer-schema=billing --repair --reason TEXT`. All are then applied in order.
        If it is gone for good, go on without it: `outbox --schema=billing stop-waiting --reason TEXT order-1`.
        exit 0
        "#);
    });
}

#[tokio::test]
async fn every_view_names_the_missing_message_as_text_and_as_json() {
    let shop = Shop::received(&[2, 3]).await;
    let missing = json!([
        {"source": "shop", "producer_id": "1", "event_type": "Placed", "is_from_topic": false, "is_from_run": false}
    ]);

    for (command, pointer) in [
        (&["blocked"][..], "/waits/0"),
        (&["blocked", "--by-cause"], "/waits/0"),
        (&["status"], "/waits/0"),
        (&["history", "order-1"], "/wait"),
        (&["show", "shop/2"], "/wait"),
        (&["show", "shop/3"], "/wait"),
    ] {
        let text = shop.run(command).stdout;
        for part in ["shop/1 (Placed)", "--consumer-schema=billing --repair", "stop-waiting --reason TEXT order-1"] {
            assert!(text.contains(part), "{command:?}: {text}");
        }
        assert!(!text.contains("wait-for-predecessors = false`, and run"), "{command:?}: {text}");

        let document = shop.run(&[command, &["--json"]].concat()).json();
        assert_eq!(document.pointer(pointer).unwrap()["missing"], missing, "{command:?}");
    }
}

#[tokio::test]
async fn every_view_calls_a_wait_waiting_and_not_dead() {
    let shop = Shop::received(&[2, 3]).await;

    for (command, parts) in [
        (&["status"][..], &["dead 0 waiting 1", "waiting behind gates 0", "waiting behind missing messages 2"][..]),
        (&["blocked", "--by-cause"], &["83750cec 1 waiting"]),
        (&["verify"], &["not sent: 1 waiting for a predecessor"]),
        (&["show", "shop/2"], &["status waiting"]),
        (&["show", "shop/3"], &["message 101 (waiting"]),
    ] {
        let text = shop.run(command).stdout;
        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(parts.iter().all(|part| words.contains(part)) && !words.contains("1 dead"), "{command:?}: {text}");
    }
}

#[tokio::test]
async fn json_keeps_the_stored_status_of_a_wait_and_counts_no_gate() {
    let shop = Shop::received(&[2, 3]).await;

    let status = shop.run(&["status", "--json"]).json();
    let counts = ["gated_aggregates", "waiting_behind_gates", "waiting_for_predecessors", "waiting_behind_waits"];
    assert_eq!(counts.map(|key| status[key].clone()), [0, 0, 1, 1]);
    assert_eq!(status["depth"][3], json!({"status": "dead", "count": 1}));
    assert_eq!(shop.run(&["blocked", "--json"]).json()["blocked"][0]["state"], "dead");
}

#[tokio::test]
async fn a_gate_in_front_of_a_wait_is_still_dead() {
    let shop = Shop::received(&[1, 3]).await;
    die(&shop.inbox, "the ledger is closed").await;

    for (command, part) in [("status", "(1 dead, 1 waiting)"), ("verify", "1 dead, 1 waiting for a predecessor")] {
        let text = shop.run(&[command]).stdout;
        assert!(text.contains(part), "{text}");
    }
}

#[tokio::test]
async fn a_wait_behind_a_topic_names_the_setting() {
    let shop = Shop::received(&[2]).await;
    execute(&shop.inbox, "UPDATE outbox_absent SET is_from_topic = true").await;

    let text = shop.run(&["blocked"]).stdout;
    let (_, command) = text.split_once("`wait-for-predecessors = false`, and run `").unwrap();
    shop.paste(&command.split('`').next().into(), "");
    // A dispatcher does this within seconds.
    execute(&shop.inbox, "SELECT outbox_place_next()").await;
    assert_eq!(shop.pending().await, ["Paid"]);
}

#[tokio::test]
async fn a_wait_behind_a_failed_head_is_named_too() {
    let shop = Shop::received(&[1, 3]).await;
    die(&shop.inbox, "the ledger is closed").await;

    for command in ["blocked", "status"] {
        let text = shop.run(&[command]).stdout;
        assert!(text.contains("the ledger is closed") && text.contains("shop/2 (Paid)"), "{text}");
    }
}

#[tokio::test]
async fn a_wait_behind_a_message_that_is_due_is_named_although_nothing_is_blocked() {
    let shop = Shop::received(&[1, 3]).await;

    for command in [&["blocked"][..], &["blocked", "--by-cause"], &["blocked", "--aggregate=order-1"], &["status"]] {
        let text = shop.run(command).stdout;
        assert!(text.contains("shop/2 (Paid)"), "{command:?}: {text}");
    }
}

#[tokio::test]
async fn the_suggested_repair_works_without_the_file() {
    let shop = Shop::received(&[2, 3]).await;
    shop.paste(&shop.run(&["blocked", "--json"]).json()["waits"][0]["repair_command"], "--yes");
    assert_eq!(shop.pending().await, EVENTS);
}

#[tokio::test]
async fn the_suggested_repair_works_with_the_file() {
    let shop = Shop::received(&[2, 3]).await;
    let file = TempFile::new(FILE);
    let blocked =
        Outbox::on(&shop.database).run(&["--config", file.path(), "--service=shop.billing", "blocked", "--json"]);
    shop.paste(&blocked.json()["waits"][0]["repair_command"], "--yes");
    assert_eq!(shop.pending().await, EVENTS);
}

#[tokio::test]
async fn the_suggested_command_ends_the_wait() {
    let shop = Shop::received(&[2, 3]).await;
    shop.paste(&shop.run(&["blocked", "--json"]).json()["waits"][0]["stop_waiting_command"], "--yes");
    assert_eq!(shop.pending().await, ["Paid", "Shipped"]);
}

#[tokio::test]
async fn verify_objects_neither_to_a_wait_nor_to_placed_messages() {
    let shop = Shop::received(&[3, 2]).await;
    assert_eq!(shop.run(&["verify"]).code, 0);

    shop.receive(1).await;
    for _ in EVENTS {
        assert_eq!(shop.run(&["verify"]).code, 0);
        publish_heads(&shop.inbox).await;
    }
    assert_eq!((shop.run(&["verify"]).code, shop.pending().await.len()), (0, 0));
}

#[tokio::test]
async fn a_dispatcher_exports_a_wait_and_counts_no_gate() {
    let shop = Shop::received(&[3, 2]).await;
    execute(&shop.inbox, "UPDATE outbox_wait SET since = now() - interval '1 hour'").await;
    let handler = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let webhook = format!("--webhook=http://{}/", handler.local_addr().unwrap());
    let args = ["--schema=billing", &webhook, "--sample-interval=100ms"];
    let running = Running::begin(&shop.database, &args).await;
    let gauge = async |name: &str| -> Option<f64> {
        running.metrics().await.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    };

    eventually("the table is sampled", || async { gauge("outbox_sample_timestamp_seconds").await > Some(0.0) }).await;
    assert_eq!(gauge("outbox_waiting_aggregates").await, Some(1.0));
    assert_eq!(gauge("outbox_oldest_wait_age_seconds").await.map(|seconds| (seconds / 3_600.0).floor()), Some(1.0));
    assert_eq!(gauge("outbox_gated_aggregates").await, Some(0.0));

    shop.receive(1).await;
    eventually("the wait is over", || async { gauge("outbox_oldest_wait_age_seconds").await == Some(0.0) }).await;
}
