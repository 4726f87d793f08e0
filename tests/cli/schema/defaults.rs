//! Default privileges for another role, as on Supabase.

use ordered_outbox::{Check, State, Store};
use sqlx::{AssertSqlSafe, Executor as _, Row as _};

use super::fixture::{RELEASED, run, script, succeed};
use crate::logins::Logins;
use test_support::{Database, Postgres, migrate_to};

/// An empty database with default privileges for `role`.
struct Hosted {
    store: Store,
    role: String,
    logins: Logins,
}

impl Hosted {
    async fn on(postgres: Postgres) -> Self {
        let logins = Logins::without_roles(Database::unmigrated(postgres).await);
        let (store, role) = (logins.database().store().await, logins.role("anon"));
        let defaults = format!(
            "CREATE ROLE {role};
             ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO {role};
             ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO {role};
             ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON SEQUENCES TO {role} WITH GRANT OPTION"
        );
        run(&store, &defaults).await;
        Self { store, role, logins }
    }

    async fn texts(&self, query: &str) -> Vec<String> {
        sqlx::query_scalar(AssertSqlSafe(query)).fetch_all(self.store.pool()).await.unwrap()
    }

    /// What the role was granted, as `PRIVILEGE object`.
    async fn grants(&self) -> Vec<String> {
        let query = format!(
            "SELECT a.privilege_type || ' ' || o.name
             FROM (SELECT relname, relacl FROM pg_class UNION ALL SELECT proname, proacl FROM pg_proc
                   UNION ALL SELECT attname, attacl FROM pg_attribute) AS o (name, acl), aclexplode(o.acl) AS a
             WHERE a.grantee = '{}'::regrole",
            self.role
        );
        self.texts(&query).await
    }

    async fn defaults(&self) -> Vec<String> {
        self.texts("SELECT (defaclnamespace, defaclobjtype, a)::text FROM pg_default_acl, aclexplode(defaclacl) AS a ORDER BY 1").await
    }

    async fn other_roles(&self) -> Vec<Check> {
        self.store.checks().await.into_iter().filter(|check| check.name == "other roles").collect()
    }

    async fn upgraded_from(self, version: i64) -> Self {
        migrate_to(&self.store, version).await;
        self.store.migrate().await.unwrap();
        self
    }

    /// Runs the statements at the end of the only finding.
    async fn apply_remedy(&self) {
        run(&self.store, self.other_roles().await[0].finding.rsplit('`').nth(1).unwrap()).await;
    }
}

const INSTALLS: [&[&str]; 3] = [&[], &["--inbox", "--schema=billing"], &["--consumer"]];

#[tokio::test]
async fn a_new_installation_warns_and_grants_nothing() {
    for (postgres, _) in Postgres::all() {
        for options in INSTALLS {
            let hosted = Hosted::on(postgres).await;
            let defaults = hosted.defaults().await;
            let migrate = || succeed(hosted.logins.database(), &[&["migrate"], options].concat());
            let ran = migrate();
            assert_eq!(ran.stderr.matches(&hosted.role).count(), 1, "{ran}");
            assert_eq!((hosted.grants().await, hosted.defaults().await), (vec![], defaults));
            assert_eq!(migrate().stderr, "");
        }
    }
}

#[tokio::test]
async fn a_printed_script_grants_nothing() {
    for (postgres, _) in Postgres::all() {
        for options in INSTALLS {
            let hosted = Hosted::on(postgres).await;
            let defaults = hosted.defaults().await;
            run(&hosted.store, &script(options)).await;
            assert_eq!((hosted.grants().await, hosted.defaults().await), (vec![], defaults));
        }
    }
}

