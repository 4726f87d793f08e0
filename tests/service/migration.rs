//! With `outbox.toml`, `Service::migrate` adds what `outbox migrate` would, and takes nothing away.

use ordered_outbox::service::Service;
use sqlx::PgPool;
use test_support::program::{Outbox, TempFile};
use test_support::{Database, Postgres, WithFunction as _};

use crate::fixture::{App, BILLED, STEP, assert_has, book, start};
use crate::log::Log;

const LEFT: &str = "the migration has left something to an operator";

/// A service on a new database. Roles belong to the whole server, so its name is unique.
struct Deployment {
    app: App,
    name: String,
}

impl Deployment {
    async fn new() -> Self {
        let app = App::of(Database::unmigrated(Postgres::Latest).await).await;
        let name = format!("s{:08x}", rand::random::<u32>());
        app.sql(&format!("CREATE ROLE {name} LOGIN PASSWORD 'test'")).await;
        Self { app, name }
    }

    fn file(&self, of_service: &str, of_inbox: &str) -> String {
        let name = &self.name;
        format!(
            "[service.{name}]\n{of_service}\noutbox.route.order = '{name}.inbox'
             [service.{name}.inbox]\nembedded-handler = true\n{of_inbox}"
        )
    }

    fn file_with_login(&self) -> String {
        self.file(&format!("login = '{}'", self.name), "")
    }

    fn service(&self, pool: &PgPool, file: &str) -> Service {
        Service::new(&self.name, pool.clone()).on(STEP, book).config_text(file).unwrap()
    }

    /// Returns the warnings.
    async fn migrate_by(service: Service) -> String {
        let (log, _logging) = Log::start();
        service.migrate().await.unwrap();
        log.text().lines().filter(|line| line.contains(LEFT)).collect::<Vec<_>>().join("\n")
    }

    async fn migrate(&self, file: &str) -> String {
        Self::migrate_by(self.service(&self.app.pool, file)).await
    }

    async fn pool_of_login(&self) -> PgPool {
        PgPool::connect_with((*self.app.pool.connect_options()).clone().username(&self.name).password("test"))
            .await
            .unwrap()
    }

    async fn event_types(&self) -> Vec<String> {
        self.app.texts("SELECT event_type FROM inbox.outbox_subscription ORDER BY 1").await
    }

    fn run_program(&self, file: &str, command: &str) -> String {
        let file = TempFile::new(file);
        let program = Outbox::new().env("OUTBOX_CONFIG", file.path());
        let url_variable = format!("{}_DATABASE_URL", self.name.to_uppercase());
        program.env(&url_variable, self.app.database.url()).run(&[command]).to_string()
    }

    /// Every privilege on the tables and the functions.
    async fn privileges(&self) -> Vec<String> {
        let all = "SELECT concat_ws(' ', name, grantee::regrole, privilege_type) FROM (
                       SELECT oid::regclass::text, relacl FROM pg_class WHERE relname LIKE 'outbox%'
                       UNION ALL SELECT attrelid::regclass || '.' || attname, attacl FROM pg_attribute
                       UNION ALL SELECT oid::regprocedure::text, proacl FROM pg_proc WHERE proname LIKE 'outbox%'
                   ) AS object (name, acl), aclexplode(acl) ORDER BY 1";
        self.app.texts(all).await
    }
}

#[tokio::test]
async fn the_owners_migration_lets_the_service_migrate_and_run_under_its_login() {
    let deployment = Deployment::new().await;
    let file = deployment.file_with_login();
    assert_eq!(deployment.migrate(&file).await, "");

    let service = deployment.service(&deployment.pool_of_login().await, &file);
    assert_eq!(Deployment::migrate_by(service.clone()).await, "");
    deployment.app.steps(&["1"]).await;
    let running = start(service).await;
    deployment.app.reaches("inbox", &["done"]).await;
    running.stop().await;
}

#[tokio::test]
async fn it_leaves_nothing_to_the_command() {
    let deployment = Deployment::new().await;
    let file = deployment.file(&format!("login = '{}'", deployment.name), "event-type = ['Step', 'Other']");
    deployment.migrate(&file).await;
    let privileges = deployment.privileges().await;

    assert_has(&deployment.run_program(&file, "migrate"), "exit 0");

    assert_eq!(deployment.privileges().await, privileges);
    assert_eq!(deployment.event_types().await, ["Other", "Step"]);
}

#[tokio::test]
async fn it_only_reads_if_nothing_is_pending() {
    let deployment = Deployment::new().await;
    let file = deployment.file(&format!("login = '{}'", deployment.name), "event-type = 'Step'");
    deployment.migrate(&file).await;
    let guards = "SELECT tgname::text FROM pg_trigger WHERE tgname = 'outbox_guard' AND tgrelid = 'outbox'::regclass";
    assert_eq!(deployment.app.texts(guards).await.len(), 1);

    let read_only = (*deployment.app.pool.connect_options()).clone().options([("default_transaction_read_only", "on")]);
    let service = deployment.service(&PgPool::connect_with(read_only).await.unwrap(), &file);

    assert_eq!(Deployment::migrate_by(service).await, "");
}

