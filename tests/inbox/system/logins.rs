//! `outbox migrate` gives each service's login what that service needs, and no more.

use sqlx::AssertSqlSafe;
use test_support::handler::Handler;
use test_support::program::{Outbox, Ran, TempFile};
use test_support::{Database, Postgres};

use crate::fixture::assert_has;

/// A shop that sends to a bank. Roles belong to the whole server, so the services have unique names.
struct Services {
    shop: String,
    bank: String,
    databases: [Database; 2],
    handler: Handler,
    file: TempFile,
}

impl Services {
    /// The logins are named like their services.
    async fn new() -> Self {
        let id = rand::random::<u32>();
        let [shop, bank] = ["shop", "bank"].map(|name| format!("{name}{id:08x}"));
        let file = TempFile::new(format!(
            "listen = 'off'
             retention = '7d'
             [service.{shop}]
             login = '{shop}'
             outbox.route.order = '{bank}'
             outbox.reconcile-every = '1h'
             [service.{bank}]
             login = '{bank}'
             inbox.webhook = '${{HANDLER}}'
             inbox.require-apply = false"
        ));
        let databases = tokio::join!(Database::new(), Database::unmigrated(Postgres::Latest)).into();
        let services = Self { shop, bank, databases, handler: Handler::start(), file };
        for login in [&services.shop, &services.bank] {
            services.sql(0, format!("CREATE ROLE {login} LOGIN PASSWORD 'secret'")).await;
        }
        services
    }

    async fn sql(&self, database: usize, sql: String) {
        let store = self.databases[database].store().await;
        sqlx::raw_sql(AssertSqlSafe(sql)).execute(store.pool()).await.unwrap();
    }

    /// Connects to both databases as `login`, or else as their owner.
    fn run(&self, login: Option<&str>, command: &str) -> Ran {
        let mut outbox = Outbox::new().env("OUTBOX_CONFIG", self.file.path()).env("HANDLER", &self.handler.url());
        for (service, database) in [&self.shop, &self.bank].into_iter().zip(&self.databases) {
            let mut url = url::Url::parse(database.url()).unwrap();
            if let Some(login) = login {
                url.set_username(login).unwrap();
                url.set_password(Some("secret")).unwrap();
            }
            outbox = outbox.env(&format!("{}_DATABASE_URL", service.to_uppercase()), url.as_str());
        }
        outbox.run(&command.split(' ').collect::<Vec<_>>())
    }

