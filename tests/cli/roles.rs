//! `outbox migrate --roles`: each role can do its work, by the commands and the library that do it.

use std::time::Duration;

use ordered_outbox::internals::{self, Settlement, Verdict};
use ordered_outbox::{State, enqueue_many};
use serde_json::json;
use sqlx::Row as _;

use crate::logins::{Logins, ROLES};
use test_support::program::{Outbox, TempFile, die, publish_heads, with_newest};
use test_support::queue::Queue;
use test_support::{Database, Postgres, execute, ids, message, request, rows, seed, untried};

#[tokio::test]
async fn a_producer_writes_messages_by_library_command_and_insert_and_learns_their_ids() {
    for (postgres, _) in Postgres::all() {
        let logins = Logins::on(postgres).await;
        let store = logins.store("producer").await;
        let mut tx = store.pool().begin().await.unwrap();
        assert_eq!(enqueue_many(&mut tx, &[message("order-1", "a"), message("order-1", "b")]).await.unwrap(), [1, 2]);
        let insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers) \
                      VALUES ('order', 'order-1', 'c', '{}', '{}') RETURNING id";
        let id: i64 = sqlx::query_scalar(insert).fetch_one(&mut *tx).await.unwrap();
        assert_eq!(id, 3);
        tx.commit().await.unwrap();
        let message = ["--aggregate-type=order", "--aggregate-id=order-1", "--event-type=d", "--payload={}"];
        let ran = logins.run("producer", &[&["enqueue"], &message[..]].concat());
        assert_eq!(ran.to_string(), "enqueued message 4 of order-1\nexit 0");
    }
}

