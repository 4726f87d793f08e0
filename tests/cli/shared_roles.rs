//! Staging and production share a server and a file, but no roles.

use test_support::program::{Outbox, Ran, TempFile};
use test_support::{Database, Postgres};

use crate::logins::Logins;

/// The roles of both databases start with the prefix of `production`, which drops them last.
struct Server {
    staging: Database,
    production: Logins,
    file: TempFile,
}

impl Server {
    async fn new(keys: &str) -> Self {
        let production = Logins::without_roles(Database::unmigrated(Postgres::Latest).await);
        for login in ["production", "staging"].map(|name| production.name(name)) {
            production.execute(&format!("CREATE ROLE {login} LOGIN PASSWORD 'outbox'")).await;
        }

        let name = production.prefix();
        let file = TempFile::new(format!(
            "[service.{name}]
             database-url-env = 'URL'
             login = '${{LOGIN}}'
             outbox.route.order = 'webhook:http://127.0.0.1:1/events'
             {}",
            keys.replace("NAME", name)
        ));
        let server = Self { staging: Database::unmigrated(Postgres::Latest).await, production, file };
        server.ok(server.production.database(), "production", "migrate");
        server
    }

    /// Runs as the owner, with the file as the environment of this login sees it.
    fn run(&self, database: &Database, login: &str, command: &str) -> Ran {
        let program = Outbox::new().env("OUTBOX_CONFIG", self.file.path()).env("URL", database.url());
        program.env("LOGIN", &self.production.name(login)).run(&command.split(' ').collect::<Vec<_>>())
    }

    #[track_caller]
    fn ok(&self, database: &Database, login: &str, command: &str) -> String {
        let ran = self.run(database, login, command);
        assert_eq!(ran.code, 0, "{ran}");
        ran.stdout
    }

    /// Whether each login may read the payloads of production, and those of staging.
    async fn access(&self) -> [[bool; 2]; 2] {
        let mut access = [[false; 2]; 2];
        for (place, database) in [self.production.database(), &self.staging].into_iter().enumerate() {
            let store = database.store().await;
            for (login, access) in ["production", "staging"].into_iter().zip(&mut access) {
                let query = sqlx::query_scalar("SELECT has_column_privilege($1::name, 'outbox', 'payload', 'SELECT')");
                access[place] = query.bind(self.production.name(login)).fetch_one(store.pool()).await.unwrap();
            }
            store.pool().close().await;
        }
        access
    }

    fn finding(&self, database: &Database, login: &str) -> Option<String> {
        let ran = self.run(database, login, "check --json");
        let line = ran.stdout.split('{').find(|check| check.contains("\"shared roles\""))?;
        assert!(line.contains("\"problem\"") && ran.code == 1, "{ran}");
        Some(line.to_owned())
    }

    /// Gives staging the derived roles, as 0.9.0 did.
    fn share_as_released(&self) {
        self.ok(&self.staging, "staging", &format!("migrate --roles={}_public", self.production.prefix()));
    }
}

const SEPARATE: [[bool; 2]; 2] = [[true, false], [false, true]];
const SHARED: [[bool; 2]; 2] = [[true; 2]; 2];

#[tokio::test]
async fn a_further_database_gets_roles_of_its_own() {
    let server = Server::new("").await;

    let first = server.ok(&server.staging, "staging", "migrate");
    let second = server.ok(&server.staging, "staging", "migrate");

    assert_eq!(server.access().await, SEPARATE);
    assert_eq!(first.lines().last(), second.lines().last());
    assert_eq!(server.finding(&server.staging, "staging"), None);
    assert_eq!(server.finding(server.production.database(), "production"), None);
}

#[tokio::test]
async fn a_printed_script_chooses_alike() {
    let server = Server::new("").await;
    let script = server.ok(&server.staging, "staging", "migrate --print");

    sqlx::raw_sql(sqlx::AssertSqlSafe(script)).execute(server.staging.store().await.pool()).await.unwrap();

    assert_eq!(server.access().await, SEPARATE);
}

#[tokio::test]
async fn the_login_of_a_copy_gets_nothing_in_production() {
    let mut server = Server::new("").await;
    server.staging = server.production.database().copy().await;

    server.ok(&server.staging, "staging", "migrate");

    // The copy has inherited the privileges of production's roles.
    assert_eq!(server.access().await, [[true, true], [false, true]]);
    assert!(server.finding(&server.staging, "staging").is_some());
}

#[tokio::test]
async fn a_prefix_in_the_file_shares_on_purpose() {
    let server = Server::new("outbox.roles = 'NAME'").await;

    server.ok(&server.staging, "staging", "migrate");

    assert_eq!(server.access().await, SHARED);
    assert_eq!(server.finding(&server.staging, "staging"), None);
}

#[tokio::test]
async fn roles_that_are_shared_already_are_upgraded_but_fail_the_check() {
    let server = Server::new("").await;
    server.share_as_released();

    server.ok(&server.staging, "staging", "migrate");

    assert_eq!(server.access().await, SHARED);
    assert!(server.finding(&server.staging, "staging").unwrap().contains("migrate --separate-roles"));
    assert!(server.finding(server.production.database(), "production").unwrap().contains(server.staging.name()));
    let refusal = server.run(&server.staging, "staging", "run --drain").stderr;
    assert!(refusal.contains("check the webhook URL") && !refusal.contains("roles"), "{refusal}");
}

#[tokio::test]
async fn shared_roles_can_be_separated() {
    let server = Server::new("").await;
    server.share_as_released();

    let separated = server.ok(&server.staging, "staging", "migrate --separate-roles");
    server.production.execute(separated.rsplit_once("and run: ").unwrap().1).await;

    assert_eq!(server.access().await, SEPARATE);
    assert_eq!(server.finding(&server.staging, "staging"), None);
    assert_eq!(server.finding(server.production.database(), "production"), None);
}

#[tokio::test]
async fn a_separation_without_its_last_statement_fails_the_check() {
    let server = Server::new("").await;
    server.share_as_released();

    let first = server.ok(&server.staging, "staging", "migrate --separate-roles");
    let second = server.ok(&server.staging, "staging", "migrate --separate-roles");

    let statement = first.rsplit_once("and run: ").unwrap().1.trim();
    assert!(second.contains(statement), "{second}");
    assert!(server.finding(&server.staging, "staging").unwrap().contains(statement));
}
