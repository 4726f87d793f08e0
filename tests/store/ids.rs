//! No id is ever given to a second message: not after a truncation, and not on a server that may have lost the first one. P2, P9

use std::collections::BTreeSet;

use ordered_outbox::{MessageId, Store, enqueue, enqueue_many};
use sqlx::{Connection as _, Executor as _, PgConnection};

use test_support::{Database, Postgres, eventually, execute, insert, message, seed};

/// The first number that programs in JavaScript may mistake for another one.
const TOO_LARGE: MessageId = 1 << 53;

/// The schema of 0.9.0, whose key of the server has the database's name in place of its oid.
const RELEASED: i64 = 52;

/// What a promoted standby, a restored backup or a restored dump brings with it: the mark of another server.
async fn arrive_on_another_server(store: &Store) {
    execute(store, "SELECT setval('outbox_server', 1)").await;
}

/// The clock of the database, as ids have it.
async fn now(store: &Store) -> MessageId {
    let now = "SELECT (date_part('epoch', clock_timestamp()) * 1000000)::bigint";
    sqlx::query_scalar(now).fetch_one(store.pool()).await.unwrap()
}

/// Renames a copy with this version of the schema into the place of its original, migrates it, and returns its
/// first id.
async fn first_id_of_a_renamed_copy(version: i64) -> MessageId {
    let original = Database::unmigrated(Postgres::Latest).await;
    let store = at_version(&original, version).await;
    store.pool().close().await;
    let copy = original.copy().await;

    let mut admin = PgConnection::connect(&Postgres::Latest.url()).await.unwrap();
    let (original_name, copy_name) = (original.name(), copy.name());
    for step in [
        format!("DROP DATABASE {original_name} WITH (FORCE)"),
        format!("ALTER DATABASE {copy_name} RENAME TO {original_name}"),
    ] {
        admin.execute(sqlx::AssertSqlSafe(step)).await.unwrap();
    }

    let store = original.store().await;
    store.migrate().await.unwrap();
    seed(&store, &[("a", "e")]).await[0]
}

/// An outbox that knows its server, and whose next id is 1.
async fn at_version(database: &Database, version: i64) -> Store {
    let store = Store::connect(database.url(), 2).await.unwrap();
    test_support::migrate_to(&store, version).await;
    execute(&store, "SELECT setval('outbox_server', outbox_server_key()), setval('outbox_id_seq', 1, false)").await;
    store
}

#[tokio::test]
async fn ids_jump_in_a_copy_that_has_taken_the_name_of_its_original_even_before_the_upgrade() {
    for version in [RELEASED, ordered_outbox::internals::known_version()] {
        assert!(first_id_of_a_renamed_copy(version).await > 1_000_000, "at version {version}");
    }
}

#[tokio::test]
async fn an_upgrade_does_not_look_like_another_server() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = at_version(&database, RELEASED).await;

    store.migrate().await.unwrap();

    assert_eq!(seed(&store, &[("a", "e")]).await, [1]);
    assert_eq!(execute(&store, "SELECT WHERE outbox_intact_since() = pg_postmaster_start_time()").await, 1);
}

#[tokio::test]
async fn an_upgrade_does_not_hide_another_server() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = at_version(&database, RELEASED).await;
    arrive_on_another_server(&store).await;

    store.migrate().await.unwrap();

    assert!(seed(&store, &[("a", "e")]).await[0] > 1_000_000);
}

#[tokio::test]
async fn an_upgrade_that_is_rolled_back_leaves_the_server_known() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = at_version(&database, RELEASED).await;

    let mut tx = store.pool().begin().await.unwrap();
    let upgrade = ordered_outbox::internals::Script::new(None, false).outbox(None);
    tx.execute(sqlx::AssertSqlSafe(upgrade)).await.unwrap();
    tx.rollback().await.unwrap();

    assert_eq!(execute(&store, "SELECT WHERE NOT outbox_is_other_server('outbox_server', 'outbox')").await, 1);
}

