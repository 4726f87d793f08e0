//! What producers write: by the library, by `outbox_enqueue` from any language, and by a plain INSERT.

use chrono::{DateTime, TimeDelta, Utc};
use ordered_outbox::operator::Action;
use ordered_outbox::{MessageId, NewMessage, Store, enqueue, enqueue_many, internals};

use test_support::queue::Queue;
use test_support::{self, Database, Postgres, execute, ids, kill, message, request, seed};

async fn by_function(store: &Store, message: &NewMessage) -> Result<MessageId, String> {
    sqlx::query_scalar("SELECT outbox_enqueue($1, $2, $3, $4::jsonb, $5::jsonb, ordered => $6)")
        .bind(&message.aggregate_type)
        .bind(&message.aggregate_id)
        .bind(&message.event_type)
        .bind(&message.payload)
        .bind(serde_json::json!(message.headers).to_string())
        .bind(message.ordered)
        .fetch_one(store.pool())
        .await
        .map_err(|error| error.as_database_error().unwrap().message().to_owned())
}

/// One set of rules, written twice: a message is refused by both, or by none, and where the sentence can be the same, it is.
#[tokio::test]
async fn the_function_refuses_what_the_library_refuses() {
    let of = |aggregate_id: &str| message(aggregate_id, "e");
    let headers = |n: usize| (0..n).fold(of("a"), |message, nth| message.header(format!("h{nth}"), "v"));
    let large = |bytes: usize| NewMessage::from_json("order", "a", "e", format!("\"{}\"", "x".repeat(bytes)));
    let traced = |message: NewMessage| message.header("TraceParent", "00-a-b-01").header("tracestate", "a=b");
    // Less the outbox's three attributes, the link, both types and the payload's quotes.
    let room = (1 << 20) - 67 - 512 - "ordere".len() - 2;
    let told = [
        NewMessage::from_json("", "a", "e", "{}"),
        of(""),
        NewMessage::from_json("order", "a", "", "{}"),
        of("order 42"),
        NewMessage::from_json("", "order 42", "e", "{}"),
        of("order-🎁"),
        of(&"a".repeat(129)),
        of(&"a".repeat(109)).unordered(),
        headers(7),
        headers(8).unordered(),
        headers(6).header("outbox-binary", "image/png"),
        traced(headers(7)),
        traced(headers(6)).header("tracestate", ""),
        large(room + 1),
        large(room + 513).unordered(),
        of("a").header("x", ""),
        large(1 << 20),
    ];
    let refused = [
        of("order-42\n"),
        NewMessage::from_json("order", "a", "e\u{1}", "{}"),
        NewMessage::from_json("order\u{fffe}", "a", "e", "{}"),
        NewMessage::from_json("order", "a", "e", "\"\u{ffff}\""),
        NewMessage::from_json("order", "a", "e", r#"{"\ufffe": 1}"#),
        of("a").header("x", "\u{1f}"),
        of("a").header("", "v"),
        of("a").header("x".repeat(257), "v"),
        of("a").header("a b", "v"),
        of("a").header("ä", "v"),
        of("a").header("aws.x", "v"),
        of("a").header("AMAZON.x", "v"),
        of("a").header(".x", "v"),
        of("a").header("x.", "v"),
        of("a").header("x..y", "v"),
        of("a").header("outbox-id", "v"),
        of("a").header("event-type", "v"),
        large(1 << 19).header("x", "y".repeat(1 << 19)),
        NewMessage { event_type: "e".repeat(1 << 19), ..large(1 << 19) },
    ];
    let taken = [
        NewMessage::from_json("sales order", "a", "bestätigt", "{}"),
        of("order-42!~\"#"),
        of(&"a".repeat(128)),
        of(&"a".repeat(108)).unordered(),
        headers(6),
        headers(7).unordered(),
        traced(headers(6)),
        traced(headers(7)).unordered(),
        of("a").header("x".repeat(256), "\t\r\n ä 🎁"),
        of("a").header("awsx", "v").header("a.b-c_d", "v"),
        NewMessage::from_json("order", "a", "e", r#""\u0001 \n \uD83C\uDF81""#),
        NewMessage::from_json("order", "a", "e", "null"),
        large(room),
        large(room + 512).unordered(),
    ];
    for (postgres, major) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        for message in &told {
            let refusal = message.validate().unwrap_err().to_string();
            assert_eq!(by_function(&store, message).await, Err(refusal), "PostgreSQL {major}");
        }
        for message in &refused {
            let refusal = message.validate().unwrap_err();
            assert!(by_function(&store, message).await.is_err(), "PostgreSQL {major}: {refusal}");
        }
        for (nth, message) in taken.iter().enumerate() {
            assert_eq!(message.validate(), Ok(()));
            let text = format!("PostgreSQL {major}: {message:.200?}");
            assert!(by_function(&store, message).await.is_ok(), "{nth}: {text}");
        }
        assert_eq!(test_support::rows(&store).await.len(), taken.len());
    }
}

#[tokio::test]
async fn a_message_waits_for_its_time_and_holds_up_what_comes_after_it() {
    let database = Database::new().await;
    let store = database.store().await;
    let now: DateTime<Utc> = sqlx::query_scalar("SELECT now()").fetch_one(store.pool()).await.unwrap();
    let mut tx = store.pool().begin().await.unwrap();
    enqueue(&mut tx, &message("order-1", "a").available_at(now + TimeDelta::hours(1))).await.unwrap();
    enqueue(&mut tx, &message("order-1", "b")).await.unwrap();
    enqueue(&mut tx, &message("order-2", "c").available_at(now - TimeDelta::hours(1))).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(ids(&internals::claim(&store, &request("w", 10)).await.unwrap().messages), [3]);
    test_support::make_due(&store).await;
    assert_eq!(ids(&internals::claim(&store, &request("w", 10)).await.unwrap().messages), [1]);
}

/// Every column but the id and the time of the transaction.
#[tokio::test]
async fn many_messages_are_written_as_each_is_by_itself() {
    let database = Database::new().await;
    let store = database.store().await;
    let later = DateTime::from_timestamp(4_000_000_000, 0).unwrap();
    let messages = [
        NewMessage::from_json("order", "order-1", "Placed", r#"{"n": 1}"#).header("trace", "t-1"),
        NewMessage::from_json("payment", "payment-2", "Captured", "[2]").available_at(later),
        NewMessage::from_json("mail", "mail-3", "Wanted", "3").header("a", "b").header("c", "d").unordered(),
    ];
    let written = async |after: MessageId| -> Vec<String> {
        // what is unordered has its id in its aggregate's
        let rows = "SELECT concat_ws('|', aggregate_type, replace(aggregate_id, '#' || id, '#'), event_type, payload, headers, ordered,
                                     CASE WHEN available_at <> created_at THEN available_at END)
                    FROM outbox WHERE id > $1 ORDER BY id";
        sqlx::query_scalar(rows).bind(after).fetch_all(store.pool()).await.unwrap()
    };
    let mut tx = store.pool().begin().await.unwrap();
    for message in &messages {
        enqueue(&mut tx, message).await.unwrap();
    }
    tx.commit().await.unwrap();
    let singly = written(0).await;
    let mut tx = store.pool().begin().await.unwrap();
    let ids = enqueue_many(&mut tx, &messages).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(written(ids[0] - 1).await, singly);
    assert_eq!(singly[0], r#"order|order-1|Placed|{"n": 1}|{"trace": "t-1"}|t"#);
    assert!(singly[1].starts_with("payment|payment-2|Captured|[2]|{}|t|2096-"), "{singly:?}");
    assert_eq!(singly[2], r#"mail|mail-3#|Wanted|3|{"a": "b", "c": "d"}|f"#);
}

/// Message 1 is a gate, 2 waits behind it. What is unordered is neither stopped nor a stop, however it was written.
#[tokio::test]
async fn an_unordered_message_waits_for_nothing_and_nothing_waits_for_it() {
    for (postgres, major) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("order-1", "a")]).await;
        kill(&store, |_| "broken".into()).await;
        seed(&store, &[("order-1", "b")]).await;
        let unordered = message("order-1", "c").unordered();
        let mut tx = store.pool().begin().await.unwrap();
        assert_eq!(enqueue(&mut tx, &unordered).await.unwrap(), 3);
        tx.commit().await.unwrap();
        assert_eq!(by_function(&store, &unordered).await, Ok(4));
        let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, ordered) VALUES ('order', 'order-1', 'e', '{}', false)";
        execute(&store, insert).await;
        let claimed = internals::claim(&store, &request("w", 10)).await.unwrap().messages;
        let groups: Vec<_> = claimed.iter().map(|message| message.aggregate_id.as_str()).collect();
        assert_eq!(groups, ["order-1#3", "order-1#4", "order-1#5"], "PostgreSQL {major}");
        Action::skip("ann", "why").apply(&store, 1).await.unwrap();
        assert_eq!(
            ids(&internals::claim(&store, &request("w", 10)).await.unwrap().messages),
            [2],
            "unordered ones are in flight"
        );
    }
}

