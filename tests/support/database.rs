//! One database a test, cloned from a template that is migrated once and keyed by the migrations' checksums.

use std::cell::RefCell;

use md5::{Digest as _, Md5};
use ordered_outbox::Store;
use ordered_outbox::store::Login;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection};
use tokio::sync::OnceCell;

use super::alone::share_machine;
use super::containers::Service;

/// Gives a clone a source of its own, and ids from 1, which are easier to read in assertions.
const AS_NEW: &str = "UPDATE outbox_identity SET source = DEFAULT, location = DEFAULT; \
                      SELECT setval('outbox_server', outbox_server_key()), setval('outbox_id_seq', 1, false)";

/// The audit entry of a template's source would be wrong for its clones.
const EMPTY_AUDIT_LOG: &str = "BEGIN; SET LOCAL session_replication_role = replica; \
                               TRUNCATE outbox_audit RESTART IDENTITY; COMMIT";

/// The migrations leave dead rows in the catalog, which every clone would have to read and clean up.
const CATALOG_TABLES: &str = "SELECT string_agg(oid::regclass::text, ', ') FROM pg_class \
                              WHERE relnamespace = 'pg_catalog'::regnamespace AND relkind = 'r' AND NOT relisshared";

thread_local! {
    /// Each test has a thread of its own.
    static URLS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// The databases that the calling test has created and not dropped.
pub(crate) fn urls_of_this_test() -> Vec<String> {
    URLS.with_borrow(Clone::clone)
}

/// Which server to test on.
#[derive(Clone, Copy, Debug)]
pub enum Postgres {
    /// The main one: PostgreSQL 18, unless `POSTGRES_MAJOR` names another version.
    Latest,
    /// The oldest supported, PostgreSQL 15.
    Oldest,
}

impl Postgres {
    /// The servers to test on, oldest first, with their major versions. PostgreSQL 15 is left out
    /// unless it is named. Where no server is named, both are containers.
    pub fn all() -> Vec<(Self, i32)> {
        let is_set = |name| std::env::var_os(name).is_some();
        let has_oldest = is_set("DATABASE_URL_PG15") || !is_set("DATABASE_URL");
        let oldest = has_oldest.then_some((Self::Oldest, 15));
        let latest = std::env::var("POSTGRES_MAJOR").map_or(18, |major| major.parse().unwrap());
        oldest.into_iter().chain([(Self::Latest, latest)]).collect()
    }

    /// The URL of its administrator.
    pub fn url(self) -> String {
        share_machine();
        match self {
            Self::Latest => Service::Postgres.url_or_shared("DATABASE_URL"),
            Self::Oldest => Service::Postgres15.url_or_shared("DATABASE_URL_PG15"),
        }
    }
}

/// A database that is dropped with this value.
#[derive(Debug)]
pub struct Database {
    admin_url: String,
    name: String,
    url: String,
}

impl Database {
    /// A migrated, empty database on the main server.
    pub async fn new() -> Self {
        Self::on(Postgres::Latest).await
    }

    /// A migrated, empty database.
    pub async fn on(postgres: Postgres) -> Self {
        Self::of_template(postgres, false).await
    }

    /// Like [`on`](Self::on), and with an inbox in the schema `ledger`, whose source all such databases share.
    /// It does not require `outbox_apply`, since the handlers of most tests write no record.
    pub async fn with_inbox(postgres: Postgres) -> Self {
        Self::of_template(postgres, true).await
    }

    async fn of_template(postgres: Postgres, has_inbox: bool) -> Self {
        static TEMPLATES: [[OnceCell<String>; 2]; 2] = [const { [const { OnceCell::const_new() }; 2] }; 2];
        let admin_url = postgres.url();
        let template = &TEMPLATES[postgres as usize][usize::from(has_inbox)];
        let template = template.get_or_init(|| self::template(&admin_url, has_inbox)).await;
        // the usual strategy writes the whole template to the log, which takes longer
        let database = Self::create(admin_url, &format!("TEMPLATE {template} STRATEGY file_copy")).await;
        let mut connection = PgConnection::connect(database.url()).await.unwrap();
        execute(&mut connection, AS_NEW.to_owned()).await;
        connection.close().await.unwrap();
        database
    }

    /// A clone on the same server. Nobody may be connected to the original.
    pub async fn copy(&self) -> Self {
        Self::create(self.admin_url.clone(), &format!("TEMPLATE {}", self.name)).await
    }

    /// A clone that stands in for a standby or a snapshot, which cannot tell that it has moved.
    pub async fn physical_copy(&self) -> Self {
        const AS_BEFORE: &str = "DO $$ DECLARE identity regclass; BEGIN \
            FOR identity IN SELECT oid FROM pg_class WHERE relname = 'outbox_identity' LOOP \
                EXECUTE format('UPDATE %s SET location = DEFAULT', identity); \
            END LOOP; END $$";

        let copy = self.copy().await;
        let mut connection = PgConnection::connect(copy.url()).await.unwrap();
        execute(&mut connection, AS_BEFORE.to_owned()).await;
        connection.close().await.unwrap();
        copy
    }

    /// A database in which nothing was ever migrated.
    pub async fn unmigrated(postgres: Postgres) -> Self {
        Self::create(postgres.url(), "").await
    }

    /// An unmigrated database with this server encoding.
    pub async fn with_encoding(encoding: &str) -> Self {
        Self::create(Postgres::Latest.url(), &format!("TEMPLATE template0 ENCODING {encoding} LOCALE 'C'")).await
    }

    async fn create(admin_url: String, options: &str) -> Self {
        let name = format!("outbox_test_{}_{:016x}", std::process::id(), rand::random::<u64>());
        let mut admin = connect_as_admin(&admin_url).await;
        execute(&mut admin, format!("CREATE DATABASE {name} {options}")).await;
        let url = with_database(&admin_url, &name);
        URLS.with_borrow_mut(|urls| urls.push(url.clone()));
        Self { admin_url, name, url }
    }

    /// Its URL, for other processes.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Its name.
    pub fn name(&self) -> &str {
        self.url.rsplit('/').next().unwrap()
    }

    /// A store with a small pool of its own.
    pub async fn store(&self) -> Store {
        Store::connect(&self.url, 16).await.unwrap()
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        URLS.with_borrow_mut(|urls| urls.retain(|url| *url != self.url));
        let (admin_url, name) = (self.admin_url.clone(), self.name.clone());
        // Drop is not async, and the test's own runtime may be gone: a thread with a runtime of its own
        let dropped = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                let mut admin = PgConnection::connect(&admin_url).await.unwrap();
                execute(&mut admin, format!("DROP DATABASE IF EXISTS {name} WITH (FORCE)")).await;
            });
        });
        if dropped.join().is_err() {
            eprintln!("database {} was left behind", self.name);
        }
    }
}

