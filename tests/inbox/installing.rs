//! `outbox migrate --inbox`, and what keeps inboxes and outboxes apart.

use ordered_outbox::Store;
use ordered_outbox::store::Login;
use serde_json::json;
use sqlx::{AssertSqlSafe, Executor as _};
use test_support::program::Outbox;
use test_support::queue::Queue;
use test_support::{Database, Postgres, migrate_to, seed};

use crate::fixture::{Inbox, assert_has, ours, receive};

#[tokio::test]
async fn an_outbox_is_installed_beside_inboxes() {
    let database = Database::unmigrated(Postgres::Latest).await;
    for command in [&["migrate", "--inbox", "--schema=a"][..], &["migrate", "--inbox", "--schema=b"], &["migrate"]] {
        assert_has(&Outbox::on(&database).run(command), "exit 0");
    }
    assert!(!database.store().await.is_inbox().await.unwrap());
}

#[tokio::test]
async fn the_printed_script_installs_an_inbox() {
    for (postgres, _) in Postgres::all() {
        let database = Database::unmigrated(postgres).await;
        let [inbox, outbox] = [&["migrate", "--print", "--inbox", "--schema=a"][..], &["migrate", "--print"]]
            .map(|command| Outbox::new().run(command).stdout);
        let script = format!("{inbox}{inbox}{outbox} SELECT a.outbox_receive('[]')");
        database.store().await.pool().execute(AssertSqlSafe(script)).await.unwrap();
    }
}

#[tokio::test]
async fn an_outbox_in_use_stays_one() {
    let database = Database::new().await;
    seed(&database.store().await, &[("a", "e")]).await;
    assert_has(&Outbox::on(&database).run(&["migrate", "--inbox", "--schema=public"]), "in use");
}

#[tokio::test]
async fn an_inbox_cannot_hide_the_outbox_from_a_role() {
    let database = Database::new().await;
    let role: String = sqlx::query_scalar("SELECT user::text").fetch_one(database.store().await.pool()).await.unwrap();
    assert_has(&Outbox::on(&database).run(&["migrate", "--inbox", "--schema", &role]), "would hide public.outbox");
}

#[tokio::test]
async fn an_outbox_receives_nothing() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    assert_has(&receive(database.store().await.pool(), "[]").await.unwrap_err(), "is an outbox");
    let ran = Outbox::on(&database).with_aws().run(&["receive", "--queue-url", queue.url(), "--to=stdout"]);
    assert_has(&ran, "--schema NAME`\nexit 2");
}

#[tokio::test]
async fn an_inbox_is_not_used_as_an_outbox() {
    let (inbox, queue) = (Inbox::new().await, Queue::fifo().await);
    assert_has(&inbox.run(&format!("run --queue-url={}", queue.url())), "cannot be sent to a queue");
    assert_has(&inbox.run("run --to=stdout --source=other"), "remove --source");
    assert_has(&inbox.run("enqueue --aggregate-type=a --aggregate-id=a --event-type=e --payload=1"), "is an inbox");
}

#[tokio::test]
async fn an_emptied_inbox_stays_one() {
    let inbox = Inbox::new().await;
    let cleaner = "DO $$ BEGIN EXECUTE (SELECT 'TRUNCATE ' || string_agg(tablename, ',') FROM pg_tables \
                   WHERE schemaname = 'ledger'); END $$";
    inbox.sql(cleaner).await;
    inbox.receive(&[ours("a", 1)]).await;
    assert_eq!(inbox.apply(&format!("{}-101", inbox.store.source().await.unwrap())).await, Ok(true));
    assert_has(&inbox.ok("migrate"), "this is an inbox");
}