/// The function is all that a producer needs to be granted.
#[tokio::test]
async fn who_may_call_the_function_needs_no_other_right_and_nobody_else_may() {
    for (postgres, major) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        let mut tx = store.pool().begin().await.unwrap();
        // roles belong to the server: this one is gone with the transaction
        let role = format!("outbox_test_{:016x}", rand::random::<u64>());
        let mut run = async |sql: String| sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).execute(&mut *tx).await;
        run(format!("CREATE ROLE {role}; SAVEPOINT s; SET LOCAL ROLE {role}")).await.unwrap();
        let enqueue = "SELECT outbox_enqueue('order', 'order-1', 'e', '{}')".to_owned();
        for enqueue in [enqueue.clone(), enqueue.replace("enqueue(", "enqueue_text(")] {
            let denied = run(enqueue).await.unwrap_err().to_string();
            assert!(denied.contains("permission denied for function outbox_enqueue"), "PostgreSQL {major}: {denied}");
            run(format!("ROLLBACK TO s; SET LOCAL ROLE {role}")).await.unwrap();
        }
        run(format!("ROLLBACK TO s; GRANT EXECUTE ON FUNCTION outbox_enqueue TO {role}; SET LOCAL ROLE {role}"))
            .await
            .unwrap();
        // tables that the function must not take for its own
        run("CREATE TEMPORARY TABLE outbox (a integer); CREATE TEMPORARY TABLE outbox_guard (a integer)".into())
            .await
            .unwrap();
        run(enqueue).await.unwrap();
        run("SELECT outbox_enqueue_text('order', 'order-1', 'e', '{}')".into()).await.unwrap();
        run("RESET ROLE; SET LOCAL search_path = public, pg_temp".into()).await.unwrap();
        let written: i64 = sqlx::query_scalar("SELECT count(*) FROM outbox").fetch_one(&mut *tx).await.unwrap();
        assert_eq!(written, 2, "PostgreSQL {major}");
        tx.rollback().await.unwrap();
    }
}

