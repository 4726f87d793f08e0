//! `outbox blocked`, and resolutions of heads that are not dead.

use std::time::Duration;

use ordered_outbox::internals::{self, Settlement, Verdict};
use ordered_outbox::operator::{Action, Plan};
use ordered_outbox::store::GateFilter;
use ordered_outbox::{Message, Store};
use serde_json::{Value, json};
use test_support::program::{Outbox, Ran, publish_heads};
use test_support::{Database, Postgres, execute, fail, kill, make_due, request, rows, seed};

struct Shop {
    store: Store,
    database: Database,
}

impl Shop {
    /// Messages 1, 2 and 3 head the aggregates `a`, `b` and `c`. Message 4 waits behind 1.
    async fn on(postgres: Postgres) -> Self {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("a", "Paid"), ("b", "Paid"), ("c", "Paid"), ("a", "Shipped")]).await;
        Self { store, database }
    }

    async fn new() -> Self {
        Self::on(Postgres::Latest).await
    }

    /// `a` and `b` keep failing for one cause, and `c` for another.
    async fn failing() -> Self {
        let shop = Self::new().await;
        fail(&shop.store, 2, error).await;
        shop
    }

    fn run(&self, command: &str, input: &str) -> Ran {
        Outbox::on(&self.database).stdin(input).run(&command.split(' ').collect::<Vec<_>>())
    }

    #[track_caller]
    fn ok(&self, command: &str) -> Value {
        let ran = self.run(&format!("{command} --json"), r#"{"total": 1}"#);
        assert_eq!(ran.code, 0, "{ran}");
        ran.json()
    }

    /// `ID STATE WAITING` of each blocked head.
    fn blocked(&self) -> Vec<String> {
        let line = |it: &Value| format!("{} {} {}", it["id"], it["state"].as_str().unwrap(), it["waiting"]);
        self.ok("blocked")["blocked"].as_array().unwrap().iter().map(line).collect()
    }

    fn largest_cause(&self) -> String {
        self.ok("blocked --by-cause")["causes"][0]["cause"].as_str().unwrap().to_owned()
    }

    async fn claim(&self) -> Vec<Message> {
        internals::claim(&self.store, &request("w2", 100)).await.unwrap().messages
    }

    async fn due(&self) -> Vec<i64> {
        let mut ids = test_support::ids(&self.claim().await);
        ids.sort_unstable();
        ids
    }

    /// Only its route lease, which sends `order` to `orders.fifo`.
    async fn run_dispatcher(&self) {
        let lease = r#"INSERT INTO outbox_destination (kind, name, reported_by, routes, labels, routes_until)
                       VALUES ('dispatcher', 'd', 'd', '{}', '{"order": "orders.fifo"}', now() + interval '1 h')"#;
        execute(&self.store, lease).await;
    }

    async fn report_trouble(&self, kind: &str, name: &str) {
        let report = "INSERT INTO outbox_destination (kind, name, reported_by, trouble, since, ends_at)
                      VALUES ($1, $2, 'd', 'network', now(), now() + interval '1 h')";
        sqlx::query(report).bind(kind).bind(name).execute(self.store.pool()).await.unwrap();
    }

    async fn history(&self) -> i64 {
        sqlx::query_scalar("SELECT count(*) FROM outbox_failure").fetch_one(self.store.pool()).await.unwrap()
    }
}

fn error(message: &Message) -> String {
    if message.id == 3 { "no tax rate".to_owned() } else { format!("ledger {} is closed", message.id) }
}

#[tokio::test]
async fn a_head_is_blocked_from_its_second_failure() {
    for (postgres, _) in Postgres::all() {
        let shop = Shop::on(postgres).await;
        fail(&shop.store, 1, error).await;
        assert_eq!(shop.blocked(), [""; 0]);
        make_due(&shop.store).await;
        fail(&shop.store, 1, error).await;
        assert_eq!(shop.blocked(), ["1 failing 1", "2 failing 0", "3 failing 0"]);
    }
}

#[tokio::test]
async fn one_failure_counts_after_ten_seconds() {
    let shop = Shop::new().await;
    fail(&shop.store, 1, error).await;
    execute(&shop.store, "UPDATE outbox_failure SET failed_at = now() - interval '11 s' WHERE message_id = 2").await;
    assert_eq!(shop.blocked(), ["2 failing 0"]);
}

