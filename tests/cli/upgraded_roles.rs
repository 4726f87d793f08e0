//! Roles that an earlier release granted work without repeating `migrate --roles`.

use std::collections::BTreeSet;

use ordered_outbox::Store;

use crate::logins::{Logins, ROLES};
use test_support::program::{Outbox, TempFile, die};
use test_support::{Database, Postgres, execute, migrate_to, seed};

const RELEASED: [(i64, &str); 10] = [
    (11, include_str!("upgraded_roles/roles_11.sql")),
    (17, include_str!("upgraded_roles/roles_17.sql")),
    (29, include_str!("upgraded_roles/roles_29.sql")),
    (37, include_str!("upgraded_roles/roles_37.sql")),
    (41, include_str!("upgraded_roles/roles_41.sql")),
    (43, include_str!("upgraded_roles/roles_43.sql")),
    (46, include_str!("upgraded_roles/roles_46.sql")),
    (50, include_str!("upgraded_roles/roles_50.sql")),
    (52, include_str!("upgraded_roles/roles_52.sql")),
    (67, include_str!("upgraded_roles/roles_67.sql")),
];

async fn upgraded(postgres: Postgres, (version, grants): (i64, &str)) -> (Logins, Store) {
    let logins = Logins::without_roles(Database::unmigrated(postgres).await);
    let store = logins.database().store().await;
    migrate_to(&store, version).await;
    let mut grants = grants.to_owned();
    for name in ROLES {
        let (login, role) = (logins.name(name), logins.role(name));
        logins
            .execute(&format!("CREATE ROLE {role}; CREATE ROLE {login} LOGIN PASSWORD 'outbox' IN ROLE {role}"))
            .await;
        grants = grants.replace(&format!("outbox_{name}"), &role);
    }
    logins.execute(&grants).await;
    store.migrate().await.unwrap();
    (logins, store)
}

async fn privileges(logins: &Logins, store: &Store) -> BTreeSet<String> {
    let query = sqlx::query_scalar(include_str!("upgraded_roles/privileges.sql")).bind(logins.prefix());
    query.fetch_all(store.pool()).await.unwrap().into_iter().collect()
}

fn succeeds(logins: &Logins, role: &str, command: &str) {
    let ran = logins.run(role, &command.split(' ').collect::<Vec<_>>());
    assert!(ran.code == 0 && !ran.stderr.contains("permission denied"), "{role}: {command}: {ran}");
}

#[tokio::test]
async fn migrations_grant_what_the_roles_script_grants() {
    for (postgres, _) in Postgres::all() {
        for released in RELEASED {
            let (logins, store) = upgraded(postgres, released).await;
            let migrated = privileges(&logins, &store).await;
            store.grant_roles(&logins.prefix().parse().unwrap()).await.unwrap();
            let granted = privileges(&logins, &store).await;
            let different: Vec<_> = migrated.symmetric_difference(&granted).collect();
            assert!(different.is_empty(), "from schema {}: {different:#?}", released.0);
        }
    }
}

#[tokio::test]
async fn upgraded_roles_run_their_commands() {
    for released in RELEASED {
        let (logins, store) = upgraded(Postgres::Latest, released).await;
        succeeds(&logins, "producer", "enqueue --aggregate-type=order --aggregate-id=a --event-type=e --payload=1");
        let (id, file) = (die(&store, "broken").await[0], TempFile::new("{}"));
        succeeds(&logins, "operator", &format!("replace {id} --reason=x --payload-file={}", file.path()));
        for (role, commands) in [
            ("operator", &["hold a --reason=x", "unhold a", "recover", "check"][..]),
            ("dispatcher", &["run --drain --fail-if-left --to=stdout", "verify"]),
            ("reader", &["status", "blocked", "history a", "audit", "verify", "check"]),
            ("housekeeper", &["purge --older-than=1h", "check"]),
        ] {
            for command in commands {
                succeeds(&logins, role, command);
            }
        }
    }
}

/// Logical replication copies the rows, and leaves sequences unused or at an old position.
#[tokio::test]
async fn operators_work_after_logical_replication() {
    for (postgres, _) in Postgres::all() {
        let (logins, store) = upgraded(postgres, RELEASED[1]).await;
        seed(&store, &[("a", "e"), ("b", "e")]).await;
        let dead = die(&store, "broken").await;
        let (retry, skip) = (format!("retry {}", dead[0]), format!("skip {} --reason=x", dead[1]));
        for (n, command) in ["hold c --in-advance --reason=x", "recover", "unhold c", &retry, &skip].iter().enumerate()
        {
            logins.execute(&format!("SELECT setval('outbox_audit_id_seq', 1, {})", n > 2)).await;
            succeeds(&logins, "operator", command);
        }
        assert_eq!(execute(&store, "SELECT FROM outbox_audit").await, 5);
    }
}

#[tokio::test]
async fn consumers_work_after_logical_replication() {
    for (postgres, _) in Postgres::all() {
        let database = Database::unmigrated(postgres).await;
        let store = database.store().await;
        store.migrate_consumer().await.unwrap();
        for aggregate in ["a", "b"] {
            execute(&store, "SELECT setval(oid, 1, false) FROM pg_class WHERE relkind = 'S'").await;
            for (id, expected) in [(2_i64, "new"), (1, "late")] {
                let call = sqlx::query_scalar("SELECT outbox_deduplicate('c', 'shop-' || $2, 'order', $1, $2, '{}')");
                let result: String = call.bind(aggregate).bind(id).fetch_one(store.pool()).await.unwrap();
                assert_eq!(result, expected);
            }
            let ran = Outbox::on(&database).run(&["consumer", "assign", aggregate, "--none", "--reason=x"]);
            assert_eq!(ran.code, 0, "{ran}");
        }
    }
}
