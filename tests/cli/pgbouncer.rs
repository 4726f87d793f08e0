//! Dispatching through a real `PgBouncer`, in each of its modes.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, Output};

use ordered_outbox::Store;
use ordered_outbox::store::Login;
use sqlx::postgres::PgConnectOptions;
use sqlx::{Connection as _, Executor as _, PgConnection, Row as _};
use tokio::net::TcpStream;

use test_support::program::{Outbox, TempFile};
use test_support::queue::Queue;
use test_support::{Database, Postgres, eventually, rows, seed};

/// Ends with its value.
struct PgBouncer {
    child: Child,
    url: String,
    /// What it reports of its connections.
    log: PathBuf,
}

impl Drop for PgBouncer {
    fn drop(&mut self) {
        let _gone = self.child.kill();
        let _reaped = self.child.wait();
        let _removed = std::fs::remove_file(&self.log);
    }
}

/// `None` on a developer's machine that has none.
fn is_installed() -> bool {
    let has = Command::new("pgbouncer").arg("--version").output().is_ok();
    assert!(has || std::env::var_os("CI").is_none(), "pgbouncer is missing (Debian: pgbouncer)");
    has
}

impl PgBouncer {
    /// In front of this database, as installed but for the mode, with as many connections to it.
    async fn start(database: &Database, mode: &str, connections: u32) -> Self {
        Self::with_settings(database, mode, connections, "").await
    }

    async fn with_settings(database: &Database, mode: &str, connections: u32, extra: &str) -> Self {
        let (user, server) = database.url().strip_prefix("postgres://").unwrap().split_once('@').unwrap();
        let (user, password) = user.split_once(':').unwrap();
        let (address, name) = server.split_once('/').unwrap();
        let (host, port) = address.split_once(':').unwrap();
        let own_port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let settings = format!(
            "[databases]\n{name} = host={host} port={port} user={user} password={password}\n\
             [pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {own_port}\nunix_socket_dir =\nauth_type = any\n\
             pool_mode = {mode}\ndefault_pool_size = {connections}\n{extra}\n"
        );
        let path = std::env::temp_dir().join(format!("outbox-pgbouncer-{own_port}.ini"));
        std::fs::write(&path, settings).unwrap();
        let mut command = Command::new("pgbouncer");
        if std::fs::metadata("/proc/self").is_ok_and(|own| std::os::unix::fs::MetadataExt::uid(&own) == 0) {
            command.args(["-u", "nobody"]);
        }
        let log = path.with_extension("log");
        let child = command.arg(&path).stderr(File::create(&log).unwrap()).spawn().unwrap();
        let bouncer = Self { child, url: format!("postgres://{user}@127.0.0.1:{own_port}/{name}"), log };
        eventually("it answers", || async { TcpStream::connect(("127.0.0.1", own_port)).await.is_ok() }).await;
        std::fs::remove_file(&path).unwrap();
        bouncer
    }

    /// Clients in open transactions, each on its own server connection.
    async fn occupy(&self, connections: u32) -> Vec<PgConnection> {
        let options = self.url.parse::<PgConnectOptions>().unwrap().extra_float_digits(None);
        let mut clients = Vec::new();
        for _ in 0..connections {
            let mut client = PgConnection::connect_with(&options).await.unwrap();
            client.execute("BEGIN").await.unwrap();
            clients.push(client);
        }
        clients
    }

    /// Opens all server connections. PgBouncer itself manages the excluded settings.
    async fn assert_no_session_state(&self, connections: u32) {
        let state = "SELECT name FROM pg_settings \
                     WHERE source = 'session' AND name NOT IN ('application_name', 'DateStyle', 'TimeZone') \
                     UNION ALL SELECT name FROM pg_prepared_statements";
        for mut client in self.occupy(connections).await {
            let left: Vec<String> = client.fetch_all(state).await.unwrap().iter().map(|row| row.get(0)).collect();
            assert!(left.is_empty(), "{left:?}");
            client.execute("COMMIT").await.unwrap();
        }
    }