    fn assert_delivery(&self) {
        let Self { shop, bank, .. } = self;
        let enqueue = "enqueue --aggregate-type=order --aggregate-id=a --event-type=Paid --payload={}";
        for (login, command) in [(shop, enqueue), (shop, "run --drain"), (bank, "run --drain")] {
            assert_has(&self.run(Some(login), &format!("{command} --service={login}")), "exit 0");
        }
        assert_eq!(self.handler.requests().len(), 1);
        assert_has(&self.run(Some(shop), "reconcile --older-than=0s"), "1 message compared: no difference");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_login_runs_each_service() {
    let services = Services::new().await;
    assert_has(&services.run(None, "migrate"), "exit 0");
    services.assert_delivery();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_printed_scripts_make_the_same_grants() {
    let services = Services::new().await;
    for (database, service) in [&services.shop, &services.bank].into_iter().enumerate() {
        services.sql(database, services.run(None, &format!("migrate --print --service={service}")).stdout).await;
    }
    services.assert_delivery();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_cannot_use_its_producer_s_outbox() {
    let services = Services::new().await;
    services.run(None, "migrate");
    let status = services.run(Some(&services.bank), &format!("status --service={}", services.shop));
    assert_has(&status, "permission denied");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_login_is_named() {
    let services = Services::new().await;
    let ran = services.run(None, "migrate --operator-login=no_such_login");
    assert_has(&ran, "`CREATE ROLE no_such_login LOGIN`");
    assert_eq!(ran.code, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_that_can_read_the_tables_can_inspect_a_gate() {
    let services = Services::new().await;
    let Services { shop, bank, .. } = &services;
    services
        .sql(0, format!("GRANT pg_read_all_data TO {shop}; GRANT SELECT ON ALL TABLES IN SCHEMA public TO {bank}"))
        .await;
    let store = services.databases[0].store().await;
    test_support::seed(&store, &[("a", "Placed")]).await;
    test_support::kill(&store, |_| "broken".to_owned()).await;
    for login in [shop, bank] {
        for command in ["status", "blocked", "show 1", "history a", "holds", "audit", "verify", "consumer list"] {
            assert_has(&services.run(Some(login), &format!("{command} --service={shop}")), "exit 0");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_with_nothing_to_do_sends_no_ddl() {
    const FORBID_DDL: &str = "
        CREATE FUNCTION forbid() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'sent %', tg_tag; END $$;
        CREATE EVENT TRIGGER forbid ON ddl_command_start EXECUTE FUNCTION forbid()";
    let services = Services::new().await;
    let migrate = || {
        for options in [&["migrate", "--schema=public"][..], &["migrate", "--consumer", "--schema=marks"]] {
            assert_has(&Outbox::on(&services.databases[0]).run(options), "exit 0");
        }
        assert_has(&services.run(None, "migrate"), "exit 0");
    };
    migrate();
    for database in [0, 1] {
        services.sql(database, FORBID_DDL.to_owned()).await;
    }
    migrate();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_request_to_an_administrator_sets_up_a_responder() {
    let services = Services::new().await;
    let Services { shop, bank, .. } = &services;
    services.sql(1, format!("GRANT CREATE ON DATABASE {} TO {bank}", services.databases[1].name())).await;
    let migrate = format!("migrate --service={bank} --responder-login={shop}");
    let refused = services.run(Some(bank), &migrate).to_string();
    let (_, request) = refused.split_once("ask an administrator to run `").expect(&refused);
    services.sql(1, request.split('`').next().unwrap().to_owned()).await;
    assert_has(&services.run(Some(bank), &migrate), "exit 0");
}

impl Services {
    /// Connects the two through a queue, and sets no schedule. `of_bank` continues the bank's table.
    async fn behind_queue(of_bank: &str) -> Self {
        let services = Self::new().await;
        let Self { shop, bank, .. } = &services;
        let file = TempFile::new(format!(
            "service.{shop} = {{ login = '{shop}', outbox.route.order = '${{QUEUE}}' }}
             [service.{bank}]
             inbox = {{ queue-url = '${{QUEUE}}', embedded-handler = true }}
             {}",
            of_bank.replace("BANK", bank)
        ));
        Self { file, ..services }
    }

    /// Migrates the bank by the command, or by its script. Returns what the command has printed.
    async fn migrate_bank(&self, by_script: bool) -> String {
        let option = if by_script { " --print" } else { "" };
        let ran = self.run(None, &format!("migrate --service={}{option}", self.bank));
        assert_eq!(ran.code, 0, "{ran}");
        if by_script {
            self.sql(1, ran.stdout.clone()).await;
        }
        ran.stdout
    }

    /// The roles of the shop's login, without the bank's name.
    async fn roles_of_shop(&self) -> Vec<String> {
        let query =
            "SELECT replace(roleid::regrole::text, $2, '') FROM pg_auth_members WHERE member = $1::text::regrole";
        let query = sqlx::query_scalar(query).bind(&self.shop).bind(&self.bank);
        query.fetch_all(self.databases[0].store().await.pool()).await.unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_behind_a_queue_may_read_the_inbox_by_default() {
    for (of_bank, by_script) in [("login = 'BANK'", false), ("", true), ("ignore-warning = 'reconciliation'", false)] {
        let services = Services::behind_queue(of_bank).await;
        services.migrate_bank(by_script).await;
        assert_eq!(services.roles_of_shop().await, ["_inbox_reader"], "{of_bank}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_that_declines_the_default_schedule_gets_no_role() {
    let mut services = Services::behind_queue("login = 'BANK'").await;
    let file = std::fs::read_to_string(services.file.path()).unwrap();
    services.file = TempFile::new(format!("ignore-warning = 'reconciliation'\n{file}"));

    services.migrate_bank(false).await;
    assert_eq!(services.roles_of_shop().await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_default_schedule_s_missing_login_fails_no_migration() {
    let services = Services::behind_queue("login = 'BANK'").await;
    services.sql(0, format!("DROP ROLE {}", services.shop)).await;

    services.migrate_bank(true).await;
    let printed = services.migrate_bank(false).await;
    assert_has(&printed, "not granted: a producer cannot check this inbox for lost messages");
    assert_has(&printed, &format!("`CREATE ROLE {} LOGIN`", services.shop));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_owner_that_may_not_create_roles_needs_none_for_a_default_schedule() {
    let services = Services::behind_queue("").await;
    let Services { bank, .. } = &services;
    let database = services.databases[1].url().rsplit('/').next().unwrap();
    services.sql(1, format!("GRANT CREATE ON DATABASE {database} TO {bank}")).await;

    let script = services.run(None, &format!("migrate --print --service={bank}")).stdout;
    services.sql(1, format!("SET ROLE {bank}; {script}; RESET ROLE")).await;
    let ran = services.run(Some(bank), &format!("migrate --service={bank}"));

    assert_has(&ran, "not granted: a producer cannot check this inbox for lost messages");
    assert_eq!(ran.code, 0);
}
