//! What a role without any grant can do, as the anonymous caller of a data API is.

use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgConnection};

use crate::logins::Logins;
use test_support::{Database, Postgres, migrate_to, seed};

const INSUFFICIENT_PRIVILEGE: &str = "42501";

/// Each function that PUBLIC may execute after `migrate --roles`, and arguments for it.
///
/// These need a privilege of their caller, or check one.
const REFUSING: [(&str, &str); 13] = [
    ("outbox_enqueue_bytes", "'order', 'a', 'e', 'x'"),
    ("outbox_enqueue_text", "'order', 'a', 'e', '1'"),
    ("outbox_held_routes", r#"'{"order": "inbox:a"}'"#),
    ("outbox_inbox_is_held", "'inbox:a'"),
    ("outbox_read_effects", "'{1}'"),
    ("outbox_read_owed", "'{1}'"),
    ("outbox_read_refused_gates", ""),
    ("outbox_read_unapplied", "'{1}'"),
    ("outbox_read_unskip_obstacle", "1"),
    ("outbox_schedules_for_purge", "NULL"),
    ("outbox_set_local", "'statement_timeout', '0'"),
    ("outbox_source_since", "'shop'"),
    ("outbox_unpurgeable", "'{1}'"),
];

/// These change nothing. They calculate with their arguments and the catalog, or return the source's name,
/// whether the database is paused, or whether the inbox takes an event type.
const HARMLESS: [&str; 13] = [
    "outbox_audited_source",
    "outbox_check_row",
    "outbox_discarded_among",
    "outbox_due_at",
    "outbox_excess",
    "outbox_invalid_part",
    "outbox_is_other_server",
    "outbox_location",
    "outbox_oldest_program",
    "outbox_pause",
    "outbox_required_types",
    "outbox_route_inboxes",
    "outbox_shared_roles",
];

/// Without `--roles`, these are open too. They read no table, and have only their caller's privileges.
const HARMLESS_WITHOUT_ROLES: [&str; 2] = ["outbox_refusal", "outbox_unordered"];

/// A data API logs in as one role, and switches to that of each request.
struct DataApi {
    connection: PgConnection,
    logins: Logins,
}

impl DataApi {
    async fn on(database: Database) -> Self {
        let logins = Logins::without_roles(database);
        let (anonymous, member, api) = (logins.role("anonymous"), logins.role("member"), logins.name("api"));
        let roles = format!(
            "CREATE ROLE {anonymous}; CREATE ROLE {member};
             CREATE ROLE {api} LOGIN NOINHERIT PASSWORD 'outbox' IN ROLE {anonymous}, {member}"
        );
        logins.execute(&roles).await;
        Self { connection: PgConnection::connect(&logins.url("api")).await.unwrap(), logins }
    }

    /// Runs one anonymous request. The error is its SQLSTATE.
    async fn request(&mut self, sql: &str) -> Result<(), String> {
        let mut tx = self.connection.begin().await.unwrap();
        let request = format!("SET LOCAL ROLE {}; {sql}", self.logins.role("anonymous"));
        let result = tx.execute(AssertSqlSafe(request)).await;
        result.map(drop).map_err(|error| error.as_database_error().unwrap().code().unwrap().into_owned())
    }

    async fn allow(&self, function: &str) {
        self.logins
            .execute(&format!("GRANT EXECUTE ON FUNCTION {function} TO {}", self.logins.role("anonymous")))
            .await;
    }
}

fn refused() -> Result<(), String> {
    Err(INSUFFICIENT_PRIVILEGE.to_owned())
}

async fn assert_open_functions(database: &Database, further: &[&str]) {
    let query = "SELECT proname::text FROM pg_proc WHERE pronamespace = 'public'::regnamespace \
                 AND has_function_privilege('public', oid, 'EXECUTE') ORDER BY proname";
    let open: Vec<String> = sqlx::query_scalar(query).fetch_all(database.store().await.pool()).await.unwrap();

    let mut expected = [&REFUSING.map(|(name, _)| name)[..], &HARMLESS, further].concat();
    expected.sort_unstable();
    assert_eq!(open, expected);
}

#[tokio::test]
async fn only_reviewed_functions_are_open_with_roles() {
    assert_open_functions(Logins::on(Postgres::Latest).await.database(), &[]).await;
}

#[tokio::test]
async fn only_reviewed_functions_are_open_without_roles_also_after_an_upgrade() {
    let database = Database::unmigrated(Postgres::Latest).await;
    let store = database.store().await;
    migrate_to(&store, 50).await;
    store.migrate().await.unwrap();

    assert_open_functions(&database, &HARMLESS_WITHOUT_ROLES).await;
}

#[tokio::test]
async fn an_anonymous_caller_can_neither_read_nor_write_through_them() {
    for (postgres, _) in Postgres::all() {
        let mut api = DataApi::on(Database::on(postgres).await).await;
        seed(&api.logins.database().store().await, &[("a", "e")]).await;
        // Without a record, `outbox_unpurgeable` has nothing to look up.
        let record = "INSERT INTO outbox_received (message_id, source, producer_id, aggregate_id)
                      VALUES (1, 'shop', '1', 'a')";
        api.logins.execute(record).await;

        for (name, arguments) in REFUSING {
            assert_eq!(api.request(&format!("SELECT {name}({arguments})")).await, refused(), "{name}");
        }
    }
}

#[tokio::test]
async fn even_a_handler_cannot_change_its_identity_with_outbox_set_local() {
    let mut api = DataApi::on(Database::on(Postgres::Latest).await).await;
    api.allow("outbox_apply").await;

    let member = format!("'role', '{}'", api.logins.role("member"));
    for arguments in [&member, "'request.jwt.claims', '{}'", "'search_path', 'pg_temp'", "NULL, '1'"] {
        assert_eq!(api.request(&format!("SELECT outbox_set_local({arguments})")).await, refused(), "{arguments}");
    }
}

#[tokio::test]
async fn a_role_that_handles_or_receives_sets_its_timeouts_until_the_transaction_ends() {
    for function in ["outbox_apply", "outbox_receive_event", "outbox_receive_unhandled_event"] {
        let mut api = DataApi::on(Database::on(Postgres::Latest).await).await;
        api.allow(function).await;

        for setting in ["client_connection_check_interval", "idle_in_transaction_session_timeout", "statement_timeout"]
        {
            let set = format!(
                "SET LOCAL search_path = ''; SELECT public.outbox_set_local('{setting}', '7min');
                 DO $$ BEGIN ASSERT current_setting('{setting}') = '7min'; END $$"
            );
            assert_eq!(api.request(&set).await, Ok(()), "{function}: {setting}");
        }
    }
}

#[tokio::test]
async fn a_login_cannot_enqueue_through_a_trigger_on_a_table_of_its_own() {
    let mut api = DataApi::on(Database::on(Postgres::Latest).await).await;
    api.request("CREATE TEMPORARY TABLE own (id bigint)").await.unwrap();

    let attach = "CREATE TEMPORARY TABLE own (id bigint);
                  CREATE TRIGGER t BEFORE INSERT ON own FOR EACH ROW EXECUTE FUNCTION outbox_new_message_insert()";
    assert_eq!(api.request(attach).await, refused());
}
