//! What each role of `outbox migrate --roles` may not do: everything that is not its work.

use sqlx::{AssertSqlSafe, Connection as _, PgConnection};

use crate::logins::{Logins, ROLES};
use test_support::{Postgres, seed};

/// SQLSTATE `insufficient_privilege`.
const REFUSED: &str = "42501";

/// Nobody may, whoever it is.
const ANYBODY: [&str; 15] = [
    "TRUNCATE outbox",
    "TRUNCATE outbox_audit",
    "UPDATE outbox SET id = DEFAULT",
    "UPDATE outbox SET aggregate_id = 'order-2'",
    "UPDATE outbox SET event_type = 'x'",
    "UPDATE outbox SET created_at = now()",
    "UPDATE outbox_audit SET answered_by = 'eve'",
    "DELETE FROM outbox_audit",
    "UPDATE outbox_replaced SET payload = '1'",
    "ALTER TABLE outbox_audit DISABLE TRIGGER ALL",
    "SELECT setval('outbox_id_seq', 1)",
    "SELECT setval('outbox_server', 1)",
    "DELETE FROM outbox_migrations",
    "CREATE TABLE trap ()",
    "COPY (SELECT 1) TO PROGRAM 'true'",
];

const PRODUCER: [&str; 19] = [
    "UPDATE outbox SET headers = '{}'",
    "SELECT outbox_recover()",
    "SELECT payload FROM outbox",
    "SELECT headers FROM outbox",
    "SELECT aggregate_id, status FROM outbox",
    "SELECT id FROM outbox FOR UPDATE",
    "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, id) OVERRIDING SYSTEM VALUE VALUES ('a', 'b', 'c', '1', 9)",
    "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, status) VALUES ('a', 'b', 'c', '1', 'pending')",
    "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, attempts) VALUES ('a', 'b', 'c', '1', 0)",
    "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, lease_version) VALUES ('a', 'b', 'c', '1', 7)",
    "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, created_at) VALUES ('a', 'b', 'c', '1', now())",
    "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('a', 'b', 'c', '1') RETURNING payload",
    "UPDATE outbox SET payload = '1'",
    "DELETE FROM outbox",
    "SELECT FROM outbox_audit",
    "SELECT FROM outbox_hold",
    "SELECT FROM outbox_replaced",
    "SELECT FROM outbox_sample",
    "INSERT INTO outbox_hold (kind, name, reason, held_by) VALUES ('aggregate', 'a', 'x', 'eve')",
];

const DISPATCHER: [&str; 18] = [
    "UPDATE outbox SET headers = '{}'",
    "SELECT outbox_recover()",
    "DELETE FROM outbox",
    "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('a', 'b', 'c', '1')",
    "UPDATE outbox SET payload = '1'",
    "UPDATE outbox SET skip_reason = 'x'",
    "UPDATE outbox_hold SET name = 'a'",
    "DELETE FROM outbox_hold",
    "INSERT INTO outbox_hold (kind, name, reason, held_by) VALUES ('aggregate', 'a', 'x', 'eve')",
    "INSERT INTO outbox_audit (answered_by, action, kind, name, before, after) VALUES ('eve', 'retry', 'message', '1', '{}', '{}')",
    "SELECT id FROM outbox_audit",
    "SELECT answered_by FROM outbox_audit",
    "SELECT aggregate_id FROM outbox_audit",
    "SELECT reason FROM outbox_audit",
    "SELECT before FROM outbox_audit",
    "SELECT after FROM outbox_audit",
    "SELECT login FROM outbox_audit",
    "SELECT FROM outbox_replaced",
];

