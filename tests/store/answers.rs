//! Answers: what a person may do to a dead row, and what keeps them from breaking the order. P3

use std::time::Duration;

use ordered_outbox::internals::{self, AuditFilter, ClaimRequest, Finalized, Replaced, Settlement, Verdict};
use ordered_outbox::operator::{Action, OperatorError};
use ordered_outbox::store::{Answer, AnswerError, GateFilter, HoldKind, NewContents, Overtaken};
use ordered_outbox::{MessageId, Status, Store};
use serde_json::{Value, json};
use sqlx::PgConnection;
use test_support::{
    Database, Postgres, eventually, execute, expire_leases, ids, insert_unguarded, kill, replacement, request, rows,
    seed,
};

/// Of each `(aggregate, event)` the heads are dead.
async fn gated(postgres: Postgres, messages: &[(&str, &str)]) -> (Database, Store) {
    let database = Database::on(postgres).await;
    let store = database.store().await;
    seed(&store, messages).await;
    kill(&store, |_| "boom".into()).await;
    (database, store)
}

async fn payload(store: &Store, id: MessageId) -> Value {
    sqlx::query_scalar("SELECT payload FROM outbox WHERE id = $1").bind(id).fetch_one(store.pool()).await.unwrap()
}

async fn claimed(store: &Store) -> Vec<MessageId> {
    ids(&internals::claim(store, &request("w", 100)).await.unwrap().messages)
}

/// As text, everything of every row.
async fn everything(store: &Store) -> String {
    let all = "SELECT string_agg(o::text, ',' ORDER BY id) FROM outbox AS o";
    let audit = "SELECT count(*) FROM outbox_audit";
    let rows: String = sqlx::query_scalar(all).fetch_one(store.pool()).await.unwrap();
    let audited: i64 = sqlx::query_scalar(audit).fetch_one(store.pool()).await.unwrap();
    format!("{rows} {audited}")
}

