//! What the test programs share. Each test has a database of its own, cloned from a migrated template.
//! It is a crate, so that it is compiled once and not into each of them.
#![allow(
    clippy::missing_panics_doc,
    clippy::must_use_candidate,
    clippy::new_without_default,
    clippy::return_self_not_must_use,
    reason = "only tests call it"
)]

mod alone;
pub mod containers;
pub mod database;
mod functions;
pub mod handler;
pub mod link;
pub mod mutation;
pub mod program;
pub mod prometheus;
pub mod queue;
pub mod running;
pub mod server;
pub mod sqs;
pub mod topic;
pub mod transitions;
pub mod wait;

pub use alone::run_alone;
pub use database::{Database, Postgres};
pub use functions::WithFunction;
pub use wait::{eventually, eventually_within};

use std::time::Duration;

use ordered_outbox::internals::{self, ClaimRequest, Look, Settlement, Verdict};
use ordered_outbox::operator::Action;
use ordered_outbox::store::{Answer, NewContents};
use ordered_outbox::{Message, MessageId, NewMessage, Store, enqueue_many};
use sqlx::PgConnection;

/// Replaces a payload with `{}`.
pub const EMPTY_REPLACEMENT: Answer<'_> =
    Answer::Replace(NewContents { payload: Some("{}"), headers: None, without_headers: &[] });

/// A lease long enough that no test sees it end by itself.
pub const LEASE: Duration = Duration::from_mins(2);

/// A message of this aggregate whose event type is `event`.
pub fn message(aggregate_id: &str, event: &str) -> NewMessage {
    NewMessage::from_json("order", aggregate_id, event, format!(r#"{{"event": "{event}"}}"#))
}

/// Commits one message an (aggregate, event) pair, in order; returns the ids.
pub async fn seed(store: &Store, messages: &[(&str, &str)]) -> Vec<MessageId> {
    let messages: Vec<_> = messages.iter().map(|(aggregate, event)| message(aggregate, event)).collect();
    let mut tx = store.pool().begin().await.unwrap();
    let ids = enqueue_many(&mut tx, &messages).await.unwrap();
    tx.commit().await.unwrap();
    ids
}

/// Writes one message with a plain INSERT; returns its id.
pub async fn insert(tx: &mut PgConnection, aggregate_id: &str) -> MessageId {
    let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', $1, 'e', '{}') RETURNING id";
    sqlx::query_scalar(insert).bind(aggregate_id).fetch_one(tx).await.unwrap()
}

/// Like [`insert`], but past the order guard, so that the message can commit after a later one.
pub async fn insert_unguarded(tx: &mut PgConnection, aggregate_id: &str) -> MessageId {
    sqlx::query("SET LOCAL outbox.guarded = 'on'").execute(&mut *tx).await.unwrap();
    insert(tx, aggregate_id).await
}

/// A claim by `owner` of up to `batch_size` heads, one row of an aggregate.
pub fn request(owner: &str, batch_size: u32) -> ClaimRequest {
    ClaimRequest {
        owner: owner.into(),
        lease: LEASE,
        max_attempts: 12,
        batch_size,
        batch_bytes: 1 << 30,
        run_length: 1,
        fill_up_to: batch_size,
        look: Look::from_the_front(1_000),
        except: Vec::new(),
        queues: Vec::new(),
    }
}

/// The ids, in the order given.
pub fn ids(messages: &[Message]) -> Vec<MessageId> {
    messages.iter().map(|message| message.id).collect()
}

/// Claims the heads and lets each die with its error; returns the ids.
pub async fn kill(store: &Store, error: impl Fn(&Message) -> String) -> Vec<MessageId> {
    let claimed = internals::claim(store, &request("killer", 10_000)).await.unwrap().messages;
    let verdicts: Vec<_> = claimed.iter().map(|message| death(message, error(message))).collect();
    internals::finalize(store, &verdicts).await.unwrap();
    ids(&claimed)
}

/// A death with this error, and with the code that a dispatcher stores beside such an error.
pub fn death(message: &Message, error: String) -> Settlement {
    let begins_with = |prefixes: &[&str]| prefixes.iter().any(|prefix| error.starts_with(prefix));
    let code = if begins_with(&["retries exhausted", "lease expired"]) {
        "failed"
    } else if begins_with(&["SqsRejected", "SQS cannot take", "SQS refused"]) {
        "rejected"
    } else {
        "permanent"
    };
    Settlement::tried(message, Verdict::Dead { error }).with_error_code(code)
}

/// The replacement of a message's payload, however that message has failed.
pub fn replacement<'a>(payload: &'a str, by: &'a str, reason: &'a str) -> Action<'a> {
    let contents = NewContents { payload: Some(payload), ..NewContents::default() };
    Action::replace(contents, by, reason).unwrap().confirming_not_delivered()
}

