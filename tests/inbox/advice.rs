//! The advice on a gate depends on its kind, and is safe to follow. P10, P11

use ordered_outbox::internals::gate_kinds;
use serde_json::{Value, json};

use test_support::program::{Outbox, die};

use crate::fixture::service::Service;
use crate::fixture::{Inbox, assert_has, ours, with};
use crate::handler::{Act, Ledger};

const LISTS: [&str; 3] = ["blocked --by-cause", "blocked", "status"];
const BOOK: &str = "INSERT INTO public.booking VALUES ('BODY')";

/// One text of the table of kinds.
fn guidance(kind: &str, key: &str) -> String {
    let entry = gate_kinds().into_iter().find(|entry| entry["kind"] == kind).unwrap();
    entry[key].as_str().unwrap().to_owned()
}

/// The arguments of each command that a text suggests. A stored error only mentions `outbox show`.
fn suggested(text: &str) -> Vec<String> {
    text.split('`')
        .filter_map(|part| part.strip_prefix("outbox "))
        .filter(|it| *it != "show")
        .map(str::to_owned)
        .collect()
}

/// Pastes each command that the lists suggest, and each that those suggest in turn. Returns them all.
fn follow_all_advice(inbox: &Inbox) -> Vec<String> {
    let mut commands: Vec<_> = LISTS.iter().map(|list| format!("--schema=ledger {list}")).collect();
    let mut next = 0;
    while let Some(command) = commands.get(next).cloned() {
        let mut words: Vec<_> = command.split(' ').collect();
        if words.contains(&"retry") && words.contains(&"--cause") {
            words.push("--yes");
        }
        let ran = Outbox::on(&inbox.database).run(&words);
        // These late messages are behind one that was applied.
        let is_refused = words.contains(&"retry") && ran.stderr.contains("Add --out-of-order");
        assert_eq!(ran.code, i32::from(is_refused), "{command}: {ran}");
        for found in suggested(&ran.stdout) {
            if !commands.contains(&found) {
                commands.push(found);
            }
        }
        next += 1;
    }
    commands
}

/// The ledger has booked three charges. Billing is restored, and issues them again with other numbers.
async fn ledger_after_restore() -> Service {
    let charge = |number| format!("SELECT outbox_enqueue('charge', 'charge-BODY', 'Charged', '{number}BODY')");
    let (billing, restored) = Service::billing().await;
    let ledger = Service::new("ledger").await;
    ledger.sql("CREATE TABLE public.booking (number text)").await;
    billing.handle_orders(&[1, 2, 3], &charge(1)).await;
    billing.send_to(&ledger).await;
    ledger.handle(BOOK).await;
    restored.handle_orders(&[1, 2, 3], &charge(2)).await;
    assert_eq!(restored.send_to(&ledger).await, (0, 0, 3));
    ledger
}

/// An inbox whose only gate has this kind, and that gate's id.
async fn gated_as(kind: &str) -> (Inbox, String) {
    let inbox = match kind {
        "ChangedReplay" => {
            let inbox = ledger_after_restore().await.inbox;
            inbox.ok("skip --aggregate=charge-2 --reason=x --yes");
            inbox.ok("skip --aggregate=charge-3 --reason=x --yes");
            inbox
        }
        "ConflictingId" => after_another(ours("a", 1), with(ours("a", 1), "/body", "other")).await,
        "LateArrival" => after_another(ours("a", 2), ours("a", 1)).await,
        "PossibleDuplicate" => {
            let inbox = Inbox::new().await;
            inbox.sql("INSERT INTO outbox_received_expired VALUES ('a', 'shop', 5)").await;
            inbox.receive(&[ours("a", 1)]).await;
            inbox
        }
        "EscapedContent" => after_another(ours("a", 1), with(ours("a", 2), "/body", "a\0b")).await,
        "InvalidContent" => after_another(ours("a", 1), oversized(ours("a", 2))).await,
        _ => unreachable!("{kind}"),
    };
    let id = inbox.run("blocked --dead --json").json()["blocked"][0]["id"].to_string();
    (inbox, id)
}

/// The first message is applied before the second arrives.
async fn after_another(first: Value, second: Value) -> Inbox {
    let inbox = Inbox::new().await;
    inbox.receive(&[first]).await;
    inbox.dispatch();
    inbox.apply("in-101").await.unwrap();
    inbox.receive(&[second]).await;
    inbox
}

fn oversized(record: Value) -> Value {
    with(record, "/body", "\u{1}".repeat(1 << 20))
}

fn kind_of_first_gate(inbox: &Inbox) -> Value {
    inbox.run("blocked --dead --json").json()["blocked"][0]["kind"].clone()
}

/// Every list explains the kind in full, and suggests only commands that read.
fn assert_lists_explain(inbox: &Inbox, kind: &str) {
    for list in LISTS {
        let text = inbox.ok(list);
        for key in ["meaning", "retry", "check"] {
            assert_has(&text, &guidance(kind, key));
        }
        assert_has(&text, "`outbox --schema=ledger show row:");
    }
    for list in LISTS.iter().filter(|list| **list != "status") {
        let commands = suggested(&inbox.ok(list));
        assert!(commands.iter().all(|it| !it.contains("retry") && !it.contains("skip")), "{list}: {commands:?}");
    }
}

