//! What the commands do on a standby: those that look work, and the others say that it only reads.

use ordered_outbox::{Status, Store};

use crate::database::Database;
use test_support::{eventually, kill, seed};

/// What it says, and its exit code.
fn run(url: &str, args: &[&str]) -> (String, Option<i32>) {
    let output = test_support::program::command()
        .args(args)
        .env_clear()
        .env("DATABASE_URL", url)
        .env("OUTBOX_LISTEN", "127.0.0.1:0")
        .output()
        .unwrap();
    let said = [output.stdout, output.stderr].map(|said| String::from_utf8(said).unwrap()).concat();
    (said, output.status.code())
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn on_a_standby_reading_commands_work_and_writing_ones_point_to_the_primary() {
    let Some((primary, standby)) = Database::start_with_standby().await else { return };
    let store = Store::connect(&primary.url(), 2).await.unwrap();
    seed(&store, &[("order-1", "a"), ("order-1", "b")]).await;
    let dead = kill(&store, |_| "boom".to_owned()).await[0].to_string();
    let file = std::env::temp_dir().join(format!("outbox-standby-{:016x}", rand::random::<u64>()));
    std::fs::write(&file, "{}").unwrap();
    let file_name = file.to_str().unwrap();
    let message = ["--aggregate-type=order", "--aggregate-id=order-1", "--event-type=a", "--payload={}"];

    let looks: [&[&str]; 10] = [
        &["status"],
        &["blocked"],
        &["blocked", "--by-cause"],
        &["show", &dead, "--payload"],
        &["history", "order-1"],
        &["holds"],
        &["audit"],
        &["verify", "--patience=0s"],
        &["retry", &dead, "--dry-run"],
        &["skip", "--aggregate=order-1", "--reason=x", "--dry-run"],
    ];
    let writes: [&[&str]; 11] = [
        &["retry", &dead],
        &["retry", "--aggregate=order-1", "--yes"],
        &["replace", &dead, "--payload-file", file_name, "--reason=x"],
        &["skip", &dead, "--reason=x"],
        &["hold", "order-1", "--reason=x"],
        &["unhold", "order-1"],
        &["purge", "--older-than=1d"],
        &["recover"],
        &["migrate"],
        &["migrate", "--roles"],
        &[&["enqueue"], &message[..]].concat(),
    ];
    // the standby has every commit that was confirmed, and may have yet to show the last one
    let behind = Store::connect(&standby.url(), 1).await.unwrap();
    eventually("the standby shows the dead message", || async {
        behind.head("order-1").await.unwrap().is_some_and(|head| head.status == Status::Dead)
    })
    .await;
    let only_reads = "outbox: the server is read-only and may be a standby: point the database URL at the primary\n";
    for args in looks {
        let (said, code) = run(&standby.url(), args);
        assert_eq!(code, Some(0), "{args:?}: {said}");
    }
    for args in writes {
        assert_eq!(run(&standby.url(), args), (only_reads.to_owned(), Some(1)), "{args:?}");
    }
    let (said, code) = run(&standby.url(), &["check"]);
    assert!(code == Some(1) && said.contains("the server is read-only"), "{said}");
    std::fs::remove_file(file).unwrap();
}
