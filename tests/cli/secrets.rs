//! Passwords, keys, payloads and headers: whatever goes wrong, and however much is logged, none is shown.

use crate::logins::Logins;
use test_support::program::{Outbox, Ran, TempFile, die};
use test_support::queue::Queue;
use test_support::running::Running;
use test_support::{Database, Postgres};

/// In the URL it has to be written as `PASSWORD_IN_URL`.
const PASSWORD: &str = "hunter2/@#?swordfish";
const PASSWORD_IN_URL: &str = "hunter2%2F%40%23%3Fswordfish";

/// What nobody may see, in any of its forms; so long that no time or hash in a log holds it by chance.
const SECRETS: [&str; 6] = ["hunter2", "swordfish", "wJalrXUtnFEMI", "FwoGZXIvYXdzE", "4111111111111111", "Bearer"];

fn shows_no_secret(ran: &Ran) {
    for secret in SECRETS {
        assert!(!ran.to_string().contains(secret), "{secret}: {ran}");
    }
}

/// The most that can be asked for.
fn outbox(url: &str) -> Outbox {
    let outbox = Outbox::new().with_aws().env("DATABASE_URL", url).env("OUTBOX_LOG", "trace");
    outbox.env("AWS_SECRET_ACCESS_KEY", "wJalrXUtnFEMI").env("AWS_SESSION_TOKEN", "FwoGZXIvYXdzE")
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_shows_a_secret_even_if_everything_is_logged() {
    let (logins, queue) = (Logins::without_roles(Database::unmigrated(Postgres::Latest).await), Queue::fifo().await);
    let login = logins.name("admin");
    logins.execute(&format!("CREATE ROLE {login} SUPERUSER LOGIN PASSWORD '{PASSWORD}'")).await;
    let url = logins.url("admin").replacen(":outbox@", &format!(":{PASSWORD_IN_URL}@"), 1);
    let payload = TempFile::new(r#"{"card": "4111111111111111"}"#);
    let run = |args: &[&str]| {
        let ran = outbox(&url).run(args);
        assert_eq!(ran.code, 0, "{args:?}: {ran}");
        shows_no_secret(&ran);
    };
    run(&["migrate", "--roles", logins.prefix()]);
    logins.execute("ALTER TABLE outbox ALTER COLUMN id RESTART").await;
    let message = ["--event-type=x", "--payload-file", payload.path(), "--header=authorization=Bearer"];
    for aggregate in ["order-1", "order-2", "order-3", "order-4"] {
        run(&[&["enqueue", "--aggregate-type=order", "--aggregate-id", aggregate], &message[..]].concat());
    }
    die(&logins.database().store().await, "boom").await;
    for args in [
        &["check", "--queue-url", queue.url()][..],
        &["status"],
        &["blocked"],
        &["show", "1"],
        &["retry", "1"],
        &["replace", "2", "--reason=x", "--payload-file", payload.path()],
        &["skip", "3", "--reason=x"],
        &["hold", "order-4", "--reason=x"],
        &["holds"],
        &["unhold", "order-4"],
        &["run", "--drain", "--queue-url", queue.url()],
        &["audit"],
        &["purge", "--older-than=0s"],
    ] {
        run(args);
    }
}

#[tokio::test]
async fn a_connection_that_fails_does_not_show_its_password() {
    let database = Database::new().await;
    let server = database.url().split_once('@').unwrap().1;
    // the user is left out
    let pgpass = TempFile::new("*:*:*:hunter2\n");
    std::fs::set_permissions(pgpass.path(), std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    for url in [
        format!("postgres://outbox:{PASSWORD_IN_URL}@{server}"),
        format!("postgres://outbox@{server}?password={PASSWORD_IN_URL}"),
        format!("postgres://outbox@{server}?passwd=hunter2"),
        format!("postgres://outbox@{server}?sslpassword=hunter2"),
        format!("postgres://outbox@{server}?port=hunter2"),
        format!("postgres://outbox@{server}?sslmode=hunter2"),
        // each of these characters ends the name of the server
        format!("postgres://outbox:12/hunter2@{server}"),
        format!("postgres://outbox:12?hunter2@{server}"),
        format!("postgres://outbox:12#hunter2@{server}"),
        format!("postgres://outbox:hunter2%zz@{server}"),
        "postgres://outbox:hunter2@nowhere.invalid/db".to_owned(),
        "postgres://outbox:hunter2@[::1/db".to_owned(),
        "outbox:hunter2@host/db".to_owned(),
    ] {
        let ran = outbox(&url).env("PGPASSFILE", pgpass.path()).run(&["status"]);
        assert_ne!(ran.code, 0, "{url}");
        shows_no_secret(&ran);
    }
}

/// Every user of a machine can read the arguments of every process.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_arguments_of_a_running_dispatcher_hold_no_secret() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let running = Running::start(&database, queue.url()).await;
    let arguments = std::fs::read_to_string(format!("/proc/{}/cmdline", running.id())).unwrap();
    assert!(arguments.contains("--queue-url"), "{arguments}");
    assert!(!arguments.contains("postgres://") && !arguments.contains(":outbox@"), "{arguments}");
}
