//! `outbox adopt`: takes over the table that a service has, while it goes on writing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ordered_outbox::internals::adopt::{AdoptError, Adoption, Mark, Wanted, take_back};
use ordered_outbox::publisher::RecordingPublisher;
use ordered_outbox::{Dispatcher, DispatcherConfig, Store};
use sqlx::AssertSqlSafe;
use tokio_util::sync::CancellationToken;

use test_support::program::Outbox;
use test_support::queue::Queue;
use test_support::{Database, Postgres, eventually, execute, rows};

mod broken;
mod changes;
mod content;
mod fixture;
mod order;
mod questions;
mod updates;
mod warnings;

/// A table as a team has it, and how its producers write to it: `$1` is the aggregate, `$2` the number of the event in it.
struct Team {
    table: &'static str,
    insert: &'static str,
    /// How the old sender marks what it has sent.
    sent: Option<&'static str>,
}

/// Of a loop written by hand.
const LOOP: Team = Team {
    table: "CREATE TABLE events (id bigserial PRIMARY KEY, kind text NOT NULL, entity_id text NOT NULL, payload text NOT NULL, sent_at timestamptz)",
    insert: "INSERT INTO events (kind, entity_id, payload) VALUES ('Changed', $1, json_build_object('n', $2::bigint)::text)",
    sent: Some("UPDATE events SET sent_at = now() WHERE (payload::json ->> 'n')::int <= 100"),
};

/// As Debezium's outbox event router wants it.
const DEBEZIUM: Team = Team {
    table: "CREATE TABLE events (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregatetype varchar(255) NOT NULL, \
            aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, payload jsonb)",
    insert: "INSERT INTO events (aggregatetype, aggregateid, type, payload) VALUES ('order', $1, 'Changed', jsonb_build_object('n', $2::bigint))",
    sent: None,
};

/// As libraries make it that an ORM writes for.
const LIBRARY: Team = Team {
    table: r#"CREATE TABLE events ("id" uuid PRIMARY KEY DEFAULT gen_random_uuid(), "aggregateType" text NOT NULL, "aggregateId" text NOT NULL,
              "eventType" text NOT NULL, "payload" jsonb NOT NULL, "createdAt" timestamptz NOT NULL DEFAULT clock_timestamp(),
              "published" boolean NOT NULL DEFAULT false, "publishedAt" timestamptz)"#,
    insert: r#"INSERT INTO events ("aggregateType", "aggregateId", "eventType", "payload") VALUES ('order', $1, 'Changed', jsonb_build_object('n', $2::bigint))"#,
    sent: Some(r#"UPDATE events SET published = true, "publishedAt" = now() WHERE (payload ->> 'n')::int <= 100"#),
};

const AGGREGATES: usize = 5;

/// Before the adoption, of each aggregate.
const BEFORE: u64 = 300;