/// Lets every lease held so far run out, as if its time had passed.
pub async fn expire_leases(store: &Store) {
    execute(store, "UPDATE outbox SET lease_until = now() - interval '1 second' WHERE status = 'processing'").await;
}

/// Makes every pending row due, as if its backoff had passed.
pub async fn make_due(store: &Store) {
    execute(store, "UPDATE outbox SET available_at = now() WHERE status = 'pending'").await;
}

/// Runs one statement by hand; returns the rows it touched.
pub async fn execute(store: &Store, sql: &'static str) -> u64 {
    sqlx::query(sql).execute(store.pool()).await.unwrap().rows_affected()
}

/// `id status attempts` of every row, by id.
pub async fn rows(store: &Store) -> Vec<(MessageId, String, i32)> {
    sqlx::query_as("SELECT id, status, attempts FROM outbox ORDER BY id").fetch_all(store.pool()).await.unwrap()
}

/// Hands this lease back untried, as if the claim had been the first of its row.
pub fn untried(id: MessageId, lease_version: i64) -> Settlement {
    Settlement::first_try(id, lease_version)
}

/// Migrates as an earlier release did.
pub async fn migrate_to(store: &Store, version: i64) {
    let mut earlier_release = sqlx::migrate!("../../migrations");
    earlier_release.dangerous_set_table_name("outbox_migrations");
    earlier_release.run_to(version, store.pool()).await.unwrap();
    if version >= 19 {
        let stamp = format!("ALTER TABLE outbox_migrations ALTER version SET DEFAULT {version}");
        sqlx::raw_sql(sqlx::AssertSqlSafe(stamp)).execute(store.pool()).await.unwrap();
    }
}

/// Applies an additive migration of a future release, which allows programs from `oldest_program` on.
pub async fn migrate_to_9999(store: &Store, oldest_program: i64) {
    let migration = format!(
        "ALTER TABLE outbox ADD COLUMN from_the_future text;
         CREATE OR REPLACE FUNCTION outbox_oldest_program() RETURNS integer LANGUAGE sql AS 'SELECT {oldest_program}';
         INSERT INTO outbox_migrations (version, description, success, checksum, execution_time)
         VALUES (9999, 'from the future', true, '', 0)"
    );
    sqlx::raw_sql(sqlx::AssertSqlSafe(migration)).execute(store.pool()).await.unwrap();
}

/// Fails every due head `times` times with its own error, and leaves it in a backoff of an hour.
pub async fn fail(store: &Store, times: usize, error: impl Fn(&Message) -> String) {
    for round in 1..=times {
        let delay = if round < times { Duration::ZERO } else { Duration::from_hours(1) };
        let claimed = internals::claim(store, &request("w1", 1_000)).await.unwrap().messages;
        let verdict = |message| Settlement::tried(message, Verdict::Backoff { delay, error: error(message) });
        internals::finalize(store, &claimed.iter().map(verdict).collect::<Vec<_>>()).await.unwrap();
    }
}