    fn outbox(&self, args: &[&str], queue: &Queue) -> Output {
        let args = [args, &["--listen=off", "--queue-url", queue.url()]].concat();
        let mut command = test_support::program::command();
        command.args(args).env("DATABASE_URL", &self.url).env("AWS_ENDPOINT_URL", queue.endpoint()).output().unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PgBouncer")]
async fn dispatchers_share_two_connections_of_pgbouncer_and_send_everything_in_order() {
    // The checks of three starts queue for two connections, and each warns after 15 s.
    test_support::run_alone();
    if !is_installed() {
        return;
    }
    for (postgres, major) in Postgres::all() {
        let (database, queue) = (Database::on(postgres).await, Queue::fifo().await);
        let store = database.store().await;
        let aggregates: Vec<_> = (0..20).map(|n| format!("order-{n}")).collect();
        for _ in 0..10 {
            seed(&store, &aggregates.iter().map(|aggregate| (aggregate.as_str(), "e")).collect::<Vec<_>>()).await;
        }
        // whoever leaves something on one of two is in the way of others
        let bouncer = PgBouncer::start(&database, "transaction", 2).await;
        let drain = || bouncer.outbox(&["run", "--drain", "--pgbouncer", "--retention=1h"], &queue);
        let ran = std::thread::scope(|scope| {
            let dispatchers: Vec<_> = (0..3).map(|_| scope.spawn(drain)).collect();
            dispatchers.into_iter().map(|dispatcher| dispatcher.join().unwrap()).collect::<Vec<_>>()
        });
        for ran in ran {
            let told = String::from_utf8_lossy(&ran.stderr).into_owned();
            assert!(ran.status.success(), "PostgreSQL {major}: {told}");
            let warnings: Vec<_> = told.lines().filter(|line| line.contains("WARN")).collect();
            assert!(warnings.len() == 1 && warnings[0].contains("found only by polling"), "PostgreSQL {major}: {told}");
        }
        // Each dispatcher closes the connection it tried first, and those of its pool. One that goes away without a word leaves
        // replies to others, whose next statement fails then, now and again.
        let log = std::fs::read_to_string(&bouncer.log).unwrap();
        assert!(log.matches("client close request").count() >= 6, "{log}");
        assert!(rows(&store).await.iter().all(|(_, status, _)| status == "done"));
        let verify = test_support::program::command().arg("verify").env("DATABASE_URL", database.url()).output();
        assert_eq!(
            String::from_utf8_lossy(&verify.unwrap().stdout),
            "200 messages verified: no violation\n",
            "PostgreSQL {major}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PgBouncer")]
async fn a_pooler_in_transaction_mode_is_noticed_and_no_setting_stays_on_its_connections() {
    if !is_installed() {
        return;
    }
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    seed(&store, &[("order-1", "a"), ("order-1", "b"), ("order-2", "a")]).await;
    let bouncer = PgBouncer::start(&database, "transaction", 1).await;
    let ran = bouncer.outbox(&["run", "--drain"], &queue);
    let told = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success() && told.contains("found only by polling"), "{told}");
    assert!(rows(&store).await.iter().all(|(_, status, _)| status == "done"));
    // the only connection there is
    let options: PgConnectOptions = bouncer.url.parse().unwrap();
    let mut next = PgConnection::connect_with(&options.extra_float_digits(None)).await.unwrap();
    let left = "SELECT string_agg(name, ' ') FROM pg_settings WHERE source = 'session' AND name <> 'application_name'";
    let left: Option<String> = next.fetch_one(left).await.unwrap().get(0);
    assert_eq!(left.as_deref().unwrap_or_default().replace("DateStyle", "").replace("TimeZone", "").trim(), "");
    let migrate = test_support::program::command().arg("migrate").env("DATABASE_URL", &bouncer.url).output();
    let told = String::from_utf8(migrate.unwrap().stderr).unwrap();
    assert!(told.contains("connect directly to PostgreSQL"), "{told}");
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PgBouncer")]
async fn a_pooler_in_session_mode_is_used_like_postgresql_and_one_in_statement_mode_is_refused() {
    if !is_installed() {
        return;
    }
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let store = database.store().await;
    seed(&store, &[("order-1", "a")]).await;
    let bouncer = PgBouncer::start(&database, "session", 6).await;
    let ran = bouncer.outbox(&["run", "--drain"], &queue);
    let told = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success() && !told.contains("WARN"), "{told}");
    assert!(rows(&store).await.iter().all(|(_, status, _)| status == "done"));
    let bouncer = PgBouncer::start(&database, "statement", 2).await;
    let ran = bouncer.outbox(&["run", "--drain"], &queue);
    let told = String::from_utf8_lossy(&ran.stderr);
    assert!(!ran.status.success() && told.contains("set its pool_mode to transaction or session"), "{told}");
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PgBouncer")]
async fn check_finds_drift_and_failing_statements_through_a_pooler() {
    if !is_installed() {
        return;
    }
    for (postgres, _) in Postgres::all() {
        let (database, queue) = (Database::on(postgres).await, Queue::fifo().await);
        let bouncer = PgBouncer::start(&database, "transaction", 1).await;
        assert!(bouncer.outbox(&["check"], &queue).status.success());
        let changes = "CREATE PUBLICATION p FOR TABLE outbox (id) WHERE (parked); DELETE FROM outbox_sample";
        database.store().await.pool().execute(changes).await.unwrap();
        let report = String::from_utf8(bouncer.outbox(&["check"], &queue).stdout).unwrap();
        assert!(report.contains("REPLICA IDENTITY DEFAULT") && report.contains("row of outbox_sample"), "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PgBouncer")]
async fn a_round_robin_pooler_keeps_no_session_state() {
    if !is_installed() {
        return;
    }
    let database = Database::new().await;
    for connections in [2, 3, 4] {
        let bouncer = PgBouncer::with_settings(&database, "transaction", connections, "server_round_robin = 1").await;
        bouncer.assert_no_session_state(connections).await;
        for (args, code) in [(&["run", "--drain", "--to=stdout"][..], 0), (&["status"], 0), (&["migrate"], 1)] {
            let ran = Outbox::new().env("DATABASE_URL", &bouncer.url).run(args);
            assert_eq!(ran.code, code, "{ran}");
        }
        bouncer.assert_no_session_state(connections).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PgBouncer")]
async fn the_library_starts_no_session_through_a_pooler() {
    if !is_installed() {
        return;
    }
    let database = Database::unmigrated(Postgres::Latest).await;
    let bouncer = PgBouncer::start(&database, "transaction", 1).await;
    let store = Store::connect(&bouncer.url, 1).await.unwrap();
    assert!(store.migrate().await.unwrap_err().to_string().contains("connect directly"));
    database.store().await.migrate().await.unwrap();
    store.migrate().await.unwrap();
    assert!(store.listen().await.is_err());
    bouncer.assert_no_session_state(1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PgBouncer")]
async fn commands_use_the_selected_schema_through_a_pooler() {
    if !is_installed() {
        return;
    }
    let database = Database::unmigrated(Postgres::Latest).await;
    assert_eq!(Outbox::on(&database).run(&["migrate", "--schema=messages"]).code, 0);
    let bouncer = PgBouncer::start(&database, "transaction", 1).await;
    let enqueue = ["enqueue", "--aggregate-type=order", "--aggregate-id=a", "--event-type=e", "--payload=1"];
    for args in [&enqueue[..], &enqueue, &["status"], &["verify"], &["blocked"]] {
        let ran = Outbox::new().env("DATABASE_URL", &bouncer.url).env("OUTBOX_SCHEMA", "messages").run(args);
        assert_eq!(ran.code, 0, "{args:?}: {ran}");
    }
    bouncer.assert_no_session_state(1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PgBouncer")]
async fn credentials_that_pgbouncer_rejects_are_reread() {
    if !is_installed() {
        return;
    }
    let (database, users) = (Database::new().await, TempFile::new("\"outbox\" \"current\"\n"));
    for method in ["md5", "scram-sha-256"] {
        let settings = format!("auth_type = {method}\nauth_file = {}", users.path());
        let bouncer = PgBouncer::with_settings(&database, "transaction", 1, &settings).await;
        for (user, password) in [("outbox", "rotated"), ("rotated", "current")] {
            let url = bouncer.url.replace('@', ":current@");
            let store = Store::log_in_by(Login::new(move || Ok(url.clone())), 1).await.unwrap();
            let stale = (*store.pool().connect_options()).clone().username(user).password(password);
            store.pool().set_connect_options(stale);
            store.check_schema().await.unwrap();
        }
    }
}

/// Outbox and inbox have tables of the same names, and here they share one server connection.
#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PgBouncer")]
async fn an_inbox_behind_the_same_pooler_gets_its_messages() {
    if !is_installed() {
        return;
    }
    let database = Database::new().await;
    let store = database.store().await;
    assert_eq!(Outbox::on(&database).run(&["migrate", "--inbox", "--schema=billing"]).code, 0);
    seed(&store, &[("order-1", "a"), ("order-1", "b")]).await;
    let bouncer = PgBouncer::start(&database, "transaction", 1).await;
    let ran = Outbox::new().env("DATABASE_URL", &bouncer.url).run(&["run", "--drain", "--queue-url=inbox:billing"]);
    assert!(ran.stdout.contains("2 published"), "{ran}");
    let stored = sqlx::query_scalar::<_, String>("SELECT event_type FROM billing.outbox ORDER BY id");
    assert_eq!(stored.fetch_all(store.pool()).await.unwrap(), ["a", "b"]);
    bouncer.assert_no_session_state(1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PgBouncer")]
async fn statements_share_the_open_connections_of_a_full_session_pool() {
    if !is_installed() {
        return;
    }
    let database = Database::new().await;
    let bouncer = PgBouncer::start(&database, "session", 2).await;
    let store = Store::connect(&bouncer.url, 4).await.unwrap();
    for result in futures::future::join_all((0..4).map(|_| store.check_writable())).await {
        result.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PgBouncer")]
async fn a_check_does_not_take_the_servers_room_for_that_of_a_session_pool() {
    if !is_installed() {
        return;
    }
    let database = Database::new().await;
    let bouncer = PgBouncer::start(&database, "session", 10).await;
    let checked = Outbox::new().env("DATABASE_URL", &bouncer.url).run(&["check", "--to=stdout"]);
    assert!(checked.stdout.contains("session pool is not visible here: 2 replicas need 10"), "{checked}");
}
