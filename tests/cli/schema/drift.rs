//! What `check`, `run` and `migrate` do about a schema that somebody changed.

use ordered_outbox::internals::known_version;

use crate::logins::{Logins, ROLES};
use test_support::program::{Outbox, Ran};
use test_support::{Database, Postgres, execute, seed};

fn check(database: &Database) -> Ran {
    Outbox::on(database).run(&["check", "--to=stdout"])
}

fn drain(database: &Database) -> Ran {
    Outbox::on(database).run(&["run", "--drain", "--to=stdout"])
}

#[tokio::test]
async fn a_publication_that_fails_claims_fails_check_and_drain() {
    for (postgres, major) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("order-1", "a")]).await;
        execute(&store, "CREATE PUBLICATION p FOR TABLE outbox").await;
        execute(&store, "ALTER TABLE outbox REPLICA IDENTITY FULL").await;
        let mut detail = "unpublished generated columns";
        if major < 18 {
            assert_eq!(check(&database).code, 0);
            execute(&store, "ALTER PUBLICATION p SET TABLE outbox (id)").await;
            detail = "does not cover the replica identity";
        }
        for ran in [check(&database), drain(&database)] {
            let text = ran.to_string();
            assert!(ran.code == 1 && text.contains("REPLICA IDENTITY DEFAULT") && text.contains(detail), "{ran}");
        }
        execute(&store, "ALTER TABLE outbox REPLICA IDENTITY DEFAULT").await;
        assert_eq!(drain(&database).code, 0);
    }
}

#[tokio::test]
async fn drift_fails_check_but_only_warns_a_dispatcher() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        seed(&store, &[("order-1", "a")]).await;
        execute(&store, "ALTER TABLE outbox SET UNLOGGED").await;
        assert_eq!(check(&database).code, 1);
        let ran = drain(&database);
        assert!(ran.code == 0 && ran.stdout.contains("order-1") && ran.stderr.contains("is unlogged"), "{ran}");
    }
}

#[tokio::test]
async fn an_unlogged_inbox_does_not_start() {
    let database = Database::unmigrated(Postgres::Latest).await;
    assert_eq!(Outbox::on(&database).run(&["migrate", "--inbox", "--schema=public", "--require-apply=false"]).code, 0);
    execute(&database.store().await, "ALTER TABLE outbox SET UNLOGGED").await;

    let ran = drain(&database);

    assert!(ran.code == 1 && ran.stderr.contains("ALTER TABLE outbox SET LOGGED"), "{ran}");
}

#[tokio::test]
async fn migrate_reports_what_it_repaired_and_what_remains() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let change = "ALTER TABLE outbox ALTER status DROP DEFAULT, ALTER status DROP NOT NULL";
        execute(&database.store().await, change).await;
        let ran = Outbox::on(&database).run(&["migrate"]).to_string();
        let remaining = "column outbox.status allows NULL: ALTER TABLE outbox ALTER COLUMN status SET NOT NULL; \
                         this locks and scans the table";
        let report = format!("\nrepaired: column outbox.status has no default\nnot repaired: {remaining}\nexit 0");
        assert!(ran.ends_with(&report), "{ran}");
        assert_eq!(Outbox::on(&database).run(&["migrate", "--json"]).json()["not_repaired"][0], remaining);
    }
}

#[tokio::test]
async fn a_newer_schema_is_neither_compared_nor_repaired() {
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        let store = database.store().await;
        let newer =
            "INSERT INTO outbox_migrations SELECT max(version) + 1, '', now(), true, '', 0 FROM outbox_migrations";
        execute(&store, newer).await;
        execute(&store, "DROP TRIGGER outbox_wake ON outbox").await;
        let (ran, version) = (check(&database), format!("{}, in schema public", known_version() + 1));
        assert!(ran.code == 0 && ran.stdout.contains(&version) && ran.stdout.contains("the newer program"), "{ran}");
        assert_eq!(Outbox::on(&database).run(&["migrate"]).code, 0);
        assert_eq!(execute(&store, "SELECT FROM pg_trigger WHERE tgname = 'outbox_wake'").await, 0);
    }
}

#[tokio::test]
async fn every_role_sees_drift_and_no_false_alarm() {
    for (postgres, _) in Postgres::all() {
        let logins = Logins::on(postgres).await;
        let check = |role| logins.run(role, if role == "dispatcher" { &["check", "--to=stdout"] } else { &["check"] });
        for role in ROLES {
            let ran = check(role);
            assert!(ran.code == 0 && !ran.stdout.contains("schema review"), "{ran}");
            assert_eq!(ran.stdout.contains("succeed in a dry run"), role != "reader", "{ran}");
        }
        logins.execute("ALTER SEQUENCE outbox_id_seq CACHE 20").await;
        for ran in ROLES.map(check) {
            assert!(ran.code == 1 && ran.stdout.contains("CACHE 20"), "{ran}");
        }
    }
}

#[tokio::test]
async fn an_adoption_is_no_drift() {
    let table = "CREATE TABLE outbox_events (id bigserial PRIMARY KEY, aggregate_type text NOT NULL, \
                 aggregate_id text NOT NULL, event_type text NOT NULL, payload jsonb NOT NULL, sent_at timestamptz)";
    for (postgres, _) in Postgres::all() {
        let database = Database::on(postgres).await;
        execute(&database.store().await, table).await;
        for ran in [Outbox::on(&database).run(&["adopt", "outbox_events"]), check(&database)] {
            assert!(ran.code == 0 && !ran.stdout.contains("schema review"), "{ran}");
        }
    }
}
