//! Variables as files of them, containers and people give them.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use test_support::Database;
use test_support::program::{Outbox, Ran};
use test_support::queue::Queue;

/// A drain with these variables.
fn drain(database: &Database, queue: &Queue, variables: &[(&str, &str)]) -> Ran {
    let outbox = Outbox::on(database).with_aws().env("OUTBOX_QUEUE_URL", queue.url());
    let outbox = variables.iter().fold(outbox, |outbox, (name, value)| outbox.env(name, value));
    outbox.run(&["run", "--drain", "--json"])
}

/// The settings that a drain logged at its start.
fn settings(ran: &Ran) -> Value {
    assert_eq!(ran.code, 0, "{ran}");
    serde_json::from_str(ran.stderr.lines().find(|line| line.contains("dispatching")).unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn quotes_that_a_file_of_variables_keeps_are_no_part_of_a_value() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let variables = [
        ("OUTBOX_SOURCE", "\"shop\""),
        ("OUTBOX_OWNER", "'ann '"),
        ("OUTBOX_LEASE", "\"90s\""),
        ("OUTBOX_BATCH_SIZE", "\"7\""),
    ];
    let settings = settings(&drain(&database, &queue, &variables));
    let read = ["source", "owner", "lease", "batch_size"].map(|field| settings[field].clone());
    assert_eq!(json!(read), json!(["shop", "ann", "1m 30s", 7]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_variable_that_is_set_to_nothing_is_not_set_whichever_it_is() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let help = |outbox: Outbox| outbox.run(&["run", "--help"]).stdout;
    let text = help(Outbox::new());
    let names: BTreeSet<_> = text
        .split(|c: char| !(c.is_ascii_uppercase() || c == '_'))
        .filter(|name| name.starts_with("OUTBOX_") || *name == "DATABASE_URL_FILE")
        .collect();
    assert!(names.len() > 25, "{names:?}");
    for nothing in ["", " ", "\"\""] {
        let emptied = |outbox: Outbox| names.iter().fold(outbox, |outbox, name| outbox.env(name, nothing));
        let outbox = emptied(Outbox::on(&database).with_aws());
        // the usual address is taken by whoever comes first
        let ran = outbox.run(&["run", "--drain", "--json", "--listen=off", "--queue-url", queue.url()]);
        let usual = drain(&database, &queue, &[]);
        for field in ["source", "lease", "batch_size", "max_attempts"] {
            assert_eq!(settings(&ran)[field], settings(&usual)[field], "{field}");
        }
        assert_eq!(help(emptied(Outbox::new())), text);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_boolean_is_taken_by_any_of_its_names() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    for value in ["yes", "ON", "1", "no", "Off", "0"] {
        let ran = drain(&database, &queue, &[("OUTBOX_PGBOUNCER", value), ("OUTBOX_WAKE_UP", value)]);
        assert_eq!(ran.code, 0, "{value}: {ran}");
    }
    let ran = drain(&database, &queue, &[("OUTBOX_WAKE_UP", "perhaps")]);
    assert!(ran.code == 2 && ran.json_error().ends_with("expected true or false"), "{ran}");
}