#[tokio::test]
async fn a_delivered_head_is_no_longer_blocked() {
    let shop = Shop::failing().await;
    make_due(&shop.store).await;
    publish_heads(&shop.store).await;
    assert_eq!(shop.blocked(), [""; 0]);
}

#[tokio::test]
async fn holds_of_each_kind_block_their_heads() {
    let shop = Shop::new().await;
    shop.run_dispatcher().await;
    let all = ["1 held 1", "2 held 0", "3 held 0"];
    for (target, held) in [
        ("a", &all[..1]),
        ("--aggregate-type order", &all),
        ("--destination orders.fifo", &all),
        ("--destination orders.fifo", &all),
    ] {
        shop.ok(&format!("hold {target} --in-advance --reason=audit"));
        assert_eq!(shop.blocked(), held, "{target}");
        shop.ok(&format!("unhold {target}"));
    }
}

#[tokio::test]
async fn a_missing_route_or_an_outage_blocks_untried_heads() {
    for (kind, name, state) in [("aggregate_type", "order", "no_route"), ("queue", "orders.fifo", "outage")] {
        let shop = Shop::new().await;
        shop.run_dispatcher().await;
        shop.report_trouble(kind, name).await;
        assert_eq!(shop.blocked(), [format!("1 {state} 1"), format!("2 {state} 0"), format!("3 {state} 0")]);
    }
}

#[tokio::test]
async fn dead_and_failing_heads_share_their_cause() {
    let shop = Shop::failing().await;
    execute(&shop.store, "UPDATE outbox SET available_at = now() WHERE id = 2").await;
    kill(&shop.store, |message| format!("retries exhausted after 12 attempts: {}", error(message))).await;
    let causes = shop.ok("status")["blocked_causes"].take();
    let summary = |it: &Value| json!([it["text"], it["states"], it["waiting"]]);
    assert_eq!(
        causes.as_array().unwrap().iter().map(summary).collect::<Vec<_>>(),
        [json!(["ledger * is closed", {"dead": 1, "failing": 1}, 1]), json!(["no tax rate", {"failing": 1}, 0])]
    );
}

#[tokio::test]
async fn a_cause_names_its_event_types() {
    let database = Database::new().await;
    let shop = Shop { store: database.store().await, database };
    seed(&shop.store, &[("a", "Paid"), ("b", "Paid"), ("c", "A"), ("d", "B"), ("e", "C"), ("f", "D"), ("g", "E")])
        .await;
    fail(&shop.store, 2, |message| if message.event_type == "Paid" { "no rate" } else { "closed" }.to_owned()).await;

    for command in ["blocked --by-cause", "status"] {
        let text = shop.run(command, "").stdout;
        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.contains(" Paid no rate ") && words.contains(" A, B, C and 2 more closed "), "{text}");
    }
}

#[tokio::test]
async fn retry_ends_a_backoff() {
    let shop = Shop::failing().await;
    shop.ok("retry 2");
    assert_eq!(shop.due().await, [2]);
}

#[tokio::test]
async fn retry_by_cause_ends_only_its_backoffs() {
    let shop = Shop::failing().await;
    assert_eq!(shop.ok(&format!("retry --cause {} --yes", shop.largest_cause()))["answered"], json!([1, 2]));
    assert_eq!(shop.due().await, [1, 2]);
}

#[tokio::test]
async fn a_retry_does_not_pretend_to_help_without_a_route() {
    let shop = Shop::failing().await;
    shop.report_trouble("aggregate_type", "order").await;
    let ran = shop.run(&format!("retry --cause {} --yes", shop.largest_cause()), "");
    assert!(ran.code == 1 && ran.stdout.contains("a retry would change nothing"), "{ran}");
}

#[tokio::test]
async fn a_new_type_without_a_route_gets_a_warning() {
    let shop = Shop::failing().await;
    shop.run_dispatcher().await;
    for (name, warns) in [("order", false), ("oder", true)] {
        let options = format!("--cause {} --set-aggregate-type {name} --not-delivered", shop.largest_cause());
        let ran = shop.run(&format!("replace {options} --reason=x --yes"), "");
        assert_eq!((ran.code, ran.stderr.contains("has a route")), (0, warns), "{ran}");
    }
}

#[tokio::test]
async fn a_bulk_skip_during_an_outage_gets_a_warning() {
    let shop = Shop::failing().await;
    shop.report_trouble("queue", "orders.fifo").await;
    let ran = shop.run(&format!("skip --cause {} --reason=x --dry-run", shop.largest_cause().to_uppercase()), "");
    assert!(ran.code == 0 && ran.stderr.contains("may be healthy messages"), "{ran}");
}

