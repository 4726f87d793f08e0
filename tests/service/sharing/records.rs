//! `outbox_apply_group` beside `outbox_apply`: it writes the same, or leaves the aggregate alone (P10, P11).
//!
//! Each of its rules is also removed once from the installed function, and a case must notice that.

use serde_json::json;
use sqlx::{AssertSqlSafe, Executor as _, PgConnection};
use test_support::{Database, Postgres};

use crate::fixture::App;

/// What a transaction has written, apart from times.
const RECORDS: &str = "
    SELECT concat((SELECT string_agg((message_id, revision, aggregate_id, lease_version,
                                      transaction_id = pg_current_xact_id())::text, ' ' ORDER BY message_id)
                   FROM outbox_applied),
                  (SELECT string_agg(l::text, ' ' ORDER BY aggregate_id) FROM outbox_applied_last AS l),
                  current_setting('synchronous_commit'))";

const GROUP_CAUSES: &str = "
    SELECT (cause::jsonb - 'handling')::text
    FROM unnest((outbox_apply_group((SELECT source FROM outbox_identity), $1, $2)).causes) AS cause";

const CAUSE_ALONE: &str = "
    SELECT CASE WHEN outbox_apply(source || '-' || $1) THEN (current_setting('outbox.cause')::jsonb - 'handling')::text END
    FROM outbox_identity";

/// What makes the aggregate `a` unusual, with `{1}` for its first message, and the rule that notices it.
const UNUSUAL: [(&str, &str); 7] = [
    ("UPDATE outbox SET status = 'done', done_at = now(), skip_reason = 'no' WHERE id = {1}", "o.skip_reason IS NULL"),
    ("UPDATE outbox SET revision = 1 WHERE id = {1}", "o.revision = 0"),
    ("UPDATE outbox SET key_id = 999 WHERE id = {1}", "o.key_id IS NULL"),
    ("UPDATE outbox SET aggregate_id = 'c' WHERE id = {1}", "o.aggregate_id = m.aggregate_id COLLATE \"C\""),
    ("UPDATE outbox SET aggregate_type = 'invoice' WHERE id = {1}", "o.aggregate_type = ANY (required_types)"),
    (
        "INSERT INTO outbox_call (message_id, noted_at, noted_tries, lease_version) VALUES ({1}, now(), 1, 1)",
        "(SELECT true FROM outbox_call AS c WHERE c.message_id = o.id) IS NULL",
    ),
    ("INSERT INTO outbox_applied_last VALUES ('a', {1})", "coalesce(r.before, 0) < r.first_id"),
];

/// Two of `a` and one of `b`, both in the outbox and in the inbox. The second message has a cause, and the third is leased.
async fn with_three_messages(postgres: Postgres) -> App {
    let app = App::of(Database::with_inbox(postgres).await).await;
    let cause = |id| format!("far/7;{};1;123;{id}", "0".repeat(32));

    app.sql("SELECT outbox_require_apply_for('order')").await;
    for (id, aggregate) in [(1, "a"), (2, "a"), (3, "b")] {
        app.sql(&format!("SELECT outbox_enqueue('order', '{aggregate}', 'Step', '{{}}')")).await;

        let mut attributes = json!({
            "outbox-id": {"stringValue": id.to_string()},
            "aggregate-type": {"stringValue": "order"},
            "event-type": {"stringValue": "Step"},
        });
        if id == 2 {
            attributes["outbox-cause"] = json!({"stringValue": cause(id)});
        }
        let group = json!({"MessageGroupId": aggregate, "MessageDeduplicationId": format!("shop-{id}")});
        let record = json!([{"messageId": "m", "body": "{}", "attributes": group, "messageAttributes": attributes}]);
        app.sql(&format!("SELECT ledger.outbox_receive('{record}')")).await;
    }

    let own_cause = format!("jsonb_build_object('outbox-cause', rtrim('{}', '0') || id)", cause(0));
    app.sql(&format!("UPDATE outbox SET headers = {own_cause} WHERE id = (SELECT min(id) + 1 FROM outbox)")).await;
    for schema in ["public", "ledger"] {
        app.sql(&format!(
            "UPDATE {schema}.outbox SET status = 'processing', lease_owner = 'test', lease_until = now(),
                                        lease_version = 4, reapplications = 1
             WHERE aggregate_id = 'b'"
        ))
        .await;
    }
    app
}

async fn messages(connection: &mut PgConnection) -> (Vec<i64>, Vec<String>) {
    sqlx::query_as::<_, (i64, String)>("SELECT id, aggregate_id FROM outbox ORDER BY id")
        .fetch_all(connection)
        .await
        .unwrap()
        .into_iter()
        .unzip()
}

async fn group(connection: &mut PgConnection, ids: &[i64], aggregates: &[String]) -> Vec<Option<String>> {
    sqlx::query_scalar(GROUP_CAUSES).bind(ids).bind(aggregates).fetch_all(connection).await.unwrap()
}