#[tokio::test]
async fn an_upgrade_keeps_producers_and_dumps_working() {
    for version in RELEASED {
        let hosted = Hosted::on(Postgres::Latest).await;
        migrate_to(&hosted.store, version).await;
        let before = hosted.grants().await;
        hosted.store.migrate().await.unwrap();
        let after = hosted.grants().await;
        // Internal functions, which migrations 28, 53 and 63 replace.
        let is_replaced =
            |grant: &str| ["advance_ids", "reorder_plan", "leave_route"].iter().any(|it| grant.ends_with(it));
        let functions = sqlx::query_scalar("SELECT 'EXECUTE ' || proname FROM pg_proc WHERE proname LIKE 'outbox%'");
        let functions: Vec<String> = functions.fetch_all(hosted.store.pool()).await.unwrap();
        let is_dropped = |grant: &String| grant.starts_with("EXECUTE") && !functions.contains(grant);

        let lost: Vec<_> =
            before.iter().filter(|it| !(after.contains(it) || is_replaced(it) || is_dropped(it))).collect();
        assert!(lost.is_empty(), "from schema {version}: {lost:?}");
        assert!(after.contains(&"SELECT outbox_received_traits".to_owned()));
        let function = "EXECUTE outbox_forget_traits".to_owned();
        assert_eq!(after.contains(&function), before.contains(&function), "an upgrade grants no new function");
        run(&hosted.store, &format!("SET LOCAL ROLE {}; SELECT outbox_enqueue('t', 'a', 'e', '1')", hosted.role)).await;
    }
}

#[tokio::test]
async fn a_repair_grants_nothing() {
    let hosted = Hosted::on(Postgres::Latest).await;
    hosted.store.migrate().await.unwrap();
    run(&hosted.store, "DROP FUNCTION outbox_erase").await;
    assert_eq!(hosted.store.fix_drift().await.unwrap().fixed.len(), 1);
    assert_eq!(hosted.grants().await, [""; 0]);
}

#[tokio::test]
async fn check_names_the_role_and_a_remedy() {
    for (postgres, _) in Postgres::all() {
        let hosted = Hosted::on(postgres).await.upgraded_from(29).await;
        let ran = succeed(hosted.logins.database(), &["check", "--to=stdout"]);
        let found = format!("{} can use DELETE, INSERT, TRIGGER, TRUNCATE, UPDATE on outbox, and call", hosted.role);
        assert!(ran.stdout.contains(&found) && ran.stdout.contains("outbox_erase"), "{ran}");
        assert_eq!(hosted.other_roles().await[0].state, State::Warning);
        hosted.apply_remedy().await;
        assert_eq!(hosted.other_roles().await, []);
        let left = hosted.grants().await;
        assert!(left.iter().all(|grant| grant.starts_with("EXECUTE")), "{left:?}");
    }
}

#[tokio::test]
async fn only_access_beyond_an_applications_is_a_warning() {
    let hosted = Hosted::on(Postgres::Latest).await;
    hosted.store.migrate().await.unwrap();
    for (privilege, expected) in [
        ("SELECT ON outbox", None),
        ("INSERT ON outbox", Some(State::Ok)),
        ("EXECUTE ON FUNCTION outbox_enqueue", Some(State::Ok)),
        ("UPDATE (payload) ON outbox", Some(State::Warning)),
        ("EXECUTE ON FUNCTION outbox_erase", Some(State::Warning)),
    ] {
        run(&hosted.store, &format!("GRANT {privilege} TO {}", hosted.role)).await;
        assert_eq!(hosted.other_roles().await.first().map(|check| check.state), expected, "{privilege}");
        run(&hosted.store, &format!("REVOKE {privilege} FROM {}", hosted.role)).await;
    }
}

#[tokio::test]
async fn a_reviewed_role_is_not_listed() {
    let hosted = Hosted::on(Postgres::Latest).await.upgraded_from(29).await;
    run(&hosted.store, &format!("COMMENT ON ROLE {} IS 'outbox: reviewed'", hosted.role)).await;
    assert_eq!(hosted.other_roles().await, []);
}

/// Never committed, since the membership would show in the databases of other tests.
#[tokio::test]
async fn a_role_that_writes_all_data_is_listed() {
    let logins = Logins::on(Postgres::Latest).await;
    let (store, role) = (logins.database().store().await, logins.role("etl"));
    let mut tx = store.pool().begin().await.unwrap();
    tx.execute(AssertSqlSafe(format!("CREATE ROLE {role} IN ROLE pg_write_all_data"))).await.unwrap();
    let query = sqlx::query(include_str!("../../../src/inspect/sql/check_roles.sql")).bind(["outbox"]);
    let rows = query.fetch_all(&mut *tx).await.unwrap();
    assert_eq!(rows.iter().map(|row| row.get(0)).collect::<Vec<String>>(), [role]);
}