#[tokio::test]
async fn filters_without_a_cause_select_only_gates() {
    let shop = Shop::failing().await;
    let ran = shop.run("skip --aggregate-type order --reason=x --yes", "");
    assert!(ran.code == 1 && ran.stderr.contains(&format!("--cause {}", shop.largest_cause())), "{ran}");
    assert_eq!(shop.blocked().len(), 3);
}

#[tokio::test]
async fn a_message_that_is_only_scheduled_or_waiting_is_not_resolved() {
    let shop = Shop::new().await;
    execute(&shop.store, "UPDATE outbox SET available_at = now() + interval '1 day' WHERE id = 2").await;
    fail(&shop.store, 2, error).await;
    for action in ["retry", "skip", "replace --payload-file -"] {
        for id in [2, 4] {
            let ran = shop.run(&format!("{action} {id} --reason=x"), "{}");
            assert!(
                ran.code == 1 && ran.stderr.contains("not a dead, failing or deferred head"),
                "{action} {id}: {ran}"
            );
        }
    }
}

#[tokio::test]
async fn replace_corrects_a_failing_head() {
    for options in ["--payload-file -", "--payload-file - --set-event-type Settled"] {
        let shop = Shop::failing().await;
        shop.ok(&format!("replace 3 {options} --not-delivered --reason=x"));
        let claimed = shop.claim().await;
        assert_eq!(claimed.iter().map(|it| (it.id, it.payload.as_str())).collect::<Vec<_>>(), [(3, r#"{"total": 1}"#)]);
        assert_eq!(shop.ok("show 3")["history"][0]["before"]["status"], "pending");
    }
}

#[tokio::test]
async fn replacing_a_held_head_keeps_its_schedule() {
    for options in ["--payload-file -", "--set-event-type Settled"] {
        let shop = Shop::new().await;
        execute(&shop.store, "UPDATE outbox SET available_at = now() + interval '1 day' WHERE id = 2").await;
        for command in ["hold b", &format!("replace 2 {options}"), "unhold b"] {
            shop.ok(&format!("{command} --reason=x"));
        }
        assert_eq!(shop.due().await, [1, 3]);
    }
}

#[tokio::test]
async fn skipping_a_failing_head_lets_its_aggregate_continue() {
    let shop = Shop::failing().await;
    shop.ok("skip 1 --reason=x");
    assert_eq!(shop.due().await, [4]);
}

/// P4
#[tokio::test]
async fn a_skip_waits_for_a_head_in_flight() {
    let shop = Shop::failing().await;
    make_due(&shop.store).await;
    let claimed = shop.claim().await;
    let action = Action::skip("ann", "x");
    let mut skip = std::pin::pin!(action.apply(&shop.store, 1));
    assert!(tokio::time::timeout(Duration::from_millis(300), &mut skip).await.is_err());
    let again = |message| {
        Settlement::tried(message, Verdict::Backoff { delay: Duration::from_hours(1), error: error(message) })
    };
    internals::finalize(&shop.store, &claimed.iter().map(again).collect::<Vec<_>>()).await.unwrap();
    skip.await.unwrap();
    assert_eq!(rows(&shop.store).await[0].1, "done");
}

#[tokio::test]
async fn a_plan_follows_its_heads_as_long_as_they_keep_their_cause() {
    let shop = Shop::new().await;
    fail(&shop.store, 2, |_| "closed".to_owned()).await;
    let filter = GateFilter { fingerprint: Some("closed".to_owned()), ..GateFilter::default() };
    let plan = Plan::by_cause(&shop.store, Action::skip("ann", "x"), &filter, false).await.unwrap();
    make_due(&shop.store).await;
    let verdict = |message: &Message| match message.id {
        1 => Verdict::Backoff { delay: Duration::from_hours(1), error: "closed".to_owned() },
        2 => Verdict::Backoff { delay: Duration::from_hours(1), error: "another cause".to_owned() },
        _ => Verdict::Done { broker_message_id: None, broker_sequence: None },
    };
    let results: Vec<_> =
        shop.claim().await.iter().map(|message| Settlement::tried(message, verdict(message))).collect();
    internals::finalize(&shop.store, &results).await.unwrap();
    let progress = plan.execute(&shop.store, 100.try_into().unwrap(), std::future::pending(), |_| {}).await.unwrap();
    assert_eq!([progress.resolved, progress.changed, progress.delivered], [[1], [2], [3]]);
}

#[tokio::test]
async fn the_first_and_the_latest_failures_survive_a_success() {
    let shop = Shop::new().await;
    fail(&shop.store, 25, |message| format!("try {}", message.attempts)).await;
    make_due(&shop.store).await;
    publish_heads(&shop.store).await;
    let failures = shop.ok("show 2")["failures"].take();
    let errors: Vec<_> = failures.as_array().unwrap().iter().map(|it| it["error"].as_str().unwrap()).collect();
    assert_eq!(errors, [1].into_iter().chain(7..=25).map(|n| format!("try {n}")).collect::<Vec<_>>());
}

#[tokio::test]
async fn an_immediate_success_writes_no_history() {
    let shop = Shop::new().await;
    publish_heads(&shop.store).await;
    assert_eq!(shop.history().await, 0);
}

#[tokio::test]
async fn erasure_and_purges_delete_the_history() {
    let shop = Shop::failing().await;
    make_due(&shop.store).await;
    publish_heads(&shop.store).await;
    shop.ok("erase 2 --reason=x --yes");
    assert_eq!(shop.history().await, 4);
    execute(&shop.store, "UPDATE outbox SET done_at = done_at - interval '9 days' WHERE id = 3").await;
    shop.ok("purge --older-than 8d");
    assert_eq!(shop.history().await, 2);
}

#[tokio::test]
async fn a_held_head_gets_no_advice_to_retry() {
    let shop = Shop::new().await;
    shop.ok("hold a --reason audit");
    for command in ["blocked", "blocked --by-cause"] {
        let ran = shop.run(command, "");
        assert!(ran.stdout.contains("`outbox holds`") && !ran.stdout.contains("outbox retry"), "{ran}");
    }
}

async fn gated_by(error: &str) -> Shop {
    let shop = Shop::new().await;
    kill(&shop.store, |_| error.to_owned()).await;
    shop
}

#[tokio::test]
async fn an_error_in_place_of_its_cause_names_the_key() {
    let error = "retries exhausted after 3 attempts: customer 'ann' of shop 17 is unknown";
    let shop = gated_by(error).await;
    let key = shop.largest_cause();
    for typed in [error, "customer 'bob' of shop 18 is unknown", "Shop 17 is unkn…", "unknown"] {
        for (command, code) in
            [(&["blocked"][..], 0), (&["blocked", "--json"], 0), (&["skip", "--reason=x", "--yes"], 1)]
        {
            let ran = Outbox::on(&shop.database).run(&[command, &["--cause", typed]].concat());
            assert!(ran.code == code && ran.to_string().contains(&format!("--cause {key}")), "{typed}: {ran}");
        }
    }
    assert_eq!(shop.blocked().len(), 3);
}

#[tokio::test]
async fn an_unknown_cause_is_named() {
    let shop = gated_by("customer 17 is unknown").await;
    for typed in ["timeout", "17", "0123abcd"] {
        let ran = shop.run(&format!("blocked --cause {typed}"), "");
        assert!(ran.code == 0 && ran.stdout.starts_with("no such cause exists"), "{ran}");
    }
}

/// Heads 1 and 2 have one cause, but only 1 is dead.
async fn partly_dead() -> Shop {
    let shop = Shop::failing().await;
    make_due(&shop.store).await;
    shop.ok("hold b --reason x");
    shop.ok("hold c --reason x");
    kill(&shop.store, |message| format!("retries exhausted after 3 attempts: {}", error(message))).await;
    shop.ok("unhold b");
    shop.ok("unhold c");
    shop
}

#[tokio::test]
async fn dead_lists_only_gates_with_all_that_waits_behind_them() {
    let shop = partly_dead().await;
    execute(&shop.store, "SELECT outbox_enqueue('order', 'a', 'Noted', '{}') FROM generate_series(1, 1000)").await;
    let heads = shop.ok("blocked --dead")["blocked"].take();
    assert_eq!(heads.as_array().unwrap().len(), 1);
    assert!(heads[0]["id"] == 1 && heads[0]["waiting"].as_i64().unwrap() > 1000, "{heads}");
    assert!(heads[0]["oldest_waiting_seconds"].is_number());

    let cause = shop.ok("blocked --dead --by-cause")["causes"][0].take();
    assert_eq!(cause["aggregates_by_event_type"], json!({ "Paid": 1 }));
    assert_eq!(cause["sample_error"], heads[0]["last_error"]);
    assert!(shop.ok("status")["blocked_causes"][0].get("sample_error").is_none());
}

#[tokio::test]
async fn dead_spares_the_failing_heads_of_a_cause() {
    let shop = partly_dead().await;
    let skip = format!("skip --cause {} --reason x --yes", shop.largest_cause());
    assert_eq!(shop.ok(&format!("{skip} --dry-run"))["answered"], json!([1, 2]));
    assert_eq!(shop.ok(&format!("{skip} --dead"))["answered"], json!([1]));
    assert!(shop.run(&format!("{skip} --dead"), "").stderr.contains("no gate matches"));
    assert!(shop.run("blocked --dead", "").stdout.contains("`outbox blocked` lists all"));
}

#[test]
fn dead_alone_is_no_selection() {
    let ran = Outbox::new().run(&["skip", "--dead", "--reason=x", "--yes"]);
    assert!(ran.code == 2 && ran.stderr.contains("no messages selected"), "{ran}");
}

#[tokio::test]
async fn every_sort_order_has_pages() {
    let shop = Shop::failing().await;
    seed(&shop.store, &[("c", "Packed"), ("c", "Shipped")]).await;
    for (sort, ids, cursor) in
        [("oldest", [1, 2, 3], json!(2)), ("newest", [3, 2, 1], json!(2)), ("widest", [3, 1, 2], json!("1:1"))]
    {
        let first = shop.ok(&format!("blocked --sort {sort} --limit 2"));
        assert_eq!(first["next_after"], cursor);
        let last = shop.ok(&format!("blocked --sort {sort} --after {}", cursor.to_string().trim_matches('"')));
        assert!(last["next_after"].is_null());
        let heads = [&first, &last].into_iter().flat_map(|page| page["blocked"].as_array().unwrap());
        assert_eq!(heads.map(|head| head["id"].as_i64().unwrap()).collect::<Vec<_>>(), ids, "{sort}");
    }
    assert_eq!(shop.run("blocked --sort widest --after 2", "").code, 2);
}

#[tokio::test]
async fn a_page_is_filled_from_behind_thousands_of_gates_that_do_not_match() {
    let database = Database::on(Postgres::Latest).await;
    let shop = Shop { store: database.store().await, database };
    let gates = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status, died_at, newest_at_death, last_error)
                 SELECT 'order', 'order-' || n, CASE WHEN n % 1200 = 0 THEN 'Paid' ELSE 'Placed' END, '{}', 'dead', now(), 0, 'refused'
                 FROM generate_series(1, 3600) AS n";
    execute(&shop.store, gates).await;

    for (sort, expected) in [("oldest", ["order-1200", "order-2400"]), ("newest", ["order-3600", "order-2400"])] {
        let page = shop.ok(&format!("blocked --event-type Paid --sort {sort} --limit 2"));

        let heads = page["blocked"].as_array().unwrap();
        assert_eq!(heads.iter().map(|head| &head["aggregate_id"]).collect::<Vec<_>>(), expected);
        assert_eq!(page["next_after"], heads[1]["id"]);
    }
}

#[test]
fn a_page_that_cannot_exist_is_bad_usage() {
    for (options, problem) in [
        ("--limit=0", "0 is not in 1..=10000"),
        ("--limit=10001", "10001 is not in 1..=10000"),
        ("--after=3:x", "use the cursor from the previous page"),
        ("--after=3:4", "is a cursor for another sort order"),
        ("--after=3 --sort=widest", "is a cursor for another sort order"),
        ("--by-cause --after=3", "cannot be used with"),
        ("--older-than=yesterday", "expected a number and a unit"),
    ] {
        let ran = Outbox::new().run(&format!("blocked {options}").split(' ').collect::<Vec<_>>());
        assert!(ran.code == 2 && ran.stderr.contains(problem), "{options}: {ran}");
    }
}

#[tokio::test]
async fn an_error_cannot_control_the_terminal() {
    let shop = gated_by("is not \u{1b}[31mvalid\nat all").await;
    for command in ["blocked", "blocked --by-cause"] {
        let listed = shop.run(command, "").stdout;
        assert!(listed.contains("is not") && !listed.contains('\u{1b}') && !listed.contains("\nat all"), "{listed}");
    }
}
