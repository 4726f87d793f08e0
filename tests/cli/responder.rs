//! The role that can retry and hold, but cannot replace or skip.

use sqlx::AssertSqlSafe;
use test_support::program::{Outbox, TempFile, die};
use test_support::{Database, Postgres, execute, seed};

use crate::logins::{Logins, ROLES};

/// Messages 1 and 2 are gates.
async fn gated(postgres: Postgres) -> Logins {
    let logins = Logins::on(postgres).await;
    let store = logins.database().store().await;
    seed(&store, &[("order-1", "a"), ("order-2", "b")]).await;
    die(&store, "boom").await;
    logins
}

#[tokio::test]
async fn a_responder_retries_and_holds() {
    for (postgres, _) in Postgres::all() {
        let logins = gated(postgres).await;
        for command in ["retry 1", "retry --aggregate-type=order --yes", "hold order-1 --reason=x", "unhold order-1"] {
            let ran = logins.run("responder", &command.split(' ').collect::<Vec<_>>());
            assert_eq!(ran.code, 0, "{command}: {ran}");
        }
        let audit = sqlx::query_scalar("SELECT action || ' ' || name FROM outbox_audit WHERE login = $1 ORDER BY id");
        let store = logins.database().store().await;
        let audit: Vec<String> = audit.bind(logins.name("responder")).fetch_all(store.pool()).await.unwrap();
        assert_eq!(audit, ["retry 1", "retry 2", "hold order-1", "unhold order-1"]);
    }
}

#[tokio::test]
async fn a_responder_is_told_which_role_another_command_needs() {
    let (logins, payload) = (gated(Postgres::Latest).await, TempFile::new("{}"));
    for args in [
        &["skip", "1", "--reason=x"][..],
        &["replace", "1", "--payload-file", payload.path(), "--reason=x"],
        &["erase", "1", "--skip-unsent", "--reason=x"],
        &["show", "1", "--payload"],
        &["resend", "cancel", "1", "--reason=x"],
        &["recover"],
    ] {
        let ran = logins.run("responder", args);
        assert!(ran.code == 1 && ran.stderr.contains("the operator role"), "{args:?}: {ran}");
    }
    assert_eq!(execute(&logins.database().store().await, "SELECT FROM outbox WHERE status = 'dead'").await, 2);
}

#[tokio::test]
async fn a_responder_cannot_finish_a_message_in_sql() {
    let logins = gated(Postgres::Latest).await;
    let store = logins.store("responder").await;
    for (statement, cause) in [
        ("UPDATE outbox SET status = 'done', died_at = NULL", "outbox_done_at_when_done"),
        ("UPDATE outbox SET status = 'done', died_at = NULL, done_at = now()", "permission denied"),
        ("UPDATE outbox SET payload = '1'", "permission denied"),
        ("DELETE FROM outbox", "permission denied"),
    ] {
        let error = sqlx::raw_sql(AssertSqlSafe(statement)).execute(store.pool()).await.unwrap_err();
        assert!(error.to_string().contains(cause), "{statement}: {error}");
    }
}

#[tokio::test]
async fn check_recognizes_a_responder() {
    let ran = Logins::on(Postgres::Latest).await.run("responder", &["check"]);
    assert!(ran.code == 0 && ran.stdout.contains("is for responders"), "{ran}");
    assert!(ran.stdout.contains("dry run: retry and hold\n") && !ran.stdout.contains("other roles"), "{ran}");
}

#[tokio::test]
async fn migrate_revokes_what_would_allow_a_skip() {
    let logins = gated(Postgres::Latest).await;
    logins.execute(&format!("GRANT UPDATE (done_at, skip_reason) ON outbox TO {}", logins.role("responder"))).await;
    assert_eq!(Outbox::on(logins.database()).run(&["migrate", "--roles", logins.prefix()]).code, 0);
    assert!(logins.run("responder", &["skip", "1", "--reason=x"]).stderr.contains("permission denied"));
}

#[tokio::test]
async fn an_administrator_can_create_the_responder() {
    let logins = Logins::without_roles(Database::unmigrated(Postgres::Latest).await);
    let (owner, responder, reader) = (logins.name("owner"), logins.role("responder"), logins.role("reader"));
    let others = ROLES.map(|role| format!("CREATE ROLE {};", logins.role(role))).concat();
    logins.execute(&format!("{others} CREATE ROLE {responder} IN ROLE {reader}")).await;
    logins.execute(&format!("CREATE ROLE {owner} LOGIN PASSWORD 'outbox'")).await;
    logins.execute(&format!("GRANT CREATE ON SCHEMA public TO {owner}")).await;
    let ran = logins.run("owner", &["migrate", "--json", "--roles", logins.prefix()]);
    assert_eq!(ran.json()["roles"][5], responder, "{ran}");
}