/// The name of the migrated template; makes it if it is not there.
async fn template(admin_url: &str, has_inbox: bool) -> String {
    let mut admin = connect_as_admin(admin_url).await;
    let checksums =
        sqlx::migrate!("../../migrations").iter().flat_map(|migration| migration.checksum.to_vec()).collect::<Vec<_>>();
    let key = u128::from_be_bytes(Md5::digest(checksums).into());
    let name = format!("outbox_template_{key:032x}{}", if has_inbox { "_ledger" } else { "" });
    // tests run in parallel, in several processes: one of them makes the template, the others wait here
    execute(&mut admin, "SELECT pg_advisory_lock(hashtext('outbox_template'))".to_owned()).await;
    let ready: bool =
        sqlx::query_scalar("SELECT EXISTS (SELECT FROM pg_database WHERE datname = $1 AND datistemplate)")
            .bind(&name)
            .fetch_one(&mut admin)
            .await
            .unwrap();
    if !ready {
        execute(&mut admin, format!("DROP DATABASE IF EXISTS {name} WITH (FORCE)")).await;
        execute(&mut admin, format!("CREATE DATABASE {name}")).await;
        let store = Store::connect(&with_database(admin_url, &name), 1).await.unwrap();
        store.migrate().await.unwrap();
        sqlx::raw_sql(EMPTY_AUDIT_LOG).execute(store.pool()).await.unwrap();
        store.pool().close().await;
        if has_inbox {
            let url = with_database(admin_url, &name);
            let inbox = Store::log_in_by(Login::new(move || Ok(url.clone())).in_schema("ledger"), 1).await.unwrap();
            inbox.migrate_inbox().await.unwrap();
            inbox.require_apply(false).await.unwrap();
            sqlx::raw_sql(EMPTY_AUDIT_LOG).execute(inbox.pool()).await.unwrap();
            inbox.pool().close().await;
        }
        vacuum_catalog(&with_database(admin_url, &name)).await;
        execute(&mut admin, format!("ALTER DATABASE {name} IS_TEMPLATE true")).await;
    }
    admin.close().await.unwrap();
    name
}

async fn vacuum_catalog(url: &str) {
    let mut connection = PgConnection::connect(url).await.unwrap();
    let tables: String = sqlx::query_scalar(CATALOG_TABLES).fetch_one(&mut connection).await.unwrap();
    execute(&mut connection, format!("VACUUM (FREEZE, ANALYZE) {tables}")).await;
    connection.close().await.unwrap();
}

async fn connect_as_admin(url: &str) -> PgConnection {
    let connected = PgConnection::connect(url).await;
    connected.unwrap_or_else(|error| panic!("cannot connect to PostgreSQL ({error}): run `make up`"))
}

async fn execute(connection: &mut PgConnection, sql: String) {
    sqlx::raw_sql(AssertSqlSafe(sql)).execute(connection).await.unwrap();
}

fn with_database(url: &str, name: &str) -> String {
    let (server, _) = url.rsplit_once('/').expect("the URL names a database");
    format!("{server}/{name}")
}
