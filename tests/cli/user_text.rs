//! A user's text stays as it is in the output, whereas the commands that the program suggests are completed.

use test_support::Database;
use test_support::program::{Outbox, Ran};

/// Each looks like a suggested command, or like a part of one.
const NAMES: [&str; 5] =
    ["`outbox retry`", "a`outbox status`b", "Zoë's `outbox skip", "see `outbox blocked` first", "a\u{FDD0}b"];

/// The inbox `ledger`, whose suggested commands get `--schema`.
struct Ledger(Database);

impl Ledger {
    async fn new() -> Self {
        let ledger = Self(Database::new().await);
        assert_eq!(ledger.run(&["migrate", "--inbox"]).code, 0);
        ledger
    }

    fn run(&self, args: &[&str]) -> Ran {
        Outbox::on(&self.0).run(&[&["--schema=ledger"], args].concat())
    }

    async fn sql(&self, statements: &str, name: &str) {
        let statements = statements.replace("NAME", &format!("$name${name}$name$"));
        let script = sqlx::AssertSqlSafe(format!("SET LOCAL search_path = ledger; {statements}"));
        sqlx::raw_sql(script).execute(self.0.store().await.pool()).await.unwrap();
    }

    /// Stores a message whose aggregate id and event type are this name.
    async fn store(&self, id: usize, name: &str) {
        let store = format!(
            "SELECT outbox_store('{{shop}}', '{{{id}}}', '{{{id}}}', '{{order}}', ARRAY[NAME], ARRAY[NAME], '{{1}}',
                                 ARRAY['{{}}']::jsonb[])"
        );
        self.sql(&store, name).await;
    }

    /// The aggregate of this name lacks the message `id`, whose event type is that name too.
    async fn wait_for(&self, id: usize, name: &str) {
        self.store(id + 1, name).await;
        let wait = format!(
            "INSERT INTO outbox_absent (aggregate_id, source, outbox_id, event_type, state)
             VALUES (NAME, 'shop', {id}, NAME, 'awaited');
             SELECT outbox_begin_wait(NAME, 'shop', {id})"
        );
        self.sql(&wait, name).await;
    }
}

#[tokio::test]
async fn stop_waiting_prints_ids_and_event_types_as_they_are() {
    let ledger = Ledger::new().await;
    for (index, name) in NAMES.into_iter().enumerate() {
        ledger.wait_for(10 * index + 1, name).await;
    }

    // Without `--yes`, the question is an error.
    for confirmation in [&[][..], &["--yes"]] {
        let ran = ledger.run(&[&["stop-waiting", "--all", "--reason=gone"], confirmation].concat());
        for (index, name) in NAMES.into_iter().enumerate() {
            assert!(ran.to_string().contains(&format!("{name} lacks shop/{} ({name})", 10 * index + 1)), "{ran}");
        }
    }
}

#[tokio::test]
async fn retry_prints_an_id_as_it_is() {
    let ledger = Ledger::new().await;

    for (index, name) in NAMES.into_iter().enumerate() {
        let late = 10 * index + 1;
        ledger.store(late + 1, name).await;
        ledger.sql("UPDATE outbox SET first_tried_at = now() WHERE aggregate_id = NAME", name).await;
        ledger.store(late, name).await;

        let ran = ledger.run(&["retry", &format!("shop/{late}"), "--yes"]);
        assert!(ran.stdout.contains(&format!("\n  {name}: 1 message")), "{ran}");
    }
}

#[tokio::test]
async fn an_argument_stays_as_it_is_beside_a_command_that_is_completed() {
    let ledger = Ledger::new().await;

    for name in NAMES.into_iter().chain(["outbox events"]) {
        let error = ledger.run(&["unhold", name]).stderr;
        let expected = format!("`{name}` is not held: list current holds with `outbox --schema=ledger holds`");
        assert!(error.contains(&expected), "{error}");
    }
}

#[tokio::test]
async fn a_long_reason_stays_as_it_is_where_a_table_shortens_it() {
    let ledger = Ledger::new().await;
    ledger.store(1, "order-1").await;
    let start = format!("{} `outbox status` and", "x".repeat(60));
    ledger.run(&["hold", "order-1", "--reason", &format!("{start} {}", "y".repeat(60))]);

    let text = ledger.run(&["blocked"]).stdout;

    assert!(text.contains(&start) && text.contains("y…") && text.contains("`outbox --schema=ledger holds`"), "{text}");
}

#[tokio::test]
async fn a_suggested_command_quotes_what_a_shell_or_a_terminal_would_interpret() {
    let ledger = Ledger::new().await;

    // zsh replaces `=ls` with the path of that program.
    let words = [("=ls", "'=ls'"), ("a`outbox status`", "'a`outbox status`'"), ("a\nb", r"$'a\x0ab'")];
    for (index, (name, word)) in words.into_iter().enumerate() {
        ledger.wait_for(10 * index + 1, name).await;

        let text = ledger.run(&["blocked", "--aggregate", name]).stdout;
        assert!(text.contains(&format!("`outbox --schema=ledger stop-waiting --reason TEXT {word}`")), "{text}");
    }
}