/// For a column without a value, some of them send a default of their own, some `DEFAULT`, some null; and some ask for every column back.
#[tokio::test]
async fn an_orm_producer_sees_only_its_own_messages() {
    for (postgres, major) in Postgres::all() {
        let logins = Logins::on(postgres).await;
        seed(&logins.database().store().await, &[("order-1", "a")]).await;
        let store = logins.store("producer").await;
        let columns = "aggregate_type, aggregate_id, event_type, payload, headers, available_at, ordered, created_at";
        for (defaults, returned) in [
            ("'{}', now(), true, now()", "*"),
            ("DEFAULT, DEFAULT, DEFAULT, DEFAULT", "id, headers, available_at, ordered, created_at"),
            ("NULL, NULL, NULL, NULL", "id"),
        ] {
            let insert = format!(
                "INSERT INTO outbox_new_message ({columns}) VALUES ('order', 'order-1', 'b', '{{\"a\": 1}}', {defaults}) RETURNING {returned}"
            );
            let row = sqlx::query(sqlx::AssertSqlSafe(insert)).fetch_one(store.pool()).await.unwrap();
            assert!(row.get::<i64, _>("id") > 1, "PostgreSQL {major}");
        }
        let as_producer = async |sql: &'static str| {
            let refused = sqlx::query(sql).fetch_optional(store.pool()).await.map(|row| row.is_some());
            refused.map_err(|error| error.as_database_error().unwrap().message().to_owned())
        };
        assert_eq!(as_producer("SELECT FROM outbox_new_message").await, Ok(false), "not even its own, later");
        let told = [
            as_producer("SELECT payload FROM outbox").await,
            as_producer("UPDATE outbox_new_message SET payload = '{}'").await,
            as_producer("DELETE FROM outbox_new_message").await,
            as_producer("INSERT INTO outbox_new_message (id, aggregate_type, aggregate_id, event_type, payload) VALUES (1, 'a', 'b', 'c', '{}')").await,
            as_producer("INSERT INTO outbox_new_message (aggregate_type, aggregate_id, event_type, payload) VALUES ('a', 'b c', 'd', '{}')").await,
        ];
        insta::allow_duplicates! {
            insta::assert_snapshot!(told.map(Result::unwrap_err).join("\n"), @r#"
            permission denied for table outbox
            cannot update view "outbox_new_message"
            cannot delete from view "outbox_new_message"
            id is given: leave it to the outbox, which gives ids in the order of the messages
            aggregate_id contains ' ': SQS allows only ASCII letters, digits and punctuation
            "#);
        }
        let rows = rows(&logins.database().store().await).await;
        assert_eq!(rows.len(), 4);
        assert!(rows.iter().all(|(_, status, _)| status == "pending"), "{rows:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dispatcher_passes_the_check_and_sends_everything() {
    for (postgres, _) in Postgres::all() {
        let (logins, queue) = (Logins::on(postgres).await, Queue::fifo().await);
        seed(&logins.database().store().await, &[("order-1", "a"), ("order-1", "b"), ("order-2", "c")]).await;
        let check = logins.run("dispatcher", &["check", "--queue-url", queue.url()]);
        assert_eq!(check.code, 0, "{check}");
        let run = logins.run("dispatcher", &["run", "--drain", "--json", "--log=warn", "--queue-url", queue.url()]);
        assert_eq!((run.code, run.json()["published"].clone(), run.stderr.as_str()), (0, json!(3), ""), "{run}");
    }
}

#[tokio::test]
async fn check_recognizes_a_role_for_other_work() {
    for (postgres, _) in Postgres::all() {
        let logins = Logins::on(postgres).await;
        let check = |role: &str| {
            let ran = logins.run(role, &["check"]);
            let login = ran.stdout.lines().find(|line| line.contains(" login ")).unwrap_or_default().to_owned();
            assert!(!ran.stdout.contains("GRANT"), "{ran}");
            format!("{} {}", ran.code, login.replace(logins.prefix(), "PREFIX"))
        };
        let told = ["operator", "housekeeper", "producer", "reader"].map(check);
        let rights = format!("REVOKE DELETE ON outbox_hold FROM {}", logins.role("operator"));
        logins.execute(&rights).await;
        insta::allow_duplicates! {
            insta::assert_snapshot!([&told[..], &[check("operator")]].concat().join("\n"), @"
            0 ok     login             PREFIX_operator_login is for operators: retry, replace, skip, hold, unhold, recover, and all read-only commands
            0 ok     login             PREFIX_housekeeper_login is for jobs that delete old messages: purge
            0 ok     login             PREFIX_producer_login is for services that write messages: enqueue
            0 ok     login             PREFIX_reader_login is for read-only access: status, gates, show, history, holds, audit, verify
            1 problem  login             PREFIX_operator_login is for operators: retry, replace, skip, hold, unhold, recover, and all read-only commands; but it lacks some privileges: repeat `outbox migrate --roles` as the owner of the tables
            ");
        }
    }
}

#[tokio::test]
async fn check_does_not_pass_a_denied_statement() {
    let logins = Logins::on(Postgres::Latest).await;
    logins.execute(&format!("REVOKE ALL ON FUNCTION outbox_erase FROM {}", logins.role("operator"))).await;
    let ran = logins.run("operator", &["check"]);
    assert!(ran.code == 0 && ran.stdout.contains("dry run: gates and holds, move, resend, consumers\n"), "{ran}");
    assert!(ran.stdout.contains("may not run some statements (erase)"), "{ran}");
}

#[tokio::test]
async fn check_runs_the_function_of_an_inbox_role() {
    let logins = Logins::without_roles(Database::new().await);
    let store = logins.database().store().await;
    store.migrate_inbox().await.unwrap();
    store.grant_roles(&logins.prefix().parse().unwrap()).await.unwrap();
    for (name, function) in [("receiver", "outbox_receive"), ("handler", "outbox_apply")] {
        let (login, role) = (logins.name(name), logins.role(name));
        logins.execute(&format!("CREATE ROLE {login} LOGIN PASSWORD 'outbox' IN ROLE {role}")).await;
        let ran = logins.run(name, &["check"]);
        assert!(ran.code == 0 && ran.stdout.contains(&format!("dry run: {function}\n")), "{ran}");
        assert!(!ran.stdout.contains("other roles"), "{ran}");
    }
}

#[tokio::test]
async fn check_names_what_a_reader_lacks_to_dispatch() {
    let (logins, queue) = (Logins::on(Postgres::Latest).await, Queue::fifo().await);
    let ran = logins.run("reader", &["check", "--queue-url", queue.url()]);
    assert!(ran.code == 1 && ran.stdout.contains("may not dispatch"), "{ran}");
}

/// What a short run may not come to.
#[tokio::test]
async fn a_dispatcher_may_run_every_statement_of_a_dispatcher() {
    for (postgres, _) in Postgres::all() {
        let logins = Logins::on(postgres).await;
        seed(&logins.database().store().await, &[("order-1", "a"), ("order-2", "b"), ("order-2", "c")]).await;
        let store = logins.store("dispatcher").await;
        let claimed = internals::claim(&store, &request("w", 10)).await.unwrap().messages;
        assert_eq!(ids(&claimed), [1, 2]);
        let done = Verdict::Done { broker_message_id: Some("m".into()), broker_sequence: Some("1".into()) };
        internals::finalize(&store, &[Settlement::tried(&claimed[0], done)]).await.unwrap();
        internals::release(&store, &[untried(2, claimed[1].lease_version)]).await.unwrap();
        store.park(None, 10, Duration::ZERO).await.unwrap();
        store.sweep("", 10).await.unwrap();
        internals::reap(&store, 12, 10).await.unwrap();
        assert_eq!(store.sample(Duration::ZERO).await.unwrap().done, 1);
        assert!(store.purge_turn(Duration::from_mins(1)).await.unwrap());
        store.listen().await.unwrap();
        let overtake = "UPDATE outbox SET status = 'done', done_at = now(), first_tried_at = now() WHERE id = 3";
        execute(&store, overtake).await;
        assert_eq!(store.verify(10, Duration::ZERO, |_, _| {}).await.unwrap().violations(), 1);
    }
}

#[tokio::test]
async fn an_operator_gives_every_answer_and_the_record_says_who_was_logged_in() {
    for (postgres, _) in Postgres::all() {
        let logins = Logins::on(postgres).await;
        let store = logins.database().store().await;
        seed(&store, &[("order-1", "a"), ("order-2", "b"), ("order-3", "c"), ("order-3", "d")]).await;
        die(&store, "boom").await;
        let payload = TempFile::new("{\"total\": 1}");
        for args in [
            &["retry", "1"][..],
            &["replace", "2", "--payload-file", payload.path(), "--reason=x"],
            &["skip", "3", "--reason=x"],
            &["hold", "order-1", "--reason=x"],
            &["unhold", "order-1"],
            &["recover"],
            &["blocked"],
            &["status"],
            &["show", "2", "--payload"],
            &["holds"],
        ] {
            let ran = logins.run("operator", &[args, &["--log=warn"]].concat());
            assert_eq!((ran.code, ran.stderr.as_str()), (0, ""), "{args:?}: {ran}");
        }
        let audit = logins.run("operator", &["audit", "--json"]).json();
        let answers = audit["answers"].as_array().unwrap();
        assert_eq!(answers.len(), 6);
        assert!(answers.iter().all(|answer| answer["login"] == json!(logins.name("operator"))), "{audit}");
    }
}

#[tokio::test]
async fn a_reader_sees_everything_but_payloads_and_learns_why() {
    for (postgres, _) in Postgres::all() {
        let logins = Logins::on(postgres).await;
        let store = logins.database().store().await;
        seed(&store, &[("order-1", "a"), ("order-1", "b")]).await;
        die(&store, "boom").await;
        for args in [
            &["status"][..],
            &["blocked"],
            &["blocked", "--by-cause"],
            &["show", "1"],
            &["history", "order-1"],
            &["holds"],
            &["audit"],
            &["verify"],
        ] {
            let ran = logins.run("reader", args);
            assert_eq!((ran.code, ran.stderr.as_str()), (0, ""), "{args:?}: {ran}");
        }
        insta::allow_duplicates! {
            insta::assert_snapshot!(logins.run("reader", &["show", "1", "--payload"]), @"
            stderr: outbox: this command needs the reader role, and with --payload the operator role: show the contents: permission denied for table outbox; connect as a role that has this privilege, see docs/operations/security.md
            exit 1
            ");
            insta::assert_snapshot!(logins.run("reader", &["skip", "1", "--reason=x"]), @"
            stderr: outbox: this command needs the operator role: skip: permission denied for table outbox; connect as a role that has this privilege, see docs/operations/security.md
            exit 1
            ");
        }
    }
}

#[tokio::test]
async fn a_housekeeper_purges() {
    for (postgres, _) in Postgres::all() {
        let logins = Logins::on(postgres).await;
        let store = logins.database().store().await;
        seed(&store, &[("order-1", "a"), ("order-1", "b")]).await;
        publish_heads(&store).await;
        execute(&store, "INSERT INTO outbox_replaced VALUES (1, 1, '{}')").await;
        let ran = logins.run("housekeeper", &["purge", "--older-than=0s"]);
        assert_eq!(ran.to_string(), "purged 1 message\nexit 0");
        assert_eq!(rows(&store).await.len(), 1);
        assert_eq!(execute(&store, "DELETE FROM outbox_replaced").await, 0, "what was replaced goes with its message");
    }
}

/// An upgrade brings tables and columns, and may take a right away.
#[tokio::test]
async fn a_repetition_restores_exactly_the_rights_and_leaves_members_alone() {
    for (postgres, _) in Postgres::all() {
        let logins = Logins::on(postgres).await;
        let store = logins.database().store().await;
        let (producer, operator) = (logins.role("producer"), logins.role("operator"));
        let rights = "SELECT string_agg(format('%s %s %s', relname, relacl, (SELECT string_agg(attname || attacl::text, ' ' \
                      ORDER BY attnum) FROM pg_attribute WHERE attrelid = c.oid)), ' ' ORDER BY relname) \
                      FROM pg_class AS c WHERE relname LIKE 'outbox%'";
        let rights = async || sqlx::query_scalar::<_, String>(rights).fetch_one(store.pool()).await.unwrap();
        let before = rights().await;
        logins.execute(&format!("GRANT ALL ON outbox TO {producer}; REVOKE ALL ON outbox_audit FROM {operator}")).await;
        assert_ne!(rights().await, before);
        let ran = Outbox::on(logins.database()).run(&["migrate", "--json", "--roles", logins.prefix()]);
        assert_eq!(
            ran.json()["roles"],
            ROLES.into_iter().chain(["responder"]).map(|role| logins.role(role)).collect::<serde_json::Value>()
        );
        assert_eq!(rights().await, before);
        assert_eq!(logins.run("operator", &["audit"]).code, 0);
    }
}

#[tokio::test]
async fn who_may_not_create_roles_learns_what_an_administrator_has_to_run() {
    for (postgres, _) in Postgres::all() {
        let logins = Logins::without_roles(Database::unmigrated(postgres).await);
        let (owner, prefix) = (logins.name("owner"), logins.prefix());
        logins
            .execute(&format!("CREATE ROLE {owner} LOGIN PASSWORD 'outbox'; GRANT CREATE ON SCHEMA public TO {owner}"))
            .await;
        let migrate = || logins.run("owner", &["migrate", "--roles", prefix]);
        let refused = migrate();
        assert_eq!(refused.code, 1);
        insta::allow_duplicates! {
            insta::assert_snapshot!(refused.to_string().replace(prefix, "PREFIX"), @"
            stderr: outbox: role PREFIX_owner_login may not create roles: ask an administrator to run `CREATE ROLE PREFIX_producer NOLOGIN; CREATE ROLE PREFIX_dispatcher NOLOGIN; CREATE ROLE PREFIX_operator NOLOGIN; CREATE ROLE PREFIX_reader NOLOGIN; CREATE ROLE PREFIX_housekeeper NOLOGIN`, then repeat `outbox migrate --roles`
            exit 1
            ");
        }
        let (_, rest) = refused.stderr.split_once('`').unwrap();
        logins.execute(rest.split_once('`').unwrap().0).await;
        insta::allow_duplicates! {
            insta::assert_snapshot!(with_newest(&migrate().to_string()).replace(prefix, "PREFIX"), @r"
            the schema is up to date at version NEWEST
            privileges are up to date; GRANT these roles to your login roles: PREFIX_producer, PREFIX_dispatcher, PREFIX_operator, PREFIX_reader, PREFIX_housekeeper
            the optional role PREFIX_responder is not set up: to use it, ask an administrator to create it as a member of PREFIX_reader, and repeat this command
            exit 0
            ");
        }
    }
}

#[tokio::test]
async fn who_does_not_own_the_tables_learns_who_does() {
    let logins = Logins::without_roles(Database::new().await);
    let other = logins.name("other");
    logins
        .execute(&format!(
            "CREATE ROLE {other} LOGIN PASSWORD 'outbox' CREATEROLE; GRANT CREATE ON SCHEMA public TO {other}; \
                             GRANT ALL ON ALL TABLES IN SCHEMA public TO {other}"
        ))
        .await;
    let refused = logins.run("other", &["migrate", "--roles", logins.prefix()]);
    insta::assert_snapshot!(refused.to_string().replace(logins.prefix(), "PREFIX"), @"
    stderr: outbox: role PREFIX_other_login does not own the outbox and cannot grant privileges: run `outbox migrate --roles` as outbox
    exit 1
    ");
}

#[tokio::test]
async fn the_roles_work_in_a_schema_that_nobody_else_may_use() {
    let logins = Logins::without_roles(Database::unmigrated(Postgres::Latest).await);
    logins
        .execute("DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET search_path = shop', current_database()); END $$")
        .await;
    logins.execute("CREATE SCHEMA shop").await;
    let ran = Outbox::on(logins.database()).run(&["migrate", "--roles", logins.prefix()]);
    assert_eq!(ran.code, 0, "{ran}");
    let (login, role) = (logins.name("reader"), logins.role("reader"));
    logins.execute(&format!("CREATE ROLE {login} LOGIN PASSWORD 'outbox' IN ROLE {role}")).await;
    assert_eq!(logins.run("reader", &["blocked"]).code, 0);
    let store = logins.database().store().await;
    assert_eq!(execute(&store, "SELECT FROM shop.outbox").await, 0);
}

#[test]
fn a_prefix_that_would_need_quotes_is_refused() {
    let ran = Outbox::new().run(&["migrate", "--roles", "x; DROP TABLE outbox"]);
    insta::assert_snapshot!(ran, @"
    stderr: outbox: invalid value 'x; DROP TABLE outbox' for '--roles [<PREFIX>]': use 1 to 50 lowercase letters, digits and _, starting with a letter and not with the reserved prefix pg_
    exit 2
    ");
}

/// `check_privileges.sql` and `roles.sql` name the same columns.
#[tokio::test]
async fn the_check_misses_every_single_right_of_a_dispatcher() {
    let logins = Logins::on(Postgres::Latest).await;
    let (store, role) = (logins.store("dispatcher").await, logins.role("dispatcher"));
    let written = "SELECT attname::text FROM pg_attribute WHERE attrelid = 'outbox'::regclass AND attnum > 0 \
                   AND has_column_privilege('outbox', attname, 'UPDATE')";
    let written: Vec<String> = sqlx::query_scalar(written).fetch_all(store.pool()).await.unwrap();
    assert_eq!(written.len(), 23, "{written:?}");
    let columns = written.iter().map(|column| format!("UPDATE ({column}) ON outbox"));
    let rights = columns
        .chain(["SELECT ON outbox", "UPDATE (held_at) ON outbox_hold", "UPDATE ON outbox_sample"].map(str::to_owned))
        .chain(["SELECT", "INSERT", "UPDATE", "DELETE"].map(|right| format!("{right} ON outbox_destination")));
    for right in rights {
        logins.execute(&format!("REVOKE {right} FROM {role}")).await;
        let checks = store.checks().await;
        let found = checks.iter().find(|check| check.name == "privileges").unwrap();
        assert_eq!(found.state, State::Problem, "{right}");
        logins.execute(&format!("GRANT {right} TO {role}")).await;
    }
}