#[tokio::test]
async fn a_truncation_that_restarts_ids_does_not_bring_them_back_also_where_it_cascades_or_is_rolled_back() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        execute(&store, "TRUNCATE outbox RESTART IDENTITY").await;
        assert_eq!(seed(&store, &[("a", "e"), ("a", "e")]).await, [1, 2], "nothing was ever used");

        execute(&store, "TRUNCATE outbox").await;
        assert_eq!(seed(&store, &[("a", "e")]).await, [3]);
        execute(&store, "TRUNCATE outbox RESTART IDENTITY").await;
        assert_eq!(seed(&store, &[("a", "e")]).await, [4]);

        execute(&store, "CREATE TABLE orders (placed bigint PRIMARY KEY)").await;
        execute(&store, "ALTER TABLE outbox ADD about bigint REFERENCES orders").await;
        execute(&store, "TRUNCATE orders RESTART IDENTITY CASCADE").await;
        assert_eq!(seed(&store, &[("a", "e")]).await, [5]);

        let mut tx = store.pool().begin().await.unwrap();
        tx.execute("TRUNCATE outbox RESTART IDENTITY").await.unwrap();
        assert_eq!(insert(&mut tx, "a").await, 6);
        tx.execute("TRUNCATE outbox RESTART IDENTITY").await.unwrap();
        assert_eq!(insert(&mut tx, "a").await, 7);
        tx.rollback().await.unwrap();
        assert_eq!(seed(&store, &[("a", "e")]).await, [6], "what was rolled back was never there");
    }
}

/// Neither the sequence nor the functions are theirs.
#[tokio::test]
async fn whoever_may_truncate_the_outbox_can() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("a", "e")]).await;
        let role = format!("test_truncates_{:016x}", rand::random::<u64>());
        let mut connection = PgConnection::connect(database.url()).await.unwrap();
        let run = async |connection: &mut PgConnection, sql: String| {
            sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).execute(connection).await.map(|_| ())
        };
        run(&mut connection, format!("CREATE ROLE {role}; GRANT TRUNCATE ON outbox TO {role}; SET ROLE {role}"))
            .await
            .unwrap();
        let truncated = run(&mut connection, "TRUNCATE outbox".to_owned()).await;
        run(&mut connection, format!("RESET ROLE; DROP OWNED BY {role}; DROP ROLE {role}")).await.unwrap();
        truncated.unwrap();
        assert_eq!(seed(&store, &[("a", "e")]).await, [2]);
    }
}

#[tokio::test]
async fn on_another_server_the_first_message_has_a_higher_id_than_any_that_can_be_lost_whichever_way_it_is_written() {
    for (postgres, major) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        let mut last = seed(&store, &[("a", "e")]).await[0];
        for way in ["enqueue", "enqueue_many", "function", "INSERT", "COPY"] {
            arrive_on_another_server(&store).await;
            let before = now(&store).await;
            let mut tx = store.pool().begin().await.unwrap();
            let first = match way {
                "enqueue" => enqueue(&mut tx, &message("a", "e")).await.unwrap(),
                "enqueue_many" => enqueue_many(&mut tx, &[message("a", "e")]).await.unwrap()[0],
                "function" => {
                    let call = sqlx::query_scalar("SELECT outbox_enqueue('order', 'a', 'e', '{}')");
                    call.fetch_one(&mut *tx).await.unwrap()
                }
                "INSERT" => insert(&mut tx, "a").await,
                _ => {
                    let copy = "COPY outbox (aggregate_type, aggregate_id, event_type, payload) FROM STDIN";
                    let mut copy = tx.copy_in_raw(copy).await.unwrap();
                    copy.send(&b"order\ta\te\t{}\n"[..]).await.unwrap();
                    assert_eq!(copy.finish().await.unwrap(), 1);
                    sqlx::query_scalar("SELECT max(id) FROM outbox").fetch_one(&mut *tx).await.unwrap()
                }
            };
            tx.commit().await.unwrap();
            let next = seed(&store, &[("a", "e")]).await[0];
            let found = format!("PostgreSQL {major}, {way}: {last} {before} {first} {next}");
            assert!(last < before && before < first && next < TOO_LARGE, "{found}");
            assert_eq!(next, first + 1, "{found}");
            last = next;
        }
    }
}

/// None of them waits for the transaction of the first.
#[tokio::test]
async fn producers_that_come_to_another_server_at_the_same_time_get_ids_of_their_own_and_do_not_wait_for_each_other() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("a", "e")]).await;
        arrive_on_another_server(&store).await;
        let before = now(&store).await;
        let producers = (0..12).map(async |nth| {
            let (mut tx, aggregate) = (store.pool().begin().await.unwrap(), format!("order-{nth}"));
            let ids = [insert(&mut tx, &aggregate).await, insert(&mut tx, &aggregate).await];
            (tx, ids)
        });
        let producers = futures::future::join_all(producers).await;
        let ids: BTreeSet<_> = producers.iter().flat_map(|(_, ids)| *ids).collect();
        assert!(ids.len() == 24 && ids.iter().all(|id| *id > before), "{ids:?}");
        for (tx, _) in producers {
            tx.commit().await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_clock_that_is_behind_the_last_id_makes_ids_jump_all_the_same() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        execute(&store, "ALTER TABLE outbox ALTER COLUMN id RESTART 5000000000000000").await;
        seed(&store, &[("a", "e")]).await;
        arrive_on_another_server(&store).await;
        assert_eq!(seed(&store, &[("a", "e")]).await, [5_000_001_000_000_001]);
    }
}

