//! A login for each role that `outbox migrate --roles` makes.

use ordered_outbox::Store;
use sqlx::{AssertSqlSafe, Connection as _, PgConnection};

use test_support::program::{Outbox, Ran};
use test_support::{Database, Postgres};

/// The roles that every release has, without their prefix.
pub(crate) const ROLES: [&str; 5] = ["producer", "dispatcher", "operator", "reader", "housekeeper"];

/// A migrated database whose roles are its own, since a server's databases share them; dropped with this value.
pub(crate) struct Logins {
    /// Only `drop` takes it.
    database: Option<Database>,
    prefix: String,
}

impl Logins {
    /// With one member of each role, who can log in and do nothing else by himself.
    pub(crate) async fn on(postgres: Postgres) -> Self {
        let logins = Self::without_roles(Database::on(postgres).await);
        let ran = Outbox::on(logins.database()).run(&["migrate", "--roles", &logins.prefix]);
        assert_eq!(ran.code, 0, "{ran}");
        for role in ROLES.into_iter().chain(["responder"]) {
            let (login, role) = (logins.name(role), logins.role(role));
            logins.execute(&format!("CREATE ROLE {login} LOGIN PASSWORD 'outbox' IN ROLE {role}")).await;
        }
        logins
    }

    /// Before there are any.
    pub(crate) fn without_roles(database: Database) -> Self {
        Self { database: Some(database), prefix: format!("test_{:016x}", rand::random::<u64>()) }
    }

    pub(crate) fn database(&self) -> &Database {
        self.database.as_ref().unwrap()
    }

    /// What the names of the roles begin with.
    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// The role's own name, without login.
    pub(crate) fn role(&self, role: &str) -> String {
        format!("{}_{role}", self.prefix)
    }

    /// Who logs in as a member of it, or as somebody else.
    pub(crate) fn name(&self, role: &str) -> String {
        format!("{}_{role}_login", self.prefix)
    }

    /// The database, for who logs in as this.
    pub(crate) fn url(&self, role: &str) -> String {
        self.database().url().replacen("//outbox:", &format!("//{}:", self.name(role)), 1)
    }

    /// The program.
    pub(crate) fn run(&self, role: &str, args: &[&str]) -> Ran {
        Outbox::new().env("DATABASE_URL", &self.url(role)).with_aws().run(args)
    }

    /// The library.
    pub(crate) async fn store(&self, role: &str) -> Store {
        Store::connect(&self.url(role), 3).await.unwrap()
    }

    /// As the administrator.
    pub(crate) async fn execute(&self, sql: &str) {
        let mut admin = PgConnection::connect(self.database().url()).await.unwrap();
        sqlx::raw_sql(AssertSqlSafe(sql.to_owned())).execute(&mut admin).await.unwrap();
    }
}

impl Drop for Logins {
    fn drop(&mut self) {
        let (server, _) = self.database().url().rsplit_once('/').unwrap();
        let (url, prefix) = (format!("{server}/postgres"), self.prefix.clone());
        // what a role has in a database keeps it from being dropped
        self.database = None;
        let drop = "DO $$ DECLARE role text; BEGIN FOR role IN SELECT rolname FROM pg_roles WHERE rolname LIKE 'PREFIX%' \
                    LOOP EXECUTE 'DROP ROLE ' || role; END LOOP; END $$";
        let dropped = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                let mut admin = PgConnection::connect(&url).await.unwrap();
                let drop = drop.replace("PREFIX", &prefix.replace('_', r"\_"));
                sqlx::raw_sql(AssertSqlSafe(drop)).execute(&mut admin).await.unwrap();
            });
        });
        if dropped.join().is_err() {
            eprintln!("roles {}_* were left behind", self.prefix);
        }
    }
}