/// As JDBC and Prisma do with every text, be it JSON or not.
#[tokio::test]
async fn a_driver_that_declares_every_parameter_as_text_needs_no_cast() {
    for (postgres, major) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        for (declared, statement) in [
            ("text, text, text, text", "SELECT outbox_enqueue_text($1, $2, $3, $4)"),
            ("varchar, varchar, varchar, varchar", "SELECT outbox_enqueue_text($1, $2, $3, $4, headers => $4)"),
            ("unknown, unknown, unknown, unknown", "SELECT outbox_enqueue_text($1, $2, $3, $4)"),
        ] {
            let call = format!(
                "PREPARE call ({declared}) AS {statement}; EXECUTE call ('order', 'order-1', 'e', '{{\"a\": \"1\"}}'); DEALLOCATE call"
            );
            sqlx::raw_sql(sqlx::AssertSqlSafe(call)).execute(store.pool()).await.unwrap();
        }
        let written: Vec<String> = sqlx::query_scalar("SELECT concat(payload, headers) FROM outbox ORDER BY id")
            .fetch_all(store.pool())
            .await
            .unwrap();
        assert_eq!(written, [r#"{"a": "1"}{}"#, r#"{"a": "1"}{"a": "1"}"#, r#"{"a": "1"}{}"#], "PostgreSQL {major}");
    }
}

/// What PostgreSQL holds is what consumers get, whatever it is.
#[tokio::test(flavor = "multi_thread")]
async fn every_shape_of_json_reaches_localstack_unchanged() {
    let deep = format!("{}1{}", "[".repeat(1_000), "]".repeat(1_000));
    let nested = format!("{}null{}", r#"{"a": "#.repeat(1_000), "}".repeat(1_000));
    let large = format!(r#"{{"text": "{}"}}"#, "ä".repeat(450_000));
    let payloads = [
        "null",
        "true",
        "false",
        "0",
        "-0.0",
        "1e400",
        "9007199254740993",
        "0.1000000000000000000000000000010",
        r#""""#,
        r#"" ""#,
        r#""größe \u00e9 \\ \" / \u0001 🎁""#,
        "[]",
        "{}",
        "[[], {}, null]",
        r#"{"": {"a b": [1, {"c": "d"}]}}"#,
        &deep,
        &nested,
        &large,
    ];
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    for payload in payloads {
        let message = NewMessage::from_json("order", "order-1", "e", payload);
        let mut tx = store.pool().begin().await.unwrap();
        enqueue(&mut tx, &message).await.unwrap();
        tx.commit().await.unwrap();
        by_function(&store, &message).await.unwrap();
    }
    assert_eq!(drain(&database, &queue), "");
    let held: Vec<String> =
        sqlx::query_scalar("SELECT payload::text FROM outbox ORDER BY id").fetch_all(store.pool()).await.unwrap();
    let received: Vec<_> = queue.receive_all().await.into_iter().map(|received| received.body).collect();
    assert_eq!(received.len(), 2 * payloads.len());
    for (nth, (received, held)) in received.iter().zip(&held).enumerate() {
        assert!(received == held, "payload {nth}: {received:.100} is not {held:.100}");
    }
}

/// Beyond what a JavaScript number holds, and the last there can be.
#[tokio::test(flavor = "multi_thread")]
async fn the_largest_ids_reach_localstack_intact() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    execute(&store, "ALTER SEQUENCE outbox_id_seq RESTART WITH 9007199254740993").await;
    assert_eq!(
        seed(&store, &[("order-1", "a"), ("order-1", "b")]).await,
        [9_007_199_254_740_993, 9_007_199_254_740_994]
    );
    execute(&store, "ALTER SEQUENCE outbox_id_seq RESTART WITH 9223372036854775807").await;
    let last = message("order-1", "c").unordered();
    assert_eq!(by_function(&store, &last).await, Ok(i64::MAX));
    let warnings = drain(&database, &queue);
    assert!(warnings.lines().count() == 1 && warnings.contains("ahead of the database's clock"), "{warnings}");
    let received = queue.receive_all().await;
    let mut ids: Vec<_> = received.iter().map(|received| (received.group.as_str(), received.outbox_id())).collect();
    ids.sort_unstable();
    let last_group = format!("order-1#{}", i64::MAX);
    assert_eq!(ids, [("order-1", 9_007_199_254_740_993), ("order-1", 9_007_199_254_740_994), (&last_group, i64::MAX)]);
}

/// Returns the warnings.
fn drain(database: &Database, queue: &Queue) -> String {
    let args = ["run", "--drain", "--listen=off", "--log=warn", "--queue-url", queue.url()];
    let mut command = test_support::program::command();
    command.args(args).env("DATABASE_URL", database.url()).env("AWS_ENDPOINT_URL", queue.endpoint());
    let ran = command.output().unwrap();
    assert!(ran.status.success(), "{ran:?}");
    String::from_utf8(ran.stderr).unwrap()
}