#[tokio::test]
async fn a_recovery_moves_ids_ahead_each_time_and_says_which_messages_were_never_tried() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        let first = store.recover("ann", None).await.unwrap();
        assert_eq!((first.untried.messages, first.untried.first_id, first.untried.last_id), (0, None, None));
        assert_eq!(seed(&store, &[("a", "e"), ("b", "e")]).await, [first.next_id, first.next_id + 1]);
        let second = store.recover("ann", Some("a restore")).await.unwrap();
        assert!(second.next_id > first.next_id + 2 && second.next_id < TOO_LARGE, "{first:?} {second:?}");
        let untried = (second.untried.messages, second.untried.first_id, second.untried.last_id);
        assert_eq!(untried, (2, Some(first.next_id), Some(first.next_id + 1)));
        let ids: Vec<MessageId> =
            sqlx::query_scalar("SELECT id FROM outbox ORDER BY id").fetch_all(store.pool()).await.unwrap();
        assert_eq!(ids, [first.next_id, first.next_id + 1], "no message gets another id");
    }
}

/// Puts the last id this many microseconds ahead of the clock, and returns it.
async fn put_ahead(store: &Store, microseconds: i64) -> MessageId {
    let set = sqlx::query_scalar("SELECT setval('outbox_id_seq', $1)").bind(now(store).await + microseconds);
    set.fetch_one(store.pool()).await.unwrap()
}

async fn raise(store: &Store, minimum: MessageId) -> MessageId {
    let raise = sqlx::query_scalar("SELECT last_id FROM outbox_raise_ids($1)").bind(minimum);
    raise.fetch_one(store.pool()).await.unwrap()
}

#[tokio::test]
async fn a_raise_waits_for_the_clock() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        let minimum = now(&store).await + 1_500_000;
        let last = raise(&store, minimum).await;
        assert!((minimum..=now(&store).await).contains(&last), "{minimum} {last}");
    }
}

#[tokio::test]
async fn a_raise_beyond_the_clock_stops_at_the_minimum() {
    let database = Database::new().await;
    let store = database.store().await;
    let minimum = put_ahead(&store, 60_000_000).await + 2_000_000;
    assert_eq!(raise(&store, minimum).await, minimum);
}

#[tokio::test]
async fn a_raise_on_another_server_also_passes_lost_ids() {
    let database = Database::new().await;
    let store = database.store().await;
    let used = put_ahead(&store, 60_000_000).await;
    arrive_on_another_server(&store).await;
    assert_eq!(raise(&store, used + 1).await, used + 1_000_000_000);
}

#[tokio::test]
async fn raises_that_wait_for_each_other_jump_once() {
    let database = Database::new().await;
    let store = database.store().await;
    let minimum = now(&store).await + 60_000_000;
    let mut barrier = store.pool().begin().await.unwrap();
    let lock = "SELECT pg_advisory_xact_lock(hashtext('outbox recover'), 'outbox'::regclass::oid::integer)";
    barrier.execute(lock).await.unwrap();
    let (first, second, ()) = tokio::join!(raise(&store, minimum), raise(&store, minimum), async {
        wait_for_blocked(&store, 2).await;
        barrier.rollback().await.unwrap();
    });
    assert_eq!([first, second], [minimum; 2]);
}

#[tokio::test]
async fn repeated_recoveries_wait_for_the_clock() {
    let database = Database::new().await;
    let store = database.store().await;
    let mut last = put_ahead(&store, 1_500_000).await;
    for _ in 0..2 {
        let next = store.recover("ann", None).await.unwrap().next_id;
        assert!(last < next && next <= now(&store).await, "{last} {next}");
        last = next;
    }
}