const OPERATOR: [&str; 14] = [
    "DELETE FROM outbox",
    "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('a', 'b', 'c', '1')",
    "UPDATE outbox SET broker_message_id = 'm', broker_sequence = '1'",
    "UPDATE outbox SET first_tried_at = NULL",
    "UPDATE outbox SET last_error = 'x'",
    "UPDATE outbox SET lease_version = 1",
    "UPDATE outbox SET lease_until = now()",
    "INSERT INTO outbox_audit (answered_by, action, kind, name, before, after, answered_at) VALUES ('ann', 'retry', 'message', '1', '{}', '{}', '2020-01-01')",
    "INSERT INTO outbox_audit (answered_by, action, kind, name, before, after, login) VALUES ('ann', 'retry', 'message', '1', '{}', '{}', 'ann')",
    "INSERT INTO outbox_audit (answered_by, action, kind, name, before, after, id) OVERRIDING SYSTEM VALUE VALUES ('ann', 'retry', 'message', '1', '{}', '{}', 1)",
    "DELETE FROM outbox_replaced",
    "UPDATE outbox_hold SET held_by = 'ann'",
    "INSERT INTO outbox_hold (kind, name, reason, held_by, held_at) VALUES ('aggregate', 'a', 'x', 'ann', '2020-01-01')",
    "UPDATE outbox_sample SET purged = 0",
];

const READER: [&str; 14] = [
    "UPDATE outbox SET headers = '{}'",
    "SELECT outbox_recover()",
    "SELECT payload FROM outbox",
    "SELECT headers FROM outbox",
    "SELECT * FROM outbox",
    "SELECT outbox FROM outbox",
    "SELECT id FROM outbox FOR SHARE",
    "SELECT FROM outbox_replaced",
    "UPDATE outbox SET parked = false",
    "DELETE FROM outbox",
    "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('a', 'b', 'c', '1')",
    "INSERT INTO outbox_hold (kind, name, reason, held_by) VALUES ('aggregate', 'a', 'x', 'eve')",
    "DELETE FROM outbox_hold",
    "INSERT INTO outbox_audit (answered_by, action, kind, name, before, after) VALUES ('eve', 'retry', 'message', '1', '{}', '{}')",
];

const HOUSEKEEPER: [&str; 11] = [
    "UPDATE outbox SET headers = '{}'",
    "SELECT outbox_recover()",
    "SELECT payload FROM outbox",
    "SELECT headers FROM outbox",
    "UPDATE outbox SET status = 'done', done_at = now()",
    "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('a', 'b', 'c', '1')",
    "SELECT FROM outbox_audit",
    "SELECT payload FROM outbox_replaced",
    "SELECT FROM outbox_hold",
    "DELETE FROM outbox_hold",
    "UPDATE outbox_sample SET dead = 0",
];

#[tokio::test]
async fn no_role_may_do_what_is_not_its_work() {
    for (postgres, major) in Postgres::all() {
        let logins = Logins::on(postgres).await;
        seed(&logins.database().store().await, &[("order-1", "a")]).await;
        let own: [&[&str]; 5] = [&PRODUCER, &DISPATCHER, &OPERATOR, &READER, &HOUSEKEEPER];
        for (role, own) in ROLES.into_iter().zip(own) {
            let mut connection = PgConnection::connect(&logins.url(role)).await.unwrap();
            let others = ROLES.into_iter().filter(|other| *other != role);
            let others: Vec<_> = others.map(|other| format!("SET ROLE {}", logins.role(other))).collect();
            for statement in ANYBODY.iter().chain(own).copied().chain(others.iter().map(String::as_str)) {
                let error = sqlx::raw_sql(AssertSqlSafe(statement.to_owned())).execute(&mut connection).await;
                let error = error.expect_err(&format!("PostgreSQL {major}: a {role} may {statement}"));
                let code = error.as_database_error().and_then(sqlx::error::DatabaseError::code).unwrap_or_default();
                assert_eq!(code, REFUSED, "PostgreSQL {major}, {role}: {statement}: {error}");
            }
        }
    }
}

