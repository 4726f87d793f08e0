//! Who may restore the order or end a wait. Their behaviour is tested in `tests/inbox`.

use ordered_outbox::internals::gate_kinds;
use test_support::Postgres;
use test_support::program::Outbox;

use crate::logins::Logins;

const RETRY: [&str; 4] = ["retry", "shop/1", "--schema=ledger", "--yes"];
const STOP_WAITING: [&str; 5] = ["stop-waiting", "a", "--schema=ledger", "--reason=gone", "--yes"];

/// Stores a message of the aggregate `a` in the inbox `ledger`.
async fn store(logins: &Logins, id: i64) {
    let store = format!(
        "SELECT ledger.outbox_store('{{shop}}', '{{{id}}}', '{{{id}}}', '{{order}}', '{{a}}', '{{Paid}}', '{{{id}}}',
                                    ARRAY['{{}}']::jsonb[])"
    );
    logins.execute(&store).await;
}

async fn with_an_inbox() -> Logins {
    let logins = Logins::on(Postgres::Latest).await;
    let migrate = ["migrate", "--inbox", "--schema=ledger", "--require-apply", "--roles", logins.prefix()];
    let migrated = Outbox::on(logins.database()).run(&migrate);
    assert_eq!(migrated.code, 0, "{migrated}");
    logins
}

/// Message 1 has arrived after 2 was tried.
async fn with_a_late_message() -> Logins {
    let logins = with_an_inbox().await;
    store(&logins, 2).await;
    logins.execute("UPDATE ledger.outbox SET first_tried_at = now()").await;
    store(&logins, 1).await;
    logins
}

/// Message 2 waits for 1.
async fn with_a_wait() -> Logins {
    let logins = with_an_inbox().await;
    store(&logins, 2).await;
    let wait = "SET search_path = ledger;
                INSERT INTO outbox_absent (aggregate_id, source, outbox_id, state) VALUES ('a', 'shop', 1, 'awaited');
                SELECT outbox_begin_wait('a', 'shop', 1)";
    logins.execute(wait).await;
    logins
}

#[tokio::test]
async fn an_operator_can_restore_the_order() {
    let ran = with_a_late_message().await.run("operator", &RETRY);

    assert!(ran.code == 0 && ran.stdout.contains("\nreordered: 1 aggregate\n"), "{ran}");
}

#[tokio::test]
async fn a_responder_admits_no_late_message() {
    let logins = with_a_late_message().await;
    let bulk = ["retry", "--aggregate=a", "--include-blocked", "--schema=ledger", "--yes"];

    for command in [&RETRY[..], &[&RETRY[..], &["--out-of-order"]].concat(), &bulk] {
        let ran = logins.run("responder", command);

        assert!(ran.code == 1 && ran.to_string().contains("that needs the operator role"), "{ran}");
    }
}

#[tokio::test]
async fn an_operator_can_end_a_wait() {
    let ran = with_a_wait().await.run("operator", &STOP_WAITING);

    assert_eq!(
        (ran.code, ran.stdout.as_str()),
        (
            0,
            "stopped waiting: 1 aggregate\n  a lacks shop/1\nEarlier messages of the same aggregate may be missing too.\n"
        ),
        "{ran}"
    );
}

#[tokio::test]
async fn a_responder_cannot_end_a_wait() {
    let ran = with_a_wait().await.run("responder", &STOP_WAITING);

    assert!(ran.code != 0 && ran.stderr.contains("needs the operator role"), "{ran}");
}

/// An inbox whose only message is a gate of this kind.
async fn with_a_gate(kind: &str) -> Logins {
    if kind == "MissingPredecessor" {
        return with_a_wait().await;
    }

    let logins = with_an_inbox().await;
    store(&logins, 1).await;
    let failed = "lease_version = 1, last_error = 'HTTP 422; response: no'";
    let (columns, record) = match kind {
        "Failed" => (failed.to_owned(), ""),
        "KeyExpired" => (
            failed.to_owned(),
            "INSERT INTO outbox_call SELECT id, now(), now(), 1, 1, true FROM outbox",
        ),
        "RefusedButRecorded" => (
            failed.to_owned(),
            "INSERT INTO outbox_applied (message_id, revision, aggregate_id, lease_version) SELECT id, 0, 'a', 1 FROM outbox;
             INSERT INTO outbox_response SELECT id, 'refusal', 1 FROM outbox",
        ),
        "NotApplied" => (failed.to_owned(), "INSERT INTO outbox_response SELECT id, 'success' FROM outbox"),
        "TransactionEnded" => (format!("lease_version = 1, error_code = '{kind}', last_error = 'any text'"), ""),
        _ => (format!("error_code = '{kind}', last_error = 'any text'"), ""),
    };
    let gate = format!("UPDATE outbox SET status = 'dead', died_at = now(), {columns}");
    logins.execute(&format!("SET search_path = ledger; {gate}; {record}")).await;
    logins
}

async fn reopen(logins: &Logins, role: &str) -> Result<(), String> {
    let store = logins.store(role).await;
    let reopening = sqlx::query("UPDATE ledger.outbox SET status = 'pending', died_at = NULL");
    reopening.execute(store.pool()).await.map(drop).map_err(|error| error.to_string())
}

// P10, P11, P14
#[tokio::test]
async fn the_database_denies_a_responder_every_gate_that_keeps_a_promise() {
    for entry in gate_kinds().into_iter().filter(|entry| entry["guards_promise"] == true) {
        let kind = entry["kind"].as_str().unwrap();

        let error = reopen(&with_a_gate(kind).await, "responder").await.expect_err(kind);

        assert!(error.contains(&format!("is a {kind} gate, which only the operator role can resolve")), "{error}");
    }
}

#[tokio::test]
async fn the_database_lets_a_responder_retry_any_other_gate() {
    for kind in ["Failed", "EscapedContent"] {
        assert_eq!(reopen(&with_a_gate(kind).await, "responder").await, Ok(()), "{kind}");
    }
}

#[tokio::test]
async fn only_an_operator_can_override_a_gate() {
    let logins = with_a_gate("ChangedReplay").await;
    let retry = ["retry", "shop/1", "--override=ChangedReplay", "--reason=x", "--schema=ledger"];

    let denied = logins.run("responder", &retry);
    assert!(denied.code == 1 && denied.stderr.contains("only the operator role"), "{denied}");
    assert_eq!(logins.run("operator", &retry).code, 0);
}