/// With what that release left behind: messages, answers, and the order guard as a trigger.
#[tokio::test]
async fn an_outbox_of_schema_version_11_is_upgraded_with_its_messages_and_continues_behind_its_last_id() {
    for (postgres, _) in Postgres::all() {
        let database = Database::unmigrated(postgres).await;
        let store = database.store().await;
        let mut earlier_release = sqlx::migrate!();
        earlier_release.dangerous_set_table_name("outbox_migrations");
        earlier_release.run_to(11, store.pool()).await.unwrap();
        execute(&store, crate::order_guard::RELEASED_TRIGGER).await;
        let before = seed(&store, &[("a", "e"), ("a", "e")]).await;
        store.hold(ordered_outbox::store::HoldKind::Aggregate, "a", "ann", "why").await.unwrap();

        store.migrate().await.unwrap();
        store.check_schema().await.unwrap();
        let after = seed(&store, &[("a", "e")]).await[0];
        assert!(after > before[1] && after < 10, "{before:?} {after}");
        execute(&store, "TRUNCATE outbox RESTART IDENTITY").await;
        assert!(seed(&store, &[("a", "e")]).await[0] > after);
        assert!(store.recover("ann", None).await.unwrap().next_id > TOO_LARGE / 100);
    }
}

#[tokio::test]
async fn a_new_outbox_starts_from_the_clock() {
    for (postgres, _) in Postgres::all() {
        let database = Database::unmigrated(postgres).await;
        let store = database.store().await;
        let before = now(&store).await;
        store.migrate().await.unwrap();
        let first = seed(&store, &[("a", "e")]).await[0];
        assert!((before..now(&store).await).contains(&first), "{before} {first}");
    }
}

/// It has the source of its original, so SQS would drop a message with an equal id.
#[tokio::test]
async fn a_clone_on_the_same_server_does_not_reuse_the_ids_of_its_original() {
    let original = Database::new().await;
    let copy = original.copy().await;
    let store = copy.store().await;
    let before = now(&store).await;
    assert_eq!(seed(&original.store().await, &[("a", "e")]).await, [1]);
    assert!(seed(&store, &[("a", "e")]).await[0] > before);
}

/// As after a restore with `--no-acl`.
#[tokio::test]
async fn ids_do_not_jump_for_a_producer_that_may_not_read_the_sequence() {
    let database = Database::new().await;
    let mut producer = PgConnection::connect(database.url()).await.unwrap();
    let restored = "REVOKE ALL ON SEQUENCE outbox_server FROM PUBLIC; \
                    GRANT INSERT, SELECT ON outbox TO pg_monitor; SET ROLE pg_monitor";
    producer.execute(restored).await.unwrap();
    assert_eq!([insert(&mut producer, "a").await, insert(&mut producer, "a").await], [1, 2]);
}

#[tokio::test]
async fn producers_that_wait_for_one_jump_make_no_second_one() {
    let database = Database::new().await;
    let store = database.store().await;
    arrive_on_another_server(&store).await;
    let mut barrier = store.pool().begin().await.unwrap();
    let lock = "SELECT pg_advisory_xact_lock(hashtext('outbox recover'), 'outbox'::regclass::oid::integer)";
    barrier.execute(lock).await.unwrap();
    let producers = futures::future::join_all([[("a", "e")], [("b", "e")]].iter().map(|one| seed(&store, one)));
    let (ids, ()) = tokio::join!(producers, async {
        wait_for_blocked(&store, 2).await;
        barrier.rollback().await.unwrap();
    });
    assert_eq!(ids[0][0].abs_diff(ids[1][0]), 1);
}

/// `setval` is replaced by one that stalls, while running statements draw ids past the clock.
#[tokio::test]
async fn a_stalled_recovery_does_not_move_ids_backward() {
    let database = Database::new().await;
    let store = database.store().await;
    let stalling = "
        CREATE FUNCTION public.setval(s regclass, v bigint) RETURNS bigint LANGUAGE sql AS $$
            SELECT pg_advisory_xact_lock(7) WHERE s = 'outbox_id_seq'::regclass;
            SELECT pg_catalog.setval(s, v) $$;
        ALTER FUNCTION outbox_advance_ids SET search_path = public, pg_catalog";
    store.pool().execute(stalling).await.unwrap();
    store.recover("ann", None).await.unwrap();
    let mut barrier = store.pool().begin().await.unwrap();
    barrier.execute("SELECT pg_advisory_xact_lock(7)").await.unwrap();
    let (recovered, drawn) = tokio::join!(store.recover("ann", None), async {
        wait_for_blocked(&store, 1).await;
        let draw = sqlx::query_scalar("SELECT max(nextval('outbox_id_seq')) FROM generate_series(1, 500000)");
        let drawn: MessageId = draw.fetch_one(store.pool()).await.unwrap();
        barrier.rollback().await.unwrap();
        drawn
    });
    assert!(recovered.unwrap().next_id > drawn);
}

async fn wait_for_blocked(store: &Store, sessions: u64) {
    let blocked = "SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'";
    eventually("sessions wait for the lock", || async { execute(store, blocked).await == sessions }).await;
}