#[tokio::test]
async fn each_role_can_do_only_its_work() {
    let (inbox, prefix) = (Inbox::new().await, format!("inbox_{:x}", rand::random::<u64>()));
    let roles: Vec<String> =
        serde_json::from_value(inbox.run(&format!("migrate --inbox --json --roles={prefix}")).json()["roles"].take())
            .unwrap();
    inbox.receive(&[ours("a", 2)]).await;
    inbox.try_heads().await;
    let store = format!("SELECT outbox_receive('{}')", json!([ours("a", 1)]));
    for (sql, expected) in [
        (store.as_str(), "receiver"),
        ("SELECT outbox_apply('in-101')", "handler"),
        ("SELECT payload FROM outbox", "dispatcher operator"),
        ("SELECT digest FROM outbox_received", "dispatcher operator"),
        ("DELETE FROM outbox_applied", ""),
    ] {
        let mut allowed = Vec::new();
        for role in &roles {
            let result = inbox.store.pool().execute(AssertSqlSafe(format!("SET LOCAL ROLE {role}; {sql}"))).await;
            allowed.extend(result.ok().and(role.rsplit('_').next()));
        }
        assert_eq!(allowed.join(" "), expected, "{sql}");
    }
    for (role, commands) in [
        ("dispatcher", "run --drain --to=stdout,verify"),
        ("reader", "blocked,show shop/1,history a,verify"),
        (
            "operator",
            "replace shop/1 --remove-header=outbox:id --out-of-order --reason=x,erase shop/2 --reason=x --yes",
        ),
        ("housekeeper", "purge --older-than=0s"),
        ("handler", "check"),
        ("receiver", "check"),
    ] {
        let url = format!("{}?schema=ledger&options=-crole%3D{prefix}_{role}", inbox.database.url());
        for command in commands.split(',') {
            assert_has(&Outbox::new().env("DATABASE_URL", &url).run(&command.split(' ').collect::<Vec<_>>()), "exit 0");
        }
    }
    inbox.sql(&format!("DROP OWNED BY {0}; DROP ROLE {0}", roles.join(","))).await;
}

/// 0.3.0 left one message applied, one done without its record, and a gate with a record.
#[tokio::test]
async fn an_inbox_of_schema_29_opens_with_its_contradictions() {
    for (postgres, _) in Postgres::all() {
        let database = Database::unmigrated(postgres).await;
        database.store().await.pool().execute("CREATE SCHEMA ledger").await.unwrap();
        let url = database.url().to_owned();
        let login = Login::new(move || Ok(url.clone())).in_schema("ledger");
        let inbox = Inbox { store: Store::log_in_by(login, 2).await.unwrap(), database };
        migrate_to(&inbox.store, 29).await;
        inbox.sql(&format!("DO $$ BEGIN {} END $$", include_str!("../../src/schema/inbox/mark.sql"))).await;
        inbox.sql("SELECT setval('outbox_server', outbox_server_key()), setval('outbox_id_seq', 100)").await;
        inbox.receive(&[ours("a", 1), ours("b", 2), ours("c", 3)]).await;
        let released = "UPDATE outbox_identity SET source = 'in';
            SELECT outbox_apply('in-101'), outbox_apply('in-103');
            UPDATE outbox SET status = 'done', done_at = now() - interval '1 day' WHERE id < 103;
            UPDATE outbox SET status = 'dead', last_error = 'HTTP 422; response: no account' WHERE id = 103";
        inbox.sql(released).await;

        inbox.ok("migrate --inbox --require-apply");
        let effects = inbox.each("(SELECT effect FROM outbox_effects(ARRAY[id]))").await;
        assert_eq!(effects, ["applied", "unapplied", "refused"]);
        assert_eq!(inbox.apply("in-101").await, Ok(false));
        assert_has(&inbox.ok("status"), "1 not applied");
        assert_eq!(inbox.each("(SELECT kind FROM outbox_response WHERE message_id = id)").await, ["", "", "refusal"]);
        assert_has(&inbox.run("retry shop/3"), "--apply-again");
        inbox.ok("retry shop/3 --apply-again --reason=x");
        assert_eq!(inbox.apply("in-103-r1").await, Ok(true));
    }
}