#[tokio::test]
async fn following_the_advice_after_a_restore_books_nothing_twice() {
    let ledger = ledger_after_restore().await;
    let commands = follow_all_advice(&ledger.inbox);
    assert!(commands.iter().any(|command| command.ends_with("--payload")), "{commands:?}");
    ledger.handle(BOOK).await;
    assert_eq!(ledger.column("SELECT number FROM public.booking ORDER BY 1").await, ["11", "12", "13"]);
    assert_eq!(ledger.inbox.each("status").await[3..], ["dead"; 3]);
}

#[tokio::test]
async fn each_gate_of_an_arrival_is_stored_with_its_code_and_explained() {
    for kind in
        ["ChangedReplay", "ConflictingId", "PossibleDuplicate", "LateArrival", "EscapedContent", "InvalidContent"]
    {
        let (inbox, id) = gated_as(kind).await;
        assert!(inbox.each("id, ' ', error_code").await.contains(&format!("{id} {kind}")), "{kind}");
        assert_lists_explain(&inbox, kind);
        follow_all_advice(&inbox);
        assert_eq!(kind_of_first_gate(&inbox), kind);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_with_a_record_is_explained() {
    let ledger = Ledger::start(Inbox::new().await, true, &[]).await;
    ledger.script(1, Act::BookAndFail(500));
    ledger.receive("a", &[1]).await;
    ledger.reaches(&["dead"]).await;
    assert_lists_explain(&ledger.inbox, "RefusedButRecorded");
    let retry = suggested(&ledger.inbox.ok("show row:101")).pop().unwrap();
    let ran = Outbox::on(&ledger.inbox.database).run(&retry.split(' ').collect::<Vec<_>>());
    assert_has(&ran.stdout, "would be retried");
    assert_has(&ran.stdout, &guidance("RefusedButRecorded", "retry"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gate_after_a_success_without_a_record_is_explained() {
    let ledger = Ledger::start(Inbox::new().await, true, &[]).await;
    ledger.script(1, Act::SignInPage);
    ledger.script(1, Act::Fail(422));
    ledger.receive("a", &[1]).await;
    ledger.reaches(&["dead"]).await;
    assert_lists_explain(&ledger.inbox, "NotApplied");
}

#[tokio::test(flavor = "multi_thread")]
async fn applying_again_also_names_a_gate_without_a_record() {
    let ledger = Ledger::start(Inbox::new().await, true, &[]).await;
    ledger.script(1, Act::SignInPage);
    ledger.script(1, Act::Fail(422));
    ledger.receive("a", &[1]).await;
    ledger.reaches(&["dead"]).await;

    assert_has(&ledger.inbox.run("retry shop/1").stderr, "needs `--override NotApplied`");
    ledger.inbox.ok("retry shop/1 --apply-again --reason=missing --wait");
}

#[tokio::test]
async fn a_retry_or_replacement_must_name_the_kind_that_it_overrides() {
    for kind in ["ChangedReplay", "ConflictingId", "PossibleDuplicate"] {
        let (inbox, id) = gated_as(kind).await;
        let before = inbox.each("status").await;

        for action in ["retry", "replace --set-event-type=Other"] {
            for options in ["", " --yes --apply-again --out-of-order", " --override=NotApplied", " --dry-run"] {
                let ran = inbox.run(&format!("{action} row:{id} --reason=x{options}"));
                assert_eq!(ran.code, 1, "{ran}");
                assert_has(&ran.stderr, &format!("needs `--override {kind}`"));
            }
        }
        assert_eq!(inbox.each("status").await, before);

        inbox.ok(&format!("retry row:{id} --override={kind} --reason=x"));
        assert!(!inbox.each("status").await.contains(&"dead".to_owned()));
    }
}

#[tokio::test]
async fn a_bulk_retry_leaves_out_the_kinds_that_it_does_not_name() {
    let (inbox, id) = gated_as("ConflictingId").await;
    inbox.receive(&[ours("b", 7)]).await;
    die(&inbox.store, "the account is closed").await;

    let ran = inbox.run("retry --aggregate-type=order --yes");

    assert_eq!(ran.code, 1);
    assert_has(&ran.stdout, &format!("rejected: message {id}: it is a ConflictingId gate"));
    assert_eq!(inbox.each("status").await, ["done", "dead", "pending"]);
}

#[tokio::test]
async fn a_skip_that_asks_nothing_warns_of_its_override() {
    let (inbox, id) = gated_as("ConflictingId").await;

    assert_has(&inbox.run(&format!("skip row:{id} --reason=x")).stderr, &guidance("ConflictingId", "skip"));
}

#[tokio::test]
async fn a_dry_run_names_what_each_action_overrides() {
    let inbox = ledger_after_restore().await.inbox;
    for (action, options) in [
        ("retry", " --override=ChangedReplay"),
        ("skip", ""),
        ("replace", " --override=ChangedReplay --remove-header=a"),
    ] {
        let command = format!("{action} --event-type=Charged --reason=x --dry-run{options}");
        let warning = format!("3 ChangedReplay gates. {}", guidance("ChangedReplay", action));
        assert_has(&inbox.ok(&command), &warning);
        let document = inbox.run(&format!("{command} --json")).json();
        assert_has(&document["warnings"][0], &warning);
        assert_eq!(
            document["overrides"],
            json!([{ "kind": "ChangedReplay", "count": 3, "ids": document["answered"] }])
        );
    }
}

#[tokio::test]
async fn a_dry_run_of_one_message_names_its_override() {
    let (inbox, id) = gated_as("LateArrival").await;
    let command = format!("retry row:{id} --out-of-order --dry-run");
    assert_has(&inbox.ok(&command), &format!("1 LateArrival gate. {}", guidance("LateArrival", "retry")));
    assert_eq!(inbox.run(&format!("{command} --json")).json()["overrides"][0]["kind"], "LateArrival");
}

#[tokio::test]
async fn the_confirmation_names_the_override() {
    let inbox = ledger_after_restore().await.inbox;
    let ran = inbox.run("retry --event-type=Charged --override=ChangedReplay --reason=x");
    assert_eq!(ran.code, 2);
    assert_has(&ran.stderr, &format!("3 ChangedReplay gates. {}", guidance("ChangedReplay", "retry")));
}

#[tokio::test]
async fn the_confirmation_counts_the_gates_behind_a_head() {
    let inbox = after_another(ours("a", 3), ours("a", 1)).await;
    inbox.receive(&[ours("a", 2)]).await;
    let ran = inbox.run("retry --aggregate=a --include-blocked --out-of-order");
    assert_has(&ran.stderr, "2 dead messages, including any behind a head");
    assert_has(&ran.stderr, "2 LateArrival gates");
}

#[tokio::test]
async fn the_result_names_what_was_overridden() {
    for command in ["retry --aggregate=a --out-of-order --yes", "retry shop/1 --out-of-order"] {
        let (inbox, _) = gated_as("LateArrival").await;
        let ran = inbox.run(command);
        assert_eq!(ran.code, 0, "{ran}");
        assert_has(&ran.stdout, &format!("1 LateArrival gate. {}", guidance("LateArrival", "retry")));
        assert_eq!(inbox.each("status").await, ["done", "pending"]);
    }
}

#[tokio::test]
async fn a_retry_is_suggested_only_for_the_cause_that_is_a_failure() {
    let ledger = ledger_after_restore().await;
    ledger.inbox.receive(&[ours("a", 1)]).await;
    die(&ledger.inbox.store, "the account is closed").await;
    let text = ledger.inbox.ok("blocked --by-cause");
    let retry = suggested(&text).into_iter().find(|command| command.contains("retry")).unwrap();
    let words: Vec<_> = retry.split(' ').chain(["--yes"]).collect();
    assert_has(&Outbox::on(&ledger.inbox.database).run(&words), "retried: 1 message");
    assert_eq!(ledger.inbox.each("status").await[3..], ["dead", "dead", "dead", "pending"]);
}

#[tokio::test]
async fn an_error_cannot_pass_for_a_kind() {
    for error in ["ChangedReplay: says the publisher", "InvalidContent: says the publisher", "NotApplied: likewise"] {
        let inbox = Inbox::new().await;
        inbox.receive(&[ours("a", 1)]).await;
        die(&inbox.store, error).await;
        assert_eq!(kind_of_first_gate(&inbox), "Failed");
        assert_eq!(inbox.run("retry row:101 --json").json().get("overrides"), None);
    }
}

#[tokio::test]
async fn an_admitted_message_that_fails_is_an_ordinary_gate() {
    let (inbox, id) = gated_as("LateArrival").await;
    inbox.ok(&format!("retry row:{id} --out-of-order"));
    die(&inbox.store, "the account is closed").await;
    assert_eq!(kind_of_first_gate(&inbox), "Failed");
}

#[tokio::test]
async fn a_reworded_error_keeps_its_kind() {
    let (inbox, _) = gated_as("LateArrival").await;
    inbox.sql("UPDATE outbox SET last_error = 'reworded' WHERE status = 'dead'").await;
    assert_eq!(kind_of_first_gate(&inbox), "LateArrival");
}

#[tokio::test]
async fn a_late_placeholder_has_both_kinds() {
    let inbox = after_another(ours("a", 2), oversized(ours("a", 1))).await;
    assert_has(&inbox.run("retry shop/1"), "it needs `outbox --schema=ledger replace`");
    let replaced = inbox.run_with("replace shop/1 --payload-file=- --reason=x --out-of-order --dry-run", "1");
    assert_has(&replaced, &guidance("LateArrival", "replace"));
}