#[tokio::test]
async fn a_replacement_is_sent_and_keeps_old_payloads() {
    for (postgres, _) in Postgres::all() {
        let (_database, store) = gated(postgres, &[("a", "first"), ("a", "second")]).await;
        replacement(r#"{"n": 9007199254740993}"#, "ann", "wrong currency").apply(&store, 1).await.unwrap();
        assert_eq!(rows(&store).await[0], (1, "pending".to_owned(), 0));
        let claim = internals::claim(&store, &request("w", 10)).await.unwrap().messages;
        assert_eq!((ids(&claim), claim[0].payload.as_str()), (vec![1], r#"{"n": 9007199254740993}"#));
        let dead = test_support::death(&claim[0], "still".into());
        assert_eq!(internals::finalize(&store, &[dead]).await.unwrap(), [Finalized::Finalized]);
        replacement("[]", "bob", "no lines").apply(&store, 1).await.unwrap();
        assert_eq!(payload(&store, 1).await, json!([]));

        let replaced = store.replaced_contents(1).await.unwrap();
        let replaced: Vec<_> = replaced.into_iter().map(|old| (old.audit_id, old.payload.unwrap())).collect();
        let audit = store.audit(AuditFilter::default(), 10).await.unwrap();
        let told: Vec<_> =
            audit.iter().map(|entry| (entry.id, entry.answered_by.as_str(), entry.action.as_str())).collect();
        assert_eq!(told, [(2, "bob", "replace"), (1, "ann", "replace")]);
        assert_eq!(replaced, [(1, r#"{"event": "first"}"#.to_owned()), (2, r#"{"n": 9007199254740993}"#.to_owned())]);
        // the record of a decision outlives a payload, so that it holds none
        let record = format!("{audit:?}");
        assert!(!record.contains(r#""event""#) && !record.contains("9007199254740993"), "{record}");
        assert_eq!(store.replaced_contents(2).await.unwrap(), []);
        assert_eq!(claimed(&store).await, [1], "the second waits still");
    }
}

#[tokio::test]
async fn headers_are_replaced_with_or_without_the_payload_and_the_old_contents_are_kept() {
    for (postgres, _) in Postgres::all() {
        let (_database, store) = gated(postgres, &[("a", "first"), ("b", "second")]).await;
        execute(&store, r#"UPDATE outbox SET headers = '{"a b": "c"}'"#).await;
        let headers = NewContents { headers: Some(r#"{"trace": "00-abc"}"#), ..NewContents::default() };
        Action::replace(headers, "ann", "no name of a header").unwrap().apply(&store, 1).await.unwrap();
        let both = NewContents { headers: Some("{}"), payload: Some("[]"), ..NewContents::default() };
        Action::replace(both, "ann", "why").unwrap().apply(&store, 2).await.unwrap();
        let claim = internals::claim(&store, &request("w", 10)).await.unwrap().messages;
        let said: Vec<_> = claim.iter().map(|message| [&*message.payload, &*message.headers_json]).collect();
        assert_eq!(said, [[r#"{"event": "first"}"#, r#"{"trace": "00-abc"}"#], ["[]", "{}"]]);
        let old = |audit_id, payload: &str| Replaced {
            audit_id,
            payload: Some(payload.to_owned()),
            headers: Some(r#"{"a b": "c"}"#.to_owned()),
        };
        assert_eq!(store.replaced_contents(1).await.unwrap(), [old(1, r#"{"event": "first"}"#)]);
        assert_eq!(store.replaced_contents(2).await.unwrap(), [old(2, r#"{"event": "second"}"#)]);
    }
}

#[tokio::test]
async fn a_header_is_taken_out_and_the_others_stay() {
    for (postgres, _) in Postgres::all() {
        let (_database, store) = gated(postgres, &[("a", "first")]).await;
        execute(&store, r#"UPDATE outbox SET headers = '{"a b": "c", "trace": "00-abc"}'"#).await;
        let names = ["a b".to_owned(), "never there".to_owned()];
        let without = NewContents { without_headers: &names, ..NewContents::default() };
        Action::replace(without, "ann", "no name of a header").unwrap().apply(&store, 1).await.unwrap();
        assert_eq!(
            internals::claim(&store, &request("w", 1)).await.unwrap().messages[0].headers_json,
            r#"{"trace": "00-abc"}"#
        );
        let old = store.replaced_contents(1).await.unwrap().remove(0);
        assert_eq!(old.headers.as_deref(), Some(r#"{"a b": "c", "trace": "00-abc"}"#));
    }
}

#[test]
fn an_invalid_replacement_is_rejected() {
    let large = format!(r#""{}""#, "x".repeat(2 << 20));
    for (unfit, says) in [
        ("{", "the new payload is invalid: payload is not JSON (EOF while parsing an object"),
        ("", "the new payload is invalid: payload is not JSON (EOF while parsing a value"),
        (
            r#""\u0000""#,
            "the new payload is invalid: payload contains \\u0000, which PostgreSQL cannot store: remove it",
        ),
        (&large, "the new payload is invalid: at least 2097154 bytes with attributes: the SQS maximum is 1048576"),
    ] {
        let contents = NewContents { payload: Some(unfit), ..NewContents::default() };
        let error = Action::replace(contents, "ann", "why").unwrap_err();
        assert!(matches!(error, OperatorError::Resolve(AnswerError::Payload(_))), "{error:?}");
        assert!(error.to_string().starts_with(says), "{error}");
    }
    for (unfit, says) in [
        ("[]", r#"the new headers are invalid: headers must be a JSON object of strings: write {"name": "value"}"#),
        (r#"{"secret": ""}"#, "the new headers are invalid: attribute \"secret\" is empty"),
    ] {
        let contents = NewContents { headers: Some(unfit), ..NewContents::default() };
        let error = Action::replace(contents, "ann", "why").unwrap_err();
        assert!(error.to_string().starts_with(says), "{error}");
    }
}

#[tokio::test]
async fn a_held_pending_message_can_be_skipped() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("a", "1"), ("a", "2"), ("a", "3")]).await;
        let refused = Action::skip("ann", "why").apply(&store, 1).await;
        assert!(
            matches!(refused, Err(OperatorError::Resolve(AnswerError::NotDead { id: 1, status: Status::Pending }))),
            "{refused:?}"
        );
        store.hold(HoldKind::Aggregate, "a", "ann", "wrong totals").await.unwrap();
        // the two behind the head, and the head of a held aggregate
        assert_eq!(store.park(None, 10, Duration::ZERO).await.unwrap().rows, 3);
        Action::skip("ann", "wrong total").apply(&store, 2).await.unwrap();
        Action::skip("ann", "wrong total").apply(&store, 1).await.unwrap();
        assert!(matches!(
            Action::retry("ann", None).dry_run(&store, 3).await,
            Err(OperatorError::Resolve(AnswerError::NotDead { .. }))
        ));
        assert_eq!(claimed(&store).await, [0; 0]);
        store.unhold(HoldKind::Aggregate, "a", "ann", None).await.unwrap();
        assert_eq!(claimed(&store).await, [3]);
        let record = store.audit(AuditFilter { message: Some(1), ..AuditFilter::default() }, 10).await.unwrap();
        assert_eq!(record[0].before["status"], json!("pending"));
    }
}

/// As a change by hand leaves it, or an order gap.
#[tokio::test]
async fn an_overtaken_message_can_only_be_skipped() {
    for (postgres, _) in Postgres::all() {
        let (_database, store) = gated(postgres, &[("a", "1"), ("a", "2"), ("a", "3"), ("b", "1"), ("b", "2")]).await;
        execute(&store, "UPDATE outbox SET status = 'done', done_at = now() WHERE id = 2").await;
        execute(
            &store,
            "UPDATE outbox SET status = 'processing', lease_owner = 'w', lease_until = now() + interval '1 hour' \
             WHERE id = 5",
        )
        .await;
        let before = everything(&store).await;
        for (id, by) in [(1, Overtaken::Sent { id: 1, by: 2 }), (4, Overtaken::OnItsWay { id: 4, by: 5 })] {
            let retry = Action::retry("ann", None).apply(&store, id).await.unwrap_err();
            assert!(
                matches!(retry, OperatorError::Resolve(AnswerError::Overtaken(overtaken)) if overtaken == by),
                "{retry:?}"
            );
            let replace = replacement("{}", "ann", "why").apply(&store, id).await.unwrap_err();
            assert!(
                matches!(replace, OperatorError::Resolve(AnswerError::Overtaken(overtaken)) if overtaken == by),
                "{replace:?}"
            );
        }
        let deaths = store.deaths(&GateFilter::default()).await.unwrap();
        let overtaken = store.overtaken(&deaths).await.unwrap();
        assert_eq!(overtaken, [Overtaken::Sent { id: 1, by: 2 }, Overtaken::OnItsWay { id: 4, by: 5 }]);
        assert_eq!(everything(&store).await, before);
        Action::skip("ann", "too late").apply(&store, 1).await.unwrap();
        Action::skip("ann", "too late").apply(&store, 4).await.unwrap();
        assert_eq!(claimed(&store).await, [3]);
    }
}

/// Else it would wait for a sweep, or for the next look from the front.
#[tokio::test]
async fn a_retried_message_is_due_at_once() {
    let (_database, store) = gated(Postgres::Latest, &[("a", "1"), ("b", "1")]).await;
    execute(&store, "UPDATE outbox SET parked = true, available_at = now() - interval '1 hour'").await;
    Action::retry("ann", None).apply(&store, 1).await.unwrap();
    replacement("{}", "ann", "why").apply(&store, 2).await.unwrap();
    let ready = "SELECT count(*) FROM outbox WHERE NOT parked AND available_at > now() - interval '30 minutes'";
    assert_eq!(sqlx::query_scalar::<_, i64>(ready).fetch_one(store.pool()).await.unwrap(), 2);
}

/// Its dispatcher had sent the one behind it as well, and died before it said so of both.
#[tokio::test]
async fn a_row_that_was_reaped_is_known_to_be_overtaken_as_well() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "1"), ("a", "2")]).await;
    let run = ClaimRequest { run_length: 2, ..request("killed", 10) };
    let messages = internals::claim(&store, &run).await.unwrap().messages;
    let done = Settlement::tried(&messages[1], Verdict::Done { broker_message_id: None, broker_sequence: None });
    assert_eq!(internals::finalize(&store, &[done]).await.unwrap(), [Finalized::Finalized]);
    expire_leases(&store).await;
    assert_eq!(internals::reap(&store, 1, 10).await.unwrap(), [1]);
    let refused = Action::retry("ann", None).apply(&store, 1).await.unwrap_err();
    assert!(
        matches!(refused, OperatorError::Resolve(AnswerError::Overtaken(Overtaken::Sent { id: 1, by: 2 }))),
        "{refused:?}"
    );
}

/// The first one was committed late. The clock of the database was set back since, by a failover say, or the time is a
/// producer's.
#[tokio::test]
async fn overtaking_is_detected_whatever_the_clock_said() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        let mut late = store.pool().begin().await.unwrap();
        insert_unguarded(&mut late, "a").await;
        seed(&store, &[("a", "2")]).await;
        execute(&store, "UPDATE outbox SET created_at = now() + interval '1 hour'").await;
        let sent = internals::claim(&store, &request("w", 10)).await.unwrap().messages;
        let done = Verdict::Done { broker_message_id: None, broker_sequence: None };
        assert_eq!(
            internals::finalize(&store, &[Settlement::tried(&sent[0], done)]).await.unwrap(),
            [Finalized::Finalized]
        );
        late.commit().await.unwrap();
        assert_eq!(kill(&store, |_| "broken".into()).await, [1]);
        let retry = Action::retry("ann", None).apply(&store, 1).await.unwrap_err();
        assert!(
            matches!(retry, OperatorError::Resolve(AnswerError::Overtaken(Overtaken::Sent { id: 1, by: 2 }))),
            "{retry:?}"
        );
    }
}

#[tokio::test]
async fn each_dead_row_is_checked_for_overtaking() {
    let (_database, store) = gated(Postgres::Latest, &[("a", "1")]).await;
    seed(&store, &[("b", "1"), ("b", "2")]).await;
    kill(&store, |_| "boom".into()).await;
    execute(&store, "UPDATE outbox SET status = 'done', done_at = now() WHERE id = 3").await;
    let deaths = store.deaths(&GateFilter::default()).await.unwrap();
    assert_eq!(deaths.len(), 2);
    assert_eq!(store.overtaken(&deaths).await.unwrap(), [Overtaken::Sent { id: 2, by: 3 }]);
}

/// Its dispatcher was killed after it had declared the first of a lane dead and before it handed back the others. Nobody takes
/// those over before the gate is answered.
#[tokio::test]
async fn expired_leases_behind_a_gate_allow_its_retry() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("a", "1"), ("a", "2"), ("a", "3")]).await;
        let run = ClaimRequest { run_length: 10, ..request("killed", 10) };
        let lane = internals::claim(&store, &run).await.unwrap().messages;
        assert_eq!(ids(&lane), [1, 2, 3]);
        internals::finalize(&store, &[Settlement::tried(&lane[0], Verdict::Dead { error: "broken".into() })])
            .await
            .unwrap();
        let early = Action::retry("ann", None).apply(&store, 1).await.unwrap_err();
        assert!(
            matches!(early, OperatorError::Resolve(AnswerError::Overtaken(Overtaken::OnItsWay { id: 1, by: 3 }))),
            "{early:?}"
        );
        expire_leases(&store).await;
        assert_eq!(claimed(&store).await, [0; 0]);
        Action::retry("ann", None).apply(&store, 1).await.unwrap();
        for id in [1, 2, 3] {
            let head = internals::claim(&store, &request("w", 10)).await.unwrap().messages;
            assert_eq!(ids(&head), [id]);
            let done = Verdict::Done { broker_message_id: None, broker_sequence: None };
            assert_eq!(
                internals::finalize(&store, &[Settlement::tried(&head[0], done)]).await.unwrap(),
                [Finalized::Finalized]
            );
        }
    }
}

/// What was sent after a death that a person undid by hand was written later than that death.
#[tokio::test]
async fn a_manually_reopened_row_stays_overtaken() {
    let (_database, store) = gated(Postgres::Latest, &[("a", "1")]).await;
    seed(&store, &[("a", "2")]).await;
    let open = "UPDATE outbox SET status = 'done', done_at = now() WHERE id = 1";
    let refused = sqlx::query(open).execute(store.pool()).await.unwrap_err().to_string();
    assert!(refused.contains("outbox_died_at_null_unless_dead"), "{refused}");
    execute(&store, "UPDATE outbox SET status = 'done', done_at = now(), died_at = NULL WHERE id = 1").await;
    let sent = internals::claim(&store, &request("w", 10)).await.unwrap().messages;
    let done = Verdict::Done { broker_message_id: None, broker_sequence: None };
    assert_eq!(
        internals::finalize(&store, &[Settlement::tried(&sent[0], done)]).await.unwrap(),
        [Finalized::Finalized]
    );
    execute(&store, "UPDATE outbox SET status = 'dead', done_at = NULL WHERE id = 1").await;
    let retry = Action::retry("ann", None).apply(&store, 1).await.unwrap_err();
    assert!(
        matches!(retry, OperatorError::Resolve(AnswerError::Overtaken(Overtaken::Sent { id: 1, by: 2 }))),
        "{retry:?}"
    );
}

#[tokio::test]
async fn a_skipped_successor_does_not_prevent_a_retry() {
    let (_database, store) = gated(Postgres::Latest, &[("a", "1"), ("a", "2"), ("a", "3")]).await;
    execute(&store, "UPDATE outbox SET status = 'done', done_at = now(), skip_reason = 'by hand' WHERE id = 2").await;
    // and neither does what was sent before it, or of another aggregate
    seed(&store, &[("b", "1"), ("b", "2")]).await;
    execute(&store, "UPDATE outbox SET status = 'done', done_at = now() WHERE id = 4").await;
    kill(&store, |_| "boom".into()).await;
    for id in [1, 5] {
        Action::retry("ann", None).apply(&store, id).await.unwrap();
    }
    assert_eq!(claimed(&store).await, [1, 5]);
}

/// How many wait for a row that another one has locked.
async fn waiting(store: &Store) -> i64 {
    let waiting =
        "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    sqlx::query_scalar(waiting).fetch_one(store.pool()).await.unwrap()
}

async fn lock(store: &Store, id: MessageId) -> sqlx::Transaction<'static, sqlx::Postgres> {
    let mut tx = store.pool().begin().await.unwrap();
    let connection: &mut PgConnection = &mut tx;
    sqlx::query("SELECT FROM outbox WHERE id = $1 FOR UPDATE").bind(id).execute(connection).await.unwrap();
    tx
}

#[tokio::test]
async fn one_of_two_concurrent_resolutions_wins() {
    for (postgres, _) in Postgres::all() {
        for both in [["retry", "skip"], ["skip", "skip"], ["retry", "retry"], ["replace", "skip"]] {
            let (_database, store) = gated(postgres, &[("a", "1"), ("a", "2")]).await;
            let held = lock(&store, 1).await;
            let people: Vec<_> = both
                .into_iter()
                .zip(["ann", "bob"])
                .map(|(answer, by)| {
                    let store = store.clone();
                    tokio::spawn(async move {
                        match answer {
                            "retry" => Action::retry(by, None).apply(&store, 1).await,
                            "skip" => Action::skip(by, "why").apply(&store, 1).await,
                            _ => replacement("{}", by, "why").apply(&store, 1).await,
                        }
                    })
                })
                .collect();
            eventually("both wait", || async { waiting(&store).await == 2 }).await;
            held.commit().await.unwrap();
            let mut won = Vec::new();
            for (person, by) in people.into_iter().zip(["ann", "bob"]) {
                match person.await.unwrap() {
                    Ok(_) => won.push(by),
                    Err(error) => assert_eq!(
                        error.to_string(),
                        "message 1 changed while it was being resolved: check again with `outbox show 1`"
                    ),
                }
            }
            assert_eq!(won.len(), 1, "{both:?}: {won:?}");
            let audit = store.audit(AuditFilter::default(), 10).await.unwrap();
            assert_eq!(audit.iter().map(|entry| entry.answered_by.as_str()).collect::<Vec<_>>(), won);
        }
    }
}

/// So two people who are given the same rows in different orders wait for each other, and never deadlock.
#[tokio::test]
async fn rows_are_locked_in_id_order_whatever_order_they_are_answered_in() {
    for answer in [Answer::Retry, Answer::Skip] {
        let (_database, store) = gated(Postgres::Latest, &[("a", "1"), ("b", "1")]).await;
        let mut deaths = store.deaths(&GateFilter::default()).await.unwrap();
        deaths.sort_by_key(|death| -death.id);
        let held = lock(&store, 1).await;
        let person = store.clone();
        let answering =
            tokio::spawn(async move { internals::resolve(&person, &deaths, answer, "ann", Some("why")).await });
        eventually("it waits for the first", || async { waiting(&store).await == 1 }).await;
        assert_eq!(execute(&store, "SELECT FROM outbox WHERE id = 2 FOR UPDATE NOWAIT").await, 1, "{answer:?}");
        held.commit().await.unwrap();
        assert_eq!(answering.await.unwrap().unwrap(), [1, 2]);
    }
}

#[tokio::test]
async fn of_two_people_who_answer_the_same_thousand_each_row_has_one_answer() {
    let database = Database::new().await;
    let store = database.store().await;
    let names: Vec<_> = (0..1_000).map(|n| format!("order-{n}")).collect();
    seed(&store, &names.iter().map(|name| (name.as_str(), "e")).collect::<Vec<_>>()).await;
    kill(&store, |_| "boom".into()).await;
    let deaths = store.deaths(&GateFilter::default()).await.unwrap();
    let mut backwards = deaths.clone();
    backwards.reverse();
    // in opposite orders: locks taken as given would be a deadlock
    let answers = [(deaths, "ann"), (backwards, "bob")].map(|(deaths, by)| {
        let store = store.clone();
        tokio::spawn(async move {
            let mut answered = Vec::new();
            for deaths in deaths.chunks(100) {
                answered.extend(internals::resolve(&store, deaths, Answer::Retry, by, None).await.unwrap());
            }
            answered
        })
    });
    let mut answered = Vec::new();
    for answer in answers {
        answered.extend(answer.await.unwrap());
    }
    answered.sort_unstable();
    assert_eq!(answered, (1..=1_000).collect::<Vec<_>>());
    let audited: i64 = sqlx::query_scalar("SELECT count(*) FROM outbox_audit").fetch_one(store.pool()).await.unwrap();
    assert_eq!(audited, 1_000);
}

/// The row was claimed, and died, once more since a person looked.
#[tokio::test]
async fn a_resolution_is_fenced_by_its_lease_version() {
    for (postgres, _) in Postgres::all() {
        let (_database, store) = gated(postgres, &[("a", "1"), ("a", "2")]).await;
        let looked_at = store.deaths(&GateFilter::default()).await.unwrap();
        let answers = [Answer::Retry, test_support::EMPTY_REPLACEMENT, Answer::Skip];
        Action::retry("bob", None).apply(&store, 1).await.unwrap();
        let claim = internals::claim(&store, &request("w", 10)).await.unwrap().messages;
        for answer in answers {
            assert_eq!(
                internals::resolve(&store, &looked_at, answer, "ann", Some("why")).await.unwrap(),
                [0; 0],
                "{answer:?}"
            );
        }
        let dead = Settlement::tried(&claim[0], Verdict::Dead { error: "another reason".into() });
        assert_eq!(internals::finalize(&store, &[dead]).await.unwrap(), [Finalized::Finalized]);
        let before = everything(&store).await;
        for answer in answers {
            assert_eq!(
                internals::resolve(&store, &looked_at, answer, "ann", Some("why")).await.unwrap(),
                [0; 0],
                "{answer:?}"
            );
        }
        assert_eq!(everything(&store).await, before);
    }
}

/// A dispatcher that lost its lease finalizes a row that died by the reaper and was answered.
#[tokio::test]
async fn a_late_result_of_a_dispatcher_undoes_no_answer() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("a", "1"), ("b", "1")]).await;
        let late = internals::claim(&store, &request("slow", 10)).await.unwrap().messages;
        execute(&store, "UPDATE outbox SET attempts = 12").await;
        expire_leases(&store).await;
        assert_eq!(internals::reap(&store, 12, 10).await.unwrap(), [1, 2]);
        assert!(store.show(1).await.unwrap().unwrap().died_at.is_some());
        Action::skip("ann", "not needed").apply(&store, 1).await.unwrap();
        replacement("[]", "ann", "why").apply(&store, 2).await.unwrap();
        let before = everything(&store).await;
        let verdicts: Vec<_> =
            late.iter().map(|message| Settlement::tried(message, Verdict::Dead { error: "late".into() })).collect();
        assert_eq!(internals::finalize(&store, &verdicts).await.unwrap(), [Finalized::LeaseLost, Finalized::LeaseLost]);
        assert_eq!(everything(&store).await, before);
    }
}

/// Two people answer at once: one of them saw the gate before the other one opened it. What was sent since is in order.
#[tokio::test]
async fn a_row_that_was_answered_meanwhile_is_overtaken_by_nothing() {
    let (_database, store) = gated(Postgres::Latest, &[("a", "1"), ("a", "2")]).await;
    let deaths = store.deaths(&GateFilter::default()).await.unwrap();
    Action::skip("ann", "why").apply(&store, 1).await.unwrap();
    assert_eq!(claimed(&store).await, [2]);
    assert_eq!(store.overtaken(&deaths).await.unwrap(), []);
}