fn run(sql: &'static str) -> sqlx::query::Query<'static, sqlx::Postgres, sqlx::postgres::PgArguments> {
    sqlx::query(sql)
}

/// One order changes again, and the service writes down that it did: the number of the event says which change came first.
async fn change(store: &Store, team: &Team, aggregate: &str) {
    let mut tx = store.pool().begin().await.unwrap();
    let next = "UPDATE orders SET n = n + 1 WHERE id = $1 RETURNING n";
    let n: i64 = sqlx::query_scalar(next).bind(aggregate.to_owned()).fetch_one(&mut *tx).await.unwrap();
    run(team.insert).bind(aggregate.to_owned()).bind(n).execute(&mut *tx).await.unwrap();
    tx.commit().await.unwrap();
}

/// What came of it: the numbers of the events that were sent, by aggregate.
fn sent(publisher: &RecordingPublisher) -> BTreeMap<String, Vec<u64>> {
    let mut sent = BTreeMap::<_, Vec<_>>::new();
    for message in publisher.accepted() {
        let payload: serde_json::Value = serde_json::from_str(&message.payload).unwrap();
        sent.entry(message.aggregate_id.clone()).or_default().push(payload["n"].as_u64().unwrap());
    }
    sent
}

/// Adopts the table while ten producers write to it and a dispatcher sends; none of them is stopped or fails. Returns, for each aggregate, the
/// first event that was sent by the outbox; behind it, all are, once and in order.
async fn adopt_under_load(postgres: Postgres, team: &'static Team, wanted: Wanted) -> Vec<u64> {
    let database = Database::on(postgres).await;
    let store = database.store().await;
    run("CREATE TABLE orders (id text PRIMARY KEY, n bigint NOT NULL DEFAULT 0)").execute(store.pool()).await.unwrap();
    run(team.table).execute(store.pool()).await.unwrap();
    let orders: Vec<_> = (0..AGGREGATES).map(|nth| format!("order-{nth}")).collect();
    run("INSERT INTO orders (id) SELECT unnest($1::text[])").bind(&orders).execute(store.pool()).await.unwrap();
    for _ in 0..BEFORE {
        for order in &orders {
            change(&store, team, order).await;
        }
    }
    if let Some(sent) = team.sent {
        run(sent).execute(store.pool()).await.unwrap();
    }

    let (publisher, stop) = (RecordingPublisher::new(), CancellationToken::new());
    let dispatcher = Dispatcher::new(store.clone(), publisher.clone(), DispatcherConfig::default()).unwrap();
    let dispatcher = tokio::spawn(dispatcher.run(stop.clone()));
    let (is_over, written) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let producers = (0..2 * AGGREGATES).map(|nth| {
        let (store, order) = (store.clone(), orders[nth % AGGREGATES].clone());
        let (is_over, written) = (Arc::clone(&is_over), Arc::clone(&written));
        tokio::spawn(async move {
            while !is_over.load(Ordering::Relaxed) {
                change(&store, team, &order).await;
                written.fetch_add(1, Ordering::Relaxed);
            }
        })
    });
    let producers: Vec<_> = producers.collect();
    let more = async |most: u64| {
        let until = written.load(Ordering::Relaxed) + most;
        eventually("producers write", || async { written.load(Ordering::Relaxed) >= until }).await;
    };
    more(50).await;
    let adoption = Adoption::propose(store.pool(), "public", &wanted).await.unwrap();
    let copied = adoption.adopt(store.pool(), 200, |_| ()).await.unwrap();
    more(50).await;
    is_over.store(true, Ordering::Relaxed);
    for producer in producers {
        producer.await.unwrap();
    }

    eventually("all is sent", || async { rows(&store).await.iter().all(|(_, status, _)| status == "done") }).await;
    stop.cancel();
    dispatcher.await.unwrap().unwrap();
    let (sent, total) = (sent(&publisher), publisher.accepted().len());
    let in_table: i64 = sqlx::query_scalar("SELECT count(*) FROM events").fetch_one(store.pool()).await.unwrap();
    println!("{postgres:?}: {in_table} rows in the table, {copied} copied, {total} sent by the outbox");
    let firsts = orders.iter().map(|order| {
        let (first, last) = (sent[order][0], sent[order].len() as u64 + sent[order][0]);
        assert_eq!(sent[order], (first..last).collect::<Vec<_>>(), "{order}");
        (order, first, last - 1)
    });
    let firsts: Vec<_> = firsts.collect();
    for (order, _, last) in &firsts {
        let n: i64 = sqlx::query_scalar("SELECT n FROM orders WHERE id = $1")
            .bind(*order)
            .fetch_one(store.pool())
            .await
            .unwrap();
        assert_eq!(*last as i64, n, "{order}");
    }
    firsts.into_iter().map(|(_, first, _)| first).collect()
}

fn events() -> Wanted {
    Wanted { table: "events".to_owned(), ..Wanted::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_table_of_a_loop_written_by_hand_is_adopted_while_producers_write_and_nothing_is_lost_doubled_or_overtaken()
{
    for (postgres, _) in Postgres::all() {
        let wanted = Wanted { aggregate_type: Some("('order')".to_owned()), ..events() };
        assert_eq!(adopt_under_load(postgres, &LOOP, wanted).await, [101; AGGREGATES]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_table_of_a_library_is_adopted_while_producers_write_and_nothing_is_lost_doubled_or_overtaken() {
    for (postgres, _) in Postgres::all() {
        assert_eq!(adopt_under_load(postgres, &LIBRARY, events()).await, [101; AGGREGATES]);
    }
}

/// Debezium reads the write-ahead log, so no row waits in the table: the outbox has what is written from a moment on.
#[tokio::test(flavor = "multi_thread")]
async fn the_table_of_debezium_is_adopted_from_a_moment_on_behind_which_nothing_is_lost_doubled_or_overtaken() {
    for (postgres, _) in Postgres::all() {
        let wanted = Wanted {
            unsent: Some("false".to_owned()),
            more_headers: vec![("id".to_owned(), "id".to_owned())],
            ..events()
        };
        let firsts = adopt_under_load(postgres, &DEBEZIUM, wanted).await;
        assert!(firsts.iter().all(|first| *first > BEFORE), "{firsts:?}");
    }
}

async fn with_table(sql: &'static str) -> (Database, Store) {
    let database = Database::new().await;
    let store = database.store().await;
    sqlx::raw_sql(sql).execute(store.pool()).await.unwrap();
    (database, store)
}

const PLAIN: &str = "CREATE TABLE events (id bigserial PRIMARY KEY, aggregate_type text, aggregate_id text, event_type text, payload text, sent_at timestamptz); \
    INSERT INTO events (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'order-2', 'a', '1'), ('order', 'order-1', 'b', '2'), ('order', 'order-2', 'c', '3')";

async fn messages(store: &Store) -> Vec<(String, String)> {
    sqlx::query_as("SELECT aggregate_id, event_type FROM outbox ORDER BY id").fetch_all(store.pool()).await.unwrap()
}

async fn waiting(store: &Store) -> i64 {
    sqlx::query_scalar("SELECT count(*) FROM events WHERE sent_at IS NULL").fetch_one(store.pool()).await.unwrap()
}

#[tokio::test]
async fn adopting_copies_what_waits_forwards_what_is_written_and_can_be_taken_back() {
    let (database, store) = with_table(PLAIN).await;
    let run = |args: &[&str]| Outbox::on(&database).run(&[&["adopt", "events"], args].concat()).to_string();
    insta::assert_snapshot!(run(&[]), @r#"
    table              public.events
    aggregate type     "aggregate_type"
    aggregate id       "aggregate_id"
    event type         "event_type"
    payload            coalesce("payload"::jsonb, 'null')
    headers            '{}'::jsonb
    sorted by          "id"
    unsent if          ("sent_at" IS NULL)
    marked as sent by  "sent_at" = now()
    forwarded if       ("sent_at" IS NULL)
    invalid rows       become gates
    unused columns     none
    rows examined      3

    warning: `aggregate_type`, `aggregate_id`, `event_type` can be NULL: such a row becomes a gate
    warning: `aggregate_id` can hold more than 128 characters, spaces or non-ASCII: such a row becomes a gate
    warning: `payload` can hold what is not JSON: such a row becomes a gate
    warning: `payload` can be NULL: such a row is sent as `null`, even if an UPDATE fills it later

    unsent rows copied: 3
    from now on, each new row is enqueued in the transaction that inserts it
    next: do not start the old sender again; let consumers empty its queue, then start `outbox run`
    exit 0
    "#);
    assert_eq!(waiting(&store).await, 0);
    let insert = "INSERT INTO events (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'order-2', 'd', '1'), ('order', 'order-1', 'e', '2'), ('order', 'order-2', 'f', NULL)";
    execute(&store, insert).await;
    let written = messages(&store).await;
    let of =
        |order: &str| written.iter().filter(|(id, _)| id == order).map(|(_, event)| event.as_str()).collect::<String>();
    assert_eq!((of("order-1"), of("order-2")), ("be".to_owned(), "acdf".to_owned()));

    insta::assert_snapshot!([run(&[]), run(&["--drop"]), run(&["--drop"])].join("\n"), @"
    stderr: outbox: public.events is already adopted: to change the mapping, run `outbox adopt public.events` with the options that differ
    exit 1
    events is no longer adopted
    rows marked as sent, since they are in the outbox: 3
    next: `outbox run --drain --fail-if-left`, let consumers empty the queue, then start the old sender
    exit 0
    stderr: outbox: public.events is not adopted: there is nothing to undo
    exit 1
    ");
    execute(&store, insert).await;
    assert_eq!((waiting(&store).await, messages(&store).await.len()), (3, 6));
    // and once more: only what was written meanwhile
    assert!(run(&[]).contains("unsent rows copied: 3"));
    assert_eq!(messages(&store).await.len(), 9);
}

#[tokio::test]
async fn what_is_printed_can_be_run_by_hand_and_does_the_same() {
    let (database, store) = with_table(PLAIN).await;
    let print = |args: &[&str]| Outbox::on(&database).run(&[&["adopt", "events", "--print"], args].concat()).stdout;
    let adopt = print(&[]);
    assert_eq!(messages(&store).await.len(), 0, "it only prints");
    sqlx::raw_sql(AssertSqlSafe(adopt)).execute(store.pool()).await.unwrap();
    execute(
        &store,
        "INSERT INTO events (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'order-1', 'd', '1')",
    )
    .await;
    assert_eq!((waiting(&store).await, messages(&store).await.len()), (1, 4));
    sqlx::raw_sql(AssertSqlSafe(print(&["--drop"]))).execute(store.pool()).await.unwrap();
    execute(
        &store,
        "INSERT INTO events (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'order-1', 'e', '1')",
    )
    .await;
    assert_eq!((waiting(&store).await, messages(&store).await.len()), (1, 4));
}

#[tokio::test]
async fn a_payload_that_is_no_json_is_reported_before_anything_changes() {
    let (database, store) = with_table(PLAIN).await;
    let run = |args: &[&str]| Outbox::on(&database).run(&[&["adopt", "events"], args].concat()).to_string();
    execute(&store, "INSERT INTO events (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'order 1', 'd', '1'), ('order', 'order-1', 'e', 'hello')").await;
    let told = [run(&["--dry-run"]), run(&[]), run(&["--accept-refusals"])];
    insta::assert_snapshot!(told.join("\n"), @r#"
    table              public.events
    aggregate type     "aggregate_type"
    aggregate id       "aggregate_id"
    event type         "event_type"
    payload            coalesce("payload"::jsonb, 'null')
    headers            '{}'::jsonb
    sorted by          "id"
    unsent if          ("sent_at" IS NULL)
    marked as sent by  "sent_at" = now()
    forwarded if       ("sent_at" IS NULL)
    invalid rows       become gates
    unused columns     none
    rows examined      5

    rows  for example  cannot be sent because
    1     4            aggregate_id contains ' ': SQS allows only ASCII letters, digits and punctuation
    1     5            invalid input syntax for type json

    warning: `aggregate_type`, `aggregate_id`, `event_type` can be NULL: such a row becomes a gate
    warning: `aggregate_id` can hold more than 128 characters, spaces or non-ASCII: such a row becomes a gate
    warning: `payload` can hold what is not JSON: such a row becomes a gate
    warning: `payload` can be NULL: such a row is sent as `null`, even if an UPDATE fills it later

    unsent rows: 5
    stderr: outbox: some rows cannot be sent (row 4: aggregate_id contains ' ': SQS allows only ASCII letters, digits and punctuation; row 5: invalid input syntax for type json): correct the mapping (--payload-as for a body that is not JSON), or let such rows become gates with --accept-gates
    exit 1
    stderr: outbox: some rows cannot be sent (row 4: aggregate_id contains ' ': SQS allows only ASCII letters, digits and punctuation; row 5: invalid input syntax for type json): correct the mapping (--payload-as for a body that is not JSON), or let such rows become gates with --accept-gates
    exit 1
    stderr: outbox: the outbox would reject waiting rows (row 4: aggregate_id contains ' ': SQS allows only ASCII letters, digits and punctuation; row 5: invalid input syntax for type json): correct them or mark them as sent, then retry
    exit 1
    "#);
    assert_eq!((waiting(&store).await, messages(&store).await.len()), (5, 0));
    execute(&store, "DELETE FROM events WHERE aggregate_id = 'order 1'").await;
    assert!(run(&["--payload-as", "text"]).contains("unsent rows copied: 4"));
    let payload = "SELECT payload #>> '{}' FROM outbox WHERE event_type = 'e'";
    let payload: String = sqlx::query_scalar(payload).fetch_one(store.pool()).await.unwrap();
    assert_eq!(payload, "hello");
}

#[tokio::test]
async fn messages_without_a_known_order_are_named_and_left_alone_until_somebody_decides() {
    let (database, store) = with_table(DEBEZIUM.table).await;
    execute(&store, "INSERT INTO events (aggregatetype, aggregateid, type, payload) SELECT 'order', 'order-' || least(n, 3), 'e' || n, '1' FROM generate_series(1, 4) AS n").await;
    let run = |args: &[&str]| Outbox::on(&database).run(&[&["adopt", "events"], args].concat()).to_string();
    let told = [run(&[]), run(&["--unsent=true", "--mark=delete"])];
    insta::assert_snapshot!(told.join("\n"), @"
    stderr: outbox: cannot infer the full column mapping of public.events: specify --unsent, --mark (`--unsent false` copies no existing rows and adopts only new ones). Its columns are `id`, `aggregatetype`, `aggregateid`, `type`, `payload`
    stderr: outbox: cannot determine the order of some waiting messages (aggregates: 1, such as order-3): let the old sender drain them first, specify a sort column with --order-by, or accept their physical order with --stored-order
    exit 1
    stderr: outbox: cannot determine the order of some waiting messages (aggregates: 1, such as order-3): let the old sender drain them first, specify a sort column with --order-by, or accept their physical order with --stored-order
    exit 1
    ");
    assert!(run(&["--unsent=true", "--mark=delete", "--stored-order"]).contains("unsent rows copied: 4"));
    let events: Vec<_> = messages(&store).await.into_iter().map(|(_, event)| event).collect();
    assert_eq!(events, ["e1", "e2", "e3", "e4"]);
}

#[tokio::test]
async fn names_with_capitals_blanks_and_quotes_work_in_any_schema_and_with_partitions() {
    let (database, store) = with_table(
        r#"CREATE SCHEMA "My Shop"; CREATE TABLE "My Shop"."Outbox ""Events'" ("The Id" bigint GENERATED ALWAYS AS IDENTITY, "aggregateType" text,
           "it's ""the"" key" text, "type" text, "payload" json, "isSent" boolean) PARTITION BY RANGE ("The Id");
           CREATE TABLE p1 PARTITION OF "My Shop"."Outbox ""Events'" FOR VALUES FROM (0) TO (5);
           CREATE TABLE p2 PARTITION OF "My Shop"."Outbox ""Events'" DEFAULT;
           INSERT INTO "My Shop"."Outbox ""Events'" ("aggregateType", "it's ""the"" key", "type", payload) SELECT 'order', 'order-' || n % 2, 'e' || n, '{}' FROM generate_series(1, 9) AS n"#,
    )
    .await;
    let name = "My Shop.Outbox \"Events'";
    let more =
        ["--aggregate-id", "it's \"the\" key", "--unsent", "\"isSent\" IS NOT TRUE", "--mark", "\"isSent\" = true"];
    let ran = Outbox::on(&database).run(&[&["adopt", name], &more[..]].concat());
    assert!(ran.stdout.contains("unsent rows copied: 9"), "{ran}");
    execute(&store, r#"INSERT INTO "My Shop"."Outbox ""Events'" ("aggregateType", "it's ""the"" key", "type", payload) VALUES ('order', 'order-0', 'e10', '{}')"#).await;
    // as pg-boss does: the trigger of the whole does not see it
    execute(&store, r#"INSERT INTO p2 ("The Id", "aggregateType", "it's ""the"" key", "type", payload) OVERRIDING SYSTEM VALUE VALUES (99, 'order', 'order-0', 'e11', '{}')"#).await;
    let events: Vec<_> = messages(&store).await.into_iter().map(|(_, event)| event).collect();
    assert_eq!(events, ["e1", "e2", "e3", "e4", "e5", "e6", "e7", "e8", "e9", "e10", "e11"]);
    let ran = Outbox::on(&database).run(&["adopt", name, "--drop"]);
    assert!(ran.stdout.contains("in the outbox: 2\n"), "{ran}");
}

#[tokio::test]
async fn what_cannot_be_adopted_is_refused_with_the_remedy() {
    let (database, store) = with_table(PLAIN).await;
    let more = "CREATE VIEW seen AS SELECT * FROM events; CREATE TABLE whole (id int) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF whole DEFAULT; \
                CREATE TABLE parent (id int); CREATE TABLE child () INHERITS (parent); CREATE SCHEMA shop; CREATE TABLE shop.other (id int); CREATE SCHEMA app; CREATE TABLE app.other (id int)";
    sqlx::raw_sql(more).execute(store.pool()).await.unwrap();
    let run = |args: &[&str]| Outbox::on(&database).run(&[&["adopt"], args].concat()).to_string();
    let told = [
        run(&["event"]),
        run(&["seen"]),
        run(&["part"]),
        run(&["parent"]),
        run(&["other"]),
        run(&["shop.other"]),
        run(&["outbox"]),
        run(&["events", "--aggregate-id", "order"]),
        run(&["events", "--mark", "sent"]),
        run(&["events", "--mark", "event_type = 'x'"]),
    ];
    insta::assert_snapshot!(told.join("\n"), @r#"
    stderr: outbox: there is no table `event` in this database: write it as TABLE or SCHEMA.TABLE, without quotes
    exit 1
    stderr: outbox: public.seen is not a table, and a trigger on a view misses writes to the underlying table: adopt that table
    exit 1
    stderr: outbox: public.part is a partition of public.whole: adopt public.whole, which includes all partitions
    exit 1
    stderr: outbox: other tables inherit from public.parent, and its trigger would not see what is written to them: adopt each of these
    exit 1
    stderr: outbox: the table name is ambiguous: use app.other or shop.other
    exit 1
    stderr: outbox: cannot infer the full column mapping of shop.other: specify --aggregate-type, --aggregate-id, --event-type, --payload, --unsent, --mark (`--unsent false` copies no existing rows and adopts only new ones). Its columns are `id`
    exit 1
    stderr: outbox: public.outbox is this program's own outbox: specify the existing table to adopt
    exit 1
    stderr: outbox: the table has no column `order`: write one of `id`, `aggregate_type`, `aggregate_id`, `event_type`, `payload`, `sent_at`, or an SQL expression in parentheses, as "('order')"
    exit 1
    stderr: outbox: invalid value 'sent' for '--mark <SQL>': expected "column = value", `delete` or `nothing`
    exit 2
    stderr: outbox: rows that were marked as sent by `event_type = 'x'` still match `("sent_at" IS NULL)`: correct --mark or --unsent
    exit 1
    "#);
    assert_eq!((waiting(&store).await, messages(&store).await.len()), (3, 0));
}

#[tokio::test]
async fn nothing_is_adopted_while_the_old_queue_holds_messages() {
    let (database, store) = with_table(PLAIN).await;
    let queue = Queue::standard().await;
    queue.client().send_message().queue_url(queue.url()).message_body("old").send().await.unwrap();
    let run = || Outbox::on(&database).with_aws().run(&["adopt", "events", "--old-queue", queue.url()]);
    let ran = run();
    assert!(ran.code == 1 && ran.stderr.contains("about 1 message in http"), "{ran}");
    assert_eq!(messages(&store).await.len(), 0);
    queue.receive_all().await;
    let ran = run();
    assert!(ran.code == 0 && ran.stdout.contains("next: start `outbox run`"), "{ran}");
}

/// The steps before are kept, and are not done twice.
#[tokio::test]
async fn an_adoption_that_was_interrupted_is_continued_or_taken_back() {
    let (_database, store) = with_table(PLAIN).await;
    execute(&store, "INSERT INTO events (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', 'order-1', 'e' || n, CASE n WHEN 50 THEN 'no JSON' ELSE '1' END FROM generate_series(1, 100) AS n").await;
    let adoption = Adoption::propose(store.pool(), "public", &events()).await.unwrap();
    let error = adoption.adopt(store.pool(), 10, |_| ()).await.unwrap_err();
    assert!(matches!(&error, AdoptError::Refused(refused) if refused[0].examples == ["53"]), "{error}");
    let copied = messages(&store).await.len() as i64;
    assert!(copied >= 40 && waiting(&store).await == 103 - copied, "{copied}");
    execute(&store, "UPDATE events SET payload = '1' WHERE payload = 'no JSON'").await;
    assert_eq!(adoption.adopt(store.pool(), 10, |_| ()).await.unwrap(), 103 - copied);
    let of_one: Vec<String> =
        sqlx::query_scalar("SELECT event_type FROM outbox WHERE aggregate_id = 'order-1' ORDER BY id")
            .fetch_all(store.pool())
            .await
            .unwrap();
    let expected: Vec<_> = std::iter::once("b".to_owned()).chain((1..=100).map(|n| format!("e{n}"))).collect();
    assert_eq!(of_one, expected);

    execute(&store, "INSERT INTO events (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', 'order-1', 'f', '1' FROM generate_series(1, 35)").await;
    assert_eq!(take_back(store.pool(), "events", 10, |_| ()).await.unwrap(), 35);
    assert_eq!(waiting(&store).await, 0);
}

#[tokio::test]
async fn a_mark_that_does_not_end_the_waiting_is_refused() {
    let (_database, store) = with_table(PLAIN).await;
    let wanted = Wanted { mark: Some(Mark::Set("event_type = 'x'".to_owned())), ..events() };
    let adoption = Adoption::propose(store.pool(), "public", &wanted).await.unwrap();
    let error = adoption.adopt(store.pool(), 10, |_| ()).await.unwrap_err();
    assert!(matches!(error, AdoptError::StillWaiting(..)), "{error}");
}

const MANY: &str = "INSERT INTO events (aggregate_type, aggregate_id, event_type, payload) \
    SELECT 'order', 'order-' || id, $1 || '-' || n, '{}' FROM (SELECT id FROM generate_series(1, 20) AS id ORDER BY random()) AS o, generate_series(1, 3) AS n";

#[tokio::test(flavor = "multi_thread")]
async fn statements_with_many_rows_do_not_deadlock_and_keep_the_order_they_were_written_in() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        sqlx::raw_sql(PLAIN).execute(store.pool()).await.unwrap();
        Adoption::propose(store.pool(), "public", &events())
            .await
            .unwrap()
            .adopt(store.pool(), 10, |_| ())
            .await
            .unwrap();
        let producers = (0..8).map(|nth| {
            let store = store.clone();
            tokio::spawn(async move {
                for turn in 0..15 {
                    run(MANY).bind(format!("{nth}.{turn}")).execute(store.pool()).await.unwrap();
                }
            })
        });
        for producer in futures::future::join_all(producers).await {
            producer.unwrap();
        }
        let of_one: Vec<String> = sqlx::query_scalar(
            "SELECT string_agg(event_type, ' ' ORDER BY id) FROM outbox WHERE aggregate_id = 'order-7' GROUP BY split_part(event_type, '-', 1)",
        )
        .fetch_all(store.pool())
        .await
        .unwrap();
        assert_eq!(of_one.len(), 8 * 15);
        for events in of_one {
            let numbers: Vec<_> = events.split(' ').map(|event| event.rsplit('-').next().unwrap()).collect();
            assert_eq!(numbers, ["1", "2", "3"]);
        }
    }
}

#[tokio::test]
async fn a_producer_needs_no_right_to_the_outbox_and_its_search_path_means_nothing() {
    let (database, store) = with_table(PLAIN).await;
    let ran = Outbox::on(&database).run(&["adopt", "events"]);
    assert_eq!(ran.code, 0, "{ran}");
    // a role that every server has
    let rights = "GRANT INSERT ON events TO pg_monitor; GRANT USAGE ON SEQUENCE events_id_seq TO pg_monitor";
    sqlx::raw_sql(rights).execute(store.pool()).await.unwrap();
    let write = "SET ROLE pg_monitor; SET search_path = ''; \
        INSERT INTO public.events (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'order-9', 'z', '1')";
    let mut producer = store.pool().acquire().await.unwrap();
    sqlx::raw_sql(write).execute(&mut *producer).await.unwrap();
    drop(producer.detach());
    assert_eq!(messages(&store).await.last().unwrap(), &("order-9".to_owned(), "z".to_owned()));
}