/// What a later migration adds is decided on in `src/schema/roles.sql`, or this fails.
#[tokio::test]
async fn a_reader_sees_every_column_of_every_table_but_those_that_were_decided_on() {
    let logins = Logins::on(Postgres::Latest).await;
    let hidden = "SELECT format('%s.%s', c.relname, a.attname) FROM pg_class AS c JOIN pg_attribute AS a ON a.attrelid = c.oid \
                  WHERE c.relkind IN ('r', 'p', 'v') AND c.relname LIKE 'outbox%' AND a.attnum > 0 AND NOT a.attisdropped \
                  AND NOT has_column_privilege(c.oid, a.attnum, 'SELECT') ORDER BY c.relname, a.attnum";
    let hidden: Vec<String> = sqlx::query_scalar(hidden).fetch_all(logins.store("reader").await.pool()).await.unwrap();
    insta::assert_snapshot!(hidden.join("\n"), @r"
    outbox.payload
    outbox.headers
    outbox.done_below
    outbox.key_id
    outbox.revision
    outbox.reapplications
    outbox.expired_leases
    outbox.crashes
    outbox.alone_in_lease
    outbox.stopping_in_lease
    outbox_adopt_dropped.name
    outbox_adopt_dropped.later_rows
    outbox_adopt_forwarded.row_key
    outbox_adopt_forwarded.fingerprint
    outbox_adopt_forwarded.recorded_at
    outbox_applied_last.aggregate_id
    outbox_applied_last.message_id
    outbox_call.noted_at
    outbox_call.noted_tries
    outbox_call.lease_version
    outbox_call.result
    outbox_failure_text.message_id
    outbox_failure_text.number
    outbox_failure_text.text
    outbox_handled_type.aggregate_type
    outbox_handled_type.event_type
    outbox_handled_type.since
    outbox_migrations.description
    outbox_migrations.installed_on
    outbox_migrations.checksum
    outbox_migrations.execution_time
    outbox_position.last_checksum
    outbox_position.is_committed
    outbox_queue.address
    outbox_queue.is_inherited
    outbox_received.digest
    outbox_received_alias.message_id
    outbox_received_alias.source
    outbox_received_alias.producer_id
    outbox_received_cause.digest
    outbox_received_horizon.source
    outbox_received_horizon.written_at
    outbox_received_traits.message_id
    outbox_received_traits.written_at
    outbox_received_traits.body_hash
    outbox_received_traits.type_hash
    outbox_received_traits.is_foreign
    outbox_received_traits.external_hash
    outbox_reopened.aggregate_id
    outbox_reopened.message_id
    outbox_reopened.entry
    outbox_repeat.body_hash
    outbox_repeat.body
    outbox_replaced.message_id
    outbox_replaced.audit_id
    outbox_replaced.payload
    outbox_replaced.headers
    outbox_replaced.original_fields
    outbox_replaced.original_payload
    outbox_replaced.original_headers
    outbox_watermark.id
    outbox_watermark.tracked_since
    outbox_watermark.complete_until
    outbox_watermark.written_at
    outbox_watermark.event_types
    outbox_watermark.approved_key
    ");
}

#[tokio::test]
async fn a_reader_can_write_only_the_progress_and_result_of_a_reconciliation() {
    let logins = Logins::on(Postgres::Latest).await;
    let query = "SELECT proname::text FROM pg_proc WHERE pronamespace = 'public'::regnamespace \
                 AND has_function_privilege(oid, 'EXECUTE') AND NOT has_function_privilege('public', oid, 'EXECUTE') \
                 ORDER BY proname";
    let granted: Vec<String> = sqlx::query_scalar(query).fetch_all(logins.store("reader").await.pool()).await.unwrap();
    assert_eq!(
        granted,
        [
            "outbox_apply_lock",
            "outbox_effects",
            "outbox_lease_schedule",
            "outbox_owed",
            "outbox_record_reconciliation",
            "outbox_refused_gates",
            "outbox_requires_apply",
            "outbox_save_schedule",
            "outbox_unapplied",
            "outbox_unhandled_among",
            "outbox_unskip_obstacle"
        ]
    );
}

#[tokio::test]
async fn a_producer_cannot_see_what_is_owed() {
    let logins = Logins::on(Postgres::Latest).await;
    let owed = sqlx::query("SELECT outbox_read_owed('{1}')").execute(logins.store("producer").await.pool()).await;
    assert!(owed.unwrap_err().to_string().contains("permission denied for table outbox"));
}