/// Which of the messages from this index on a group records, after these statements. Nothing is committed.
async fn recorded(app: &App, first: usize, preparation: &str) -> Vec<bool> {
    let mut tx = app.pool.begin().await.unwrap();
    let (ids, aggregates) = messages(&mut tx).await;
    tx.execute(AssertSqlSafe(preparation.replace("{1}", &ids[0].to_string()))).await.unwrap();

    let causes = group(&mut tx, &ids[first..], &aggregates[first..]).await;
    let records =
        sqlx::query_scalar::<_, i64>("SELECT count(*) FROM outbox_applied").fetch_one(&mut *tx).await.unwrap();
    assert_eq!(records as usize, causes.iter().flatten().count());
    tx.rollback().await.unwrap();
    causes.iter().map(Option::is_some).collect()
}

/// A statement that replaces this text in the installed function.
fn mutation(rule: &str, replacement: &str) -> String {
    format!(
        "DO $do$ BEGIN EXECUTE replace(pg_get_functiondef('outbox_apply_group'::regproc), $r${rule}$r$, $r${replacement}$r$);
         END $do$"
    )
}

#[tokio::test]
async fn both_write_the_same_records_and_causes() {
    for (postgres, _) in Postgres::all() {
        let app = with_three_messages(postgres).await;

        for schema in ["public", "ledger"] {
            let mut results = Vec::new();
            for is_group in [true, false] {
                let mut tx = app.pool.begin().await.unwrap();
                let settings = format!("SET LOCAL search_path = {schema}; SET LOCAL synchronous_commit = off");
                tx.execute(AssertSqlSafe(settings)).await.unwrap();
                let (ids, aggregates) = messages(&mut tx).await;

                let mut causes = if is_group { group(&mut tx, &ids, &aggregates).await } else { Vec::new() };
                for id in ids.iter().filter(|_| !is_group) {
                    causes.push(sqlx::query_scalar(CAUSE_ALONE).bind(id).fetch_one(&mut *tx).await.unwrap());
                }

                let records: String = sqlx::query_scalar(RECORDS).fetch_one(&mut *tx).await.unwrap();
                tx.rollback().await.unwrap();
                results.push((causes, records));
            }

            assert_eq!(results[0], results[1]);
            assert!(results[0].0[1].as_ref().unwrap().contains("00000000"), "{results:?}");
        }
    }
}

#[tokio::test]
async fn an_aggregate_with_an_unusual_message_is_left_out_by_a_rule_of_its_own() {
    let app = with_three_messages(Postgres::Latest).await;

    for (change, rule) in UNUSUAL {
        assert_eq!(recorded(&app, 0, change).await, [false, false, true], "{change}");
        assert_eq!(recorded(&app, 0, &format!("{change}; {}", mutation(rule, "true"))).await, [true; 3], "{rule}");
    }
}

#[tokio::test]
async fn a_message_behind_an_unfinished_one_is_left_out() {
    let app = with_three_messages(Postgres::Latest).await;

    assert_eq!(recorded(&app, 1, "SELECT").await, [false, true]);
    assert_eq!(recorded(&app, 1, &mutation("p.id <> ALL (r.ids)", "false")).await, [true, true]);
}

#[tokio::test]
async fn a_locked_aggregate_is_left_out_without_a_wait() {
    let app = with_three_messages(Postgres::Latest).await;
    let mut earlier_request = app.pool.begin().await.unwrap();
    earlier_request.execute("SELECT pg_advisory_xact_lock(outbox_apply_lock('a'))").await.unwrap();

    assert_eq!(recorded(&app, 0, "SELECT").await, [false, false, true]);
    assert_eq!(recorded(&app, 0, &mutation("m.aggregate_id = ANY (locked)", "true")).await, [true; 3]);
}

#[tokio::test]
async fn the_messages_of_another_source_are_left_out() {
    let app = with_three_messages(Postgres::Latest).await;
    let mut tx = app.pool.begin().await.unwrap();
    let (ids, aggregates) = messages(&mut tx).await;

    let causes = sqlx::query_scalar("SELECT (outbox_apply_group('other', $1, $2)).causes").bind(ids).bind(aggregates);
    let causes: Vec<Option<String>> = causes.fetch_one(&mut *tx).await.unwrap();

    assert_eq!(causes, [None, None, None]);
}

#[tokio::test]
async fn a_group_shortens_the_lock_timeout_and_never_lengthens_it() {
    let app = with_three_messages(Postgres::Latest).await;

    for (setting, expected) in [
        ("lock_timeout = 0", "50ms"),
        ("lock_timeout = '1min'", "50ms"),
        ("lock_timeout = 20", "20ms"),
        ("deadlock_timeout = 100", "25ms"),
    ] {
        let mut tx = app.pool.begin().await.unwrap();
        tx.execute(AssertSqlSafe(format!("SET LOCAL {setting}"))).await.unwrap();
        let (ids, aggregates) = messages(&mut tx).await;

        group(&mut tx, &ids, &aggregates).await;

        assert_eq!(sqlx::query_scalar::<_, String>("SHOW lock_timeout").fetch_one(&mut *tx).await.unwrap(), expected);
        tx.rollback().await.unwrap();
    }
}
