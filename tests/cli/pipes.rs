//! A reader that has had enough, as `head` does, is no failure.

use std::process::{Command, Stdio};

use test_support::{Database, eventually, rows, seed};

/// Exit code and standard error of a run whose standard output nobody reads.
fn unread(database_url: &str, args: &[&str]) -> (Option<i32>, String) {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = test_support::program::command();
    command.env_clear().env("DATABASE_URL", database_url).args(args).stdin(Stdio::null());
    let output = command.stdout(writer).stderr(Stdio::piped()).spawn().unwrap().wait_with_output().unwrap();
    (output.status.code(), String::from_utf8(output.stderr).unwrap())
}

#[tokio::test]
async fn an_output_that_nobody_reads_ends_quietly_and_the_work_is_done() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "a")]).await;
    let message = ["enqueue", "--aggregate-type=a", "--aggregate-id=b", "--event-type=c", "--payload=1"];
    for args in [&["--help"][..], &["status"], &["blocked", "--json"], &["show", "1", "--payload"], &message] {
        assert_eq!(unread(database.url(), args), (Some(0), String::new()), "{args:?}");
    }
    assert_eq!(rows(&store).await.len(), 2);
}

#[tokio::test]
async fn a_failure_that_nobody_reads_still_has_its_exit_code() {
    let database = Database::new().await;
    let (code, told) = unread(database.url(), &["show", "7"]);
    assert_eq!((code, told.lines().count()), (Some(1), 1), "{told}");
}

/// P1 and P7. It may go on for ever otherwise.
#[tokio::test]
async fn a_dispatcher_whose_lines_nobody_reads_ends_and_what_it_could_not_write_waits() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "a"), ("order-1", "b")]).await;
    for args in [
        &["run", "--to=stdout", "--listen=off", "--log=off"][..],
        &["run", "--to=stdout", "--listen=off", "--log=off", "--drain"],
    ] {
        let (code, told) = unread(database.url(), args);
        assert_eq!(code, Some(1));
        insta::allow_duplicates! {
            insta::assert_snapshot!(told, @"outbox: the reader closed stdout: unwritten messages remain in the outbox, run again to get them");
        }
        assert_eq!(rows(&store).await, [(1, "pending".to_owned(), 0), (2, "pending".to_owned(), 0)]);
    }
}

#[tokio::test]
async fn a_dispatcher_whose_log_nobody_reads_sends_and_stops() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("order-1", "a")]).await;
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = test_support::program::async_command();
    command.env_clear().env("DATABASE_URL", database.url()).args(["run", "--to=/dev/null", "--listen=off"]);
    let mut child = command.stdout(Stdio::null()).stderr(writer).kill_on_drop(true).spawn().unwrap();
    eventually("it is sent", || async { rows(&store).await[0].1 == "done" }).await;
    Command::new("kill").arg(child.id().unwrap().to_string()).status().unwrap();
    let status = tokio::time::timeout(std::time::Duration::from_secs(30), child.wait()).await.unwrap().unwrap();
    assert_eq!(status.code(), Some(0));
}