#[tokio::test]
async fn a_missing_login_is_a_warning_with_its_statements() {
    let deployment = Deployment::new().await;
    let name = &deployment.name;

    let warnings =
        deployment.migrate(&deployment.file(&format!("login = '{name}'\noperator-login = 'no_such_login'"), "")).await;

    assert_has(&warnings, "this server has no login no_such_login");
    assert_has(&warnings, &format!(r#"GRANT {name}_public_operator TO \"no_such_login\""#));
    let is_member = format!("SELECT pg_has_role('{name}', '{name}_inbox_handler', 'USAGE')::text");
    assert_eq!(deployment.app.texts(&is_member).await, ["true"], "the other login has its roles");
}

#[tokio::test]
async fn a_grant_that_its_login_may_not_make_is_a_warning_with_the_statement() {
    let deployment = Deployment::new().await;
    let name = &deployment.name;
    deployment.migrate(&deployment.file_with_login()).await;

    let file = deployment.file(&format!("login = '{name}'\noperator-login = '{name}'"), "");
    let warnings = Deployment::migrate_by(deployment.service(&deployment.pool_of_login().await, &file)).await;

    assert_has(&warnings, &format!(r#"ask an administrator to run `GRANT {name}_public_operator TO \"{name}\"`"#));
}

#[tokio::test]
async fn no_role_loses_a_privilege() {
    let deployment = Deployment::new().await;
    deployment.migrate(&deployment.file("", "")).await;
    let before_roles = deployment.privileges().await;
    let file = deployment.file_with_login();

    // Without roles, every login may call some functions, and an older release may rely on that.
    assert_has(&deployment.migrate(&file).await, "some roles have more privileges than they need");
    deployment.app.sql(&format!("GRANT SELECT (payload) ON outbox TO {}_public_reader", deployment.name)).await;
    let extended = deployment.privileges().await;
    assert!(before_roles.iter().all(|privilege| extended.contains(privilege)));

    assert_has(&deployment.migrate(&file).await, "to revoke those, run `outbox");
    assert_eq!(deployment.privileges().await, extended);

    assert_has(&deployment.run_program(&file, "migrate"), "exit 0");
    assert!(deployment.privileges().await.len() < extended.len());
    assert_eq!(deployment.migrate(&file).await, "");
}

#[tokio::test]
async fn a_list_gains_only_the_files_types_that_have_a_function() {
    let deployment = Deployment::new().await;
    deployment.migrate(&deployment.file("", "event-type = 'Old'")).await;

    let file = deployment.file("", "event-type = ['Old', 'Step', 'WithoutFunction']");
    let service = deployment.service(&deployment.app.pool, &file).on(BILLED, book);

    assert_has(
        &Deployment::migrate_by(service).await,
        "takes other event types than the file says: run `outbox migrate`",
    );
    assert_eq!(deployment.event_types().await, ["Old", "Step"]);
}

#[tokio::test]
async fn an_old_file_never_sets_clears_or_shortens_a_list() {
    for (stored, in_old_file, expected) in [
        ("", "event-type = 'Step'", &[][..]),
        ("event-type = 'Step'", "", &["Step"]),
        ("event-type = ['New', 'Step']", "event-type = 'Step'", &["New", "Step"]),
    ] {
        let deployment = Deployment::new().await;
        deployment.migrate(&deployment.file("", stored)).await;

        let warnings = deployment.migrate(&deployment.file("", in_old_file)).await;

        assert_eq!(deployment.event_types().await, expected);
        assert_has(&warnings, "`outbox");
    }
}

#[tokio::test]
async fn no_requirement_is_taken_away() {
    let deployment = Deployment::new().await;
    deployment.migrate(&deployment.file("outbox.require-apply-for = 'invoice'", "")).await;

    let warnings = deployment.migrate(&deployment.file("", "require-apply = false")).await;

    assert_has(&warnings, "has another `require-apply` than the file says: run `outbox migrate`");
    assert_eq!(deployment.app.texts("SELECT unnest(outbox_required_types())").await, ["invoice"]);
}

#[tokio::test]
async fn an_existing_inbox_of_another_handler_gets_no_requirement() {
    let deployment = Deployment::new().await;
    let name = &deployment.name;
    let file = |requirement: &str| {
        let webhook = format!("[service.{name}.inbox.mail]\nwebhook = 'http://127.0.0.1:1'\n{requirement}");
        deployment.file("", &webhook)
    };
    deployment.migrate(&file("require-apply = false")).await;

    for requirement in ["require-apply = '${UNSET}'", ""] {
        assert_has(&deployment.migrate(&file(requirement)).await, &format!("{name}.mail"));
        let requiring = "SELECT tgrelid::regclass::text FROM pg_trigger WHERE tgname = 'outbox_require_apply'";
        assert_eq!(deployment.app.texts(requiring).await, ["inbox.outbox"]);
    }
}

#[tokio::test]
async fn only_a_file_with_the_key_changes_the_wait_for_predecessors() {
    let deployment = Deployment::new().await;
    let is_waiting =
        async || deployment.app.texts("SELECT waits_for_predecessors::text FROM inbox.outbox_identity").await;

    assert_eq!(deployment.migrate(&deployment.file("", "wait-for-predecessors = false")).await, "");
    assert_eq!(is_waiting().await, ["false"]);

    assert_has(&deployment.migrate(&deployment.file("", "")).await, "has another `wait-for-predecessors`");
    assert_eq!(is_waiting().await, ["false"]);

    assert_eq!(deployment.migrate(&deployment.file("", "wait-for-predecessors = true")).await, "");
    assert_eq!(is_waiting().await, ["true"]);
}

#[tokio::test]
async fn the_file_declares_a_queue_as_taken_over() {
    let deployment = Deployment::new().await;

    assert_eq!(deployment.migrate(&deployment.file("", "taken-over-queue = 'https://sqs/1/orders.fifo'")).await, "");

    let declared = "SELECT unnest(taken_over_queues) FROM inbox.outbox_identity";
    assert_eq!(deployment.app.texts(declared).await, ["orders.fifo"]);
}
