//! `outbox retry`, `replace` and `skip` on many gates at once.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use ordered_outbox::internals;
use test_support::program::{Outbox, TempFile, filtered};
use test_support::{Database, eventually, execute, ids, kill, request, rows, seed};

/// Gates 1, 2, 3 and 4 with a row behind each; two causes, two event types.
async fn four_gates() -> Database {
    let database = Database::new().await;
    let store = database.store().await;
    let heads = [("order-1", "placed"), ("order-2", "placed"), ("order-3", "paid"), ("order-4", "paid")];
    seed(&store, &heads).await;
    kill(&store, |message| match message.id {
        1 | 3 => format!("customer {} is unknown", message.id),
        _ => "the tax service said no".to_owned(),
    })
    .await;
    seed(&store, &heads).await;
    database
}

fn run(database: &Database, args: &[&str]) -> String {
    Outbox::on(database).run(args).to_string()
}

async fn statuses(database: &Database) -> Vec<String> {
    rows(&database.store().await).await.into_iter().map(|(id, status, _)| format!("{id} {status}")).collect()
}

const NONE_ANSWERED: [&str; 8] =
    ["1 dead", "2 dead", "3 dead", "4 dead", "5 pending", "6 pending", "7 pending", "8 pending"];

#[tokio::test]
async fn gates_of_one_cause_are_retried_and_only_their_heads_are_released() {
    let database = four_gates().await;
    let args = [
        "retry",
        "--dead",
        "--cause",
        "customer * is unknown",
        "--yes",
        "--by",
        "ann",
        "--reason",
        "customers are back",
    ];
    insta::assert_snapshot!(run(&database, &args), @r"
    retried: 2 messages (1, 3)
    exit 0
    ");
    let store = database.store().await;
    assert_eq!(
        ids(&internals::claim(&store, &request("w", 100)).await.unwrap().messages),
        [1, 3],
        "what is behind them waits on"
    );
    filtered(|| {
        insta::assert_snapshot!(run(&database, &["audit"]), @"
        id  at                    by   action  kind     name  aggregate  reason
        2   TIME  ann  retry   message  3     order-3    customers are back
        1   TIME  ann  retry   message  1     order-1    customers are back
        exit 0
        ");
    });
}

#[tokio::test]
async fn dead_messages_behind_a_gate_are_selected_only_on_request() {
    let database = four_gates().await;
    let die = "UPDATE outbox SET status = 'dead', last_error = 'customer 9 is unknown' WHERE id IN (5, 6)";
    execute(&database.store().await, die).await;
    let retry = ["retry", "--dead", "--cause", "customer * is unknown", "--yes"];
    assert!(run(&database, &[&retry[..], &["--dry-run"]].concat()).contains("2 messages (1, 3)"));
    run(&database, &[&retry[..], &["--include-blocked"]].concat());
    assert_eq!(
        statuses(&database).await[..6],
        ["1 pending", "2 dead", "3 pending", "4 dead", "5 pending", "6 pending"]
    );
}

#[tokio::test]
async fn an_interrupted_answer_says_how_many_were_answered() {
    let database = four_gates().await;
    let retry = test_support::program::command()
        .args(["retry", "--aggregate-type", "order", "--yes", "--rate", "1/s"])
        .env("DATABASE_URL", database.url())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    eventually("the first is retried", || async { statuses(&database).await != NONE_ANSWERED }).await;
    assert!(Command::new("kill").args(["-INT", &retry.id().to_string()]).status().unwrap().success());
    let output = retry.wait_with_output().unwrap();
    let answered = statuses(&database).await.iter().zip(NONE_ANSWERED).filter(|(now, before)| now != before).count();
    let told = String::from_utf8(output.stderr).unwrap();
    // a second lies between two of them
    let so_far = if answered == 1 { "1 message".to_owned() } else { format!("{answered} messages") };
    assert_eq!(told, format!("outbox: {so_far} retried before it was interrupted, run it again for the rest\n"));
    assert_eq!(output.status.code(), Some(1));
}

#[tokio::test]
async fn gates_are_skipped_by_type_and_the_next_of_each_continues() {
    let database = four_gates().await;
    let args =
        ["skip", "--event-type", "paid", "--aggregate-type", "order", "--yes", "--reason", "were paid twice", "--json"];
    insta::assert_snapshot!(run(&database, &args), @r#"
    {"matched":2,"answered":[3,4],"changed":[],"refused":[],"dry_run":false}
    exit 0
    "#);
    let store = database.store().await;
    assert_eq!(ids(&internals::claim(&store, &request("w", 100)).await.unwrap().messages), [7, 8]);
    assert_eq!(store.show(3).await.unwrap().unwrap().skip_reason.as_deref(), Some("were paid twice"));
}

#[tokio::test]
async fn gates_are_replaced_by_aggregate() {
    let database = four_gates().await;
    let file = TempFile::new(r#"{"customer": 12}"#);
    let args =
        ["replace", "--aggregate", "order-3", "--payload-file", file.path(), "--reason", "customer merged", "--yes"];
    insta::assert_snapshot!(run(&database, &args), @r"
    replaced: 1 message (3)
    exit 0
    ");
    let claimed = internals::claim(&database.store().await, &request("w", 100)).await.unwrap().messages;
    assert_eq!((ids(&claimed), claimed[0].payload.as_str()), (vec![3], r#"{"customer": 12}"#));
}

#[tokio::test]
async fn a_dry_run_says_what_would_be_answered_and_changes_nothing() {
    let database = four_gates().await;
    let file = TempFile::new("{}");
    let payload = ["--payload-file", file.path()];
    let told = [
        run(&database, &["retry", "--event-type", "placed", "--dry-run"]),
        run(&database, &["retry", "--event-type", "placed", "--dry-run", "--json"]),
        run(&database, &["skip", "--older-than", "0s", "--reason", "x", "--dry-run"]),
        run(&database, &[&["replace", "--event-type", "placed", "--reason", "x", "--dry-run"], &payload[..]].concat()),
        run(&database, &["retry", "2", "--dry-run"]),
        run(&database, &["skip", "2", "--dry-run", "--reason", "x", "--json"]),
        run(&database, &["retry", "5", "--dry-run"]),
    ];
    insta::assert_snapshot!(told.join("\n"), @r#"
    would be retried: 2 messages (1, 2)
    exit 0
    {"matched":2,"answered":[1,2],"changed":[],"refused":[],"dry_run":true}
    exit 0
    would be skipped: 4 messages (1, 2, 3, 4)
    exit 0
    would be replaced, each by the same new payload: 2 messages (1, 2)
    exit 0
    message 2 would be retried
    exit 0
    {"dry_run":true,"id":2}
    exit 0
    stderr: outbox: message 5 is pending, and not a dead, failing or deferred head, or a scheduled one that blocks due messages; `replace` and `skip` also accept a head that is held (`outbox hold`) or has no route; see `outbox show 5`
    exit 1
    "#);
    assert_eq!(statuses(&database).await, NONE_ANSWERED);
}

#[tokio::test]
async fn many_are_not_answered_without_a_person_who_has_seen_their_number() {
    let database = four_gates().await;
    let told = [
        run(&database, &["retry", "--aggregate-type", "order"]),
        run(&database, &["skip", "--aggregate", "order-2", "--reason", "x"]),
        run(&database, &["skip", "--aggregate", "order-2", "--reason", "x", "--json"]),
    ];
    insta::assert_snapshot!(told.join("\n"), @r#"
    stderr: outbox: this sends 4 dead messages, the heads of 4 aggregates, again: confirm with --yes, or preview with --dry-run
    exit 2
    stderr: outbox: this skips 1 dead message, the head of 1 aggregate, without ever sending it: confirm with --yes, or preview with --dry-run
    exit 2
    stderr: {"error":"this skips 1 dead message, the head of 1 aggregate, without ever sending it: confirm with --yes, or preview with --dry-run"}
    exit 2
    "#);
    assert_eq!(statuses(&database).await, NONE_ANSWERED);
}

#[tokio::test]
async fn filters_that_match_no_gate_are_an_error() {
    let database = four_gates().await;
    let told = [
        run(&database, &["retry", "--aggregate", "order-9", "--yes"]),
        run(&database, &["skip", "--dead", "--cause", "no such", "--yes", "--reason", "x", "--json"]),
        run(&database, &["retry", "--aggregate", "order-9", "--dry-run"]),
    ];
    insta::assert_snapshot!(told.join("\n"), @r#"
    stderr: outbox: no gate matches, nothing was retried: see `outbox blocked`
    exit 1
    stderr: {"error":"nothing was skipped, because no such cause exists: `outbox blocked --by-cause` lists all"}
    exit 1
    stderr: outbox: no gate matches, nothing was retried: see `outbox blocked`
    exit 1
    "#);
}

#[tokio::test]
async fn a_bulk_retry_names_and_leaves_overtaken_messages() {
    let database = four_gates().await;
    let store = database.store().await;
    // sent past their gates, as in an order gap: they were there when those died
    execute(&store, "UPDATE outbox SET newest_at_death = 8 WHERE status = 'dead'").await;
    execute(&store, "UPDATE outbox SET status = 'done', done_at = now() WHERE id = 6").await;
    execute(
        &store,
        "UPDATE outbox SET status = 'processing', lease_owner = 'w', lease_until = now() + interval '1 hour' WHERE id = 7",
    )
    .await;
    let told = [
        run(&database, &["retry", "--aggregate-type", "order", "--dry-run"]),
        run(&database, &["retry", "--aggregate-type", "order", "--yes"]),
        run(&database, &["retry", "--aggregate-type", "order", "--yes", "--json"]),
        run(&database, &["retry", "2"]),
        run(&database, &["skip", "--aggregate-type", "order", "--reason", "too late", "--yes"]),
    ];
    insta::assert_snapshot!(told.join("\n"), @r#"
    would be retried: 2 messages (1, 4)
    rejected: message 6, which comes after message 2 in its aggregate, was sent already: to send 2 now would break the order; skip it, and enqueue a new message if its contents are still needed
    rejected: message 7, which comes after message 3 in its aggregate, is leased and may be in flight: retry once the lease has ended; see `outbox show 7`
    stderr: outbox: 2 of 4 messages would not be retried: see above
    exit 1
    retried: 2 messages (1, 4)
    rejected: message 6, which comes after message 2 in its aggregate, was sent already: to send 2 now would break the order; skip it, and enqueue a new message if its contents are still needed
    rejected: message 7, which comes after message 3 in its aggregate, is leased and may be in flight: retry once the lease has ended; see `outbox show 7`
    stderr: outbox: 2 of 4 messages were not retried: see above
    exit 1
    {"matched":2,"answered":[],"changed":[],"refused":[{"id":2,"reason":"message 6, which comes after message 2 in its aggregate, was sent already: to send 2 now would break the order; skip it, and enqueue a new message if its contents are still needed"},{"id":3,"reason":"message 7, which comes after message 3 in its aggregate, is leased and may be in flight: retry once the lease has ended; see `outbox show 7`"}],"dry_run":false}
    stderr: {"error":"2 of 2 messages were not retried: see above"}
    exit 1
    stderr: outbox: message 6, which comes after message 2 in its aggregate, was sent already: to send 2 now would break the order; skip it, and enqueue a new message if its contents are still needed
    exit 1
    skipped: 2 messages (2, 3)
    exit 0
    "#);
    let expected = ["1 pending", "2 done", "3 done", "4 pending", "5 pending", "6 done", "7 processing", "8 pending"];
    assert_eq!(statuses(&database).await, expected);
}

#[tokio::test]
async fn many_are_answered_no_faster_than_the_rate() {
    let database = Database::new().await;
    let store = database.store().await;
    let names: Vec<_> = (0..60).map(|n| format!("order-{n}")).collect();
    seed(&store, &names.iter().map(|name| (name.as_str(), "e")).collect::<Vec<_>>()).await;
    kill(&store, |_| "boom".into()).await;
    let begin = Instant::now();
    insta::assert_snapshot!(run(&database, &["retry", "--aggregate-type", "order", "--yes", "--rate", "20/s"]), @r"
    retried: 60 messages (1, 2, 3, 4, 5, 6, 7, 8, 9, 10, ...)
    exit 0
    ");
    // 30 turns of 2, the first at once
    assert!(begin.elapsed() >= Duration::from_millis(2_900), "{:?}", begin.elapsed());
}

#[test]
fn an_ambiguous_target_or_zero_rate_is_bad_usage() {
    let refused = |args: &[&str]| Outbox::new().run(args).to_string();
    insta::assert_snapshot!(
        [
            refused(&["retry"]),
            refused(&["retry", "7", "--aggregate", "order-1"]),
            refused(&["skip", "--event-type", "paid"]),
            refused(&["replace", "7", "--reason", "x"]),
            refused(&["replace", "7", "--reason", "x", "--payload-file", "/no/such/file"]),
            refused(&["retry", "--aggregate", "order-1", "--rate", "0/s"]),
            refused(&["retry", "--aggregate", "order-1", "--rate", "10/min"]),
        ]
        .join("\n"),
        @r"
    stderr: outbox: no messages selected: pass a message id or a --cause, or select gates with --aggregate, --aggregate-type, --event-type or --older-than
    exit 2
    stderr: outbox: the argument '[ID]' cannot be used with '--aggregate <ID>'; see `outbox retry --help`
    exit 2
    stderr: outbox: the following required arguments were not provided: --reason <TEXT>; see `outbox skip --help`
    exit 2
    stderr: outbox: the following required arguments were not provided: <--payload-file <PATH>|--headers-file <PATH>|--remove-header <NAME>|--text|--set-aggregate-id <ID>|--set-aggregate-type <NAME>|--set-event-type <NAME>>; see `outbox replace --help`
    exit 2
    stderr: outbox: cannot read the payload from /no/such/file: No such file or directory (os error 2)
    exit 1
    stderr: outbox: invalid value '0/s' for '--rate <MESSAGES/s>': expected a rate from 1/s to 1000000/s, for example 100/s
    exit 2
    stderr: outbox: invalid value '10/min' for '--rate <MESSAGES/s>': expected a rate from 1/s to 1000000/s, for example 100/s
    exit 2
    "
    );
}
