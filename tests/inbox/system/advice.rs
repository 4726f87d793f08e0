//! The commands that the program suggests and the manual shows work when they are pasted into a shell.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use test_support::program::Ran;

use super::System;
use crate::fixture::assert_has;

/// A terminal of someone on call.
struct Shell {
    variables: Vec<(&'static str, String)>,
    folder: tempfile::TempDir,
}

impl Shell {
    fn with_file(system: &System) -> Self {
        Self { variables: system.variables().to_vec(), folder: tempfile::tempdir().unwrap() }
    }

    /// `DATABASE_URL` is the bank's.
    fn without_file(system: &System) -> Self {
        let bank = system.bank.database.url().to_owned();
        let variables = vec![
            ("DATABASE_URL", bank.clone()),
            ("CONSUMER_DATABASE_URL", bank),
            ("SHOP_DATABASE_URL", system.shop.url().to_owned()),
        ];
        Self { variables, folder: tempfile::tempdir().unwrap() }
    }

    fn set(mut self, name: &'static str, value: &str) -> Self {
        self.variables.push((name, value.to_owned()));
        self
    }

    fn paste(&self, line: &str) -> Ran {
        let programs = Path::new(test_support::program::path()).parent().unwrap();
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", line]).env_clear().env("PATH", programs).envs(self.variables.clone());
        let output = shell.current_dir(self.folder.path()).stdin(Stdio::null()).output().unwrap();
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        Ran { code: output.status.code().unwrap(), stdout, stderr }
    }

    /// Pastes the first command of an output that has this word.
    #[track_caller]
    fn follow(&self, advice: &Ran, word: &str, more: &str) -> Ran {
        let command = suggested(&advice.to_string()).into_iter().find(|command| command.contains(word));
        self.paste(&format!("{}{more}", command.unwrap_or_else(|| panic!("no `{word}` is suggested: {advice}"))))
    }
}

/// The command lines in backticks.
fn suggested(text: &str) -> Vec<String> {
    let is_command = |quoted: &&str| quoted.starts_with("outbox ") || quoted.contains("\" outbox ");
    let quoted = text.split('`').skip(1).step_by(2).filter(is_command);
    quoted.map(|command| command.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

/// The bank has received both messages, and lost the one with this number.
async fn after_losing(outbox_id: u8) -> System {
    let system = System::new("").await;
    system.ok("run --service=shop --drain");
    let lose = format!(
        "DELETE FROM outbox WHERE id IN (SELECT message_id FROM outbox_received WHERE outbox_id = {outbox_id});
         DELETE FROM outbox_received WHERE outbox_id = {outbox_id}"
    );
    system.bank.sql(&lose).await;
    system
}

fn restores(system: &System) -> [(Shell, &'static str); 2] {
    [
        (Shell::with_file(system), "outbox restore --service bank --reason test --yes"),
        (Shell::without_file(system), "outbox restore --producer shop --reason test --yes"),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_says_how_to_release_its_hold() {
    let system = after_losing(2).await;
    for (shell, restore) in restores(&system) {
        system.ok("hold --destination=inbox:ledger@bank --service=shop --reason=restore");
        assert_has(&shell.follow(&shell.paste(restore), "unhold", ""), "is no longer held\nexit 0");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_says_how_to_list_its_gates() {
    let system = after_losing(1).await;
    system.ok("run --service=bank --drain");
    for (shell, restore) in restores(&system) {
        assert_has(&shell.follow(&shell.paste(restore), "blocked", ""), "LateArrival");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_says_how_to_list_what_the_producer_lost() {
    let system = System::new("").await;
    system.ok("run --service=shop --drain");
    test_support::execute(&system.shop.store().await, "DELETE FROM outbox WHERE id = 2").await;
    for (shell, restore) in restores(&system) {
        assert_has(&shell.follow(&shell.paste(restore), "reconcile", ""), "1 unknown");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reconciliation_says_how_to_repair() {
    let system = after_losing(2).await;
    let shell = Shell::with_file(&system);
    let advice = shell.paste("outbox reconcile --older-than 0s");
    assert_has(&shell.follow(&advice, "--repair", " --yes"), "exit 0");
    assert_eq!(system.bank.each("event_type").await, ["Placed", "Paid"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_inbox_is_told_to_migrate() {
    let system = System::new("[service.bank.inbox.audit]").await;
    let mut shell = Shell::with_file(&system);
    shell.variables.retain(|(name, _)| *name != "OUTBOX_CONFIG");
    let status = format!("outbox --config {} status", system.file.path());
    assert_has(&shell.follow(&shell.paste(&status), "migrate", ""), "exit 0");
    assert_has(&shell.paste(&status), "exit 0");
}

/// What someone would type in place of a placeholder, in the manual or in a format string.
const PLACEHOLDERS: &[(&str, &str)] = &[
    ("row:{} {}", "row:1"),
    ("--cause {}", "--cause KEY"),
    ("{subcommand} --schema {} {options}", "migrate --schema ledger --inbox"),
    ("{subcommand} --service={}", "--help"),
    ("reconcile{more}", "reconcile"),
    ("kafka:TOPIC", "kafka:orders"),
    ("{destination} --caught-up", "kafka:orders --caught-up"),
    ("{destination}", "--queue-url=inbox:ledger"),
    ("acknowledge {}", "acknowledge kafka:orders"),
    ("remove {inbox}{selection}", "remove inbox:retired"),
    ("unhold {}", "unhold a"),
    ("add {arguments}", "add inbox:ledger --aggregate-type=invoice --from=all"),
    ("--queue-url URL --webhook URL", "--queue-url http://127.0.0.1:1/1/q.fifo --webhook http://127.0.0.1:1"),
    ("--queue-url URL", "--queue-url inbox:ledger"),
    ("--destination URL", "--destination inbox:ledger"),
    ("--webhook URL", "--webhook http://127.0.0.1:1"),
    ("{schema}", "ledger"),
    ("--schema NAME", "--schema ledger"),
    ("--schema {}", "--schema ledger"),
    ("PREFIX", "outbox"),
    ("{table}", "TABLE"),
    ("--override={}", "--override=NotApplied"),
    ("{key}", "0123abcd"),
    ("KEY", "0123abcd"),
    ("{path}", "status"),
    ("blocked {}", "blocked"),
    ("ID", "1"),
];

const END_OF_TEMPLATE: &str = "{{ end -}}";

/// Fills in the placeholders. Any other one of a format string is an id.
fn filled(command: &str) -> String {
    let mut command = PLACEHOLDERS.iter().fold(command.to_owned(), |text, (from, to)| text.replace(from, to));
    // An alert adds `--service` if its label has that form. Here, the shell selects the service.
    if let Some((start, end)) = command.find("{{ if ").zip(command.find(END_OF_TEMPLATE)) {
        command.replace_range(start..end + END_OF_TEMPLATE.len(), "");
    }
    while let Some((start, end)) = command.find('{').zip(command.find('}')) {
        command.replace_range(start..=end, "1");
    }
    command
}

fn sources(folder: &Path, found: &mut Vec<PathBuf>) {
    for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") && !path.ends_with("tests.rs") {
            found.push(path);
        }
    }
}

/// The commands in the program's strings.
fn in_the_program() -> BTreeSet<String> {
    let mut paths = Vec::new();
    sources(Path::new("src"), &mut paths);
    let mut commands = BTreeSet::new();
    for path in paths {
        let text = std::fs::read_to_string(path).unwrap();
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap().replace("\\\n", "");
        for line in code.lines().filter(|line| !line.trim_start().starts_with("//")) {
            commands.extend(suggested(line).into_iter().filter(|command| !command.contains('"')));
            let located = line.split(".command(").skip(1).filter_map(|rest| rest.split('"').nth(1));
            commands.extend(located.map(|subcommand| format!("outbox {subcommand}")));
        }
    }
    commands
}

/// The commands of a page or of the alerts, in backticks or in code blocks.
fn in_the_page(path: &str) -> BTreeSet<String> {
    let text = std::fs::read_to_string(path).unwrap().replace("\\\n", "");
    let mut commands = BTreeSet::new();
    for (index, piece) in text.split("```").enumerate() {
        if index % 2 == 0 {
            commands.extend(suggested(piece));
        } else {
            commands.extend(piece.lines().map(str::trim).filter(|line| line.starts_with("outbox ")).map(str::to_owned));
        }
    }
    commands
}

/// Pastes each command, and fails for those that the program takes for a wrong command line.
fn assert_accepted(shell: &Shell, commands: &BTreeSet<String>) {
    assert!(commands.len() > 20, "{commands:?}");
    let mut refused = Vec::new();
    for command in commands.iter().map(|command| filled(command)) {
        let subcommand = command.split(' ').nth(1).unwrap();
        let runs_forever = ["run", "receive", "dev", "console"].contains(&subcommand) || command.contains("--every");
        let ran = shell.paste(&if runs_forever { format!("{command} --help") } else { command.clone() });
        // A sentence can name a command, such as `outbox skip`, without being one.
        let is_name =
            !command.contains(" -") && command.bytes().all(|byte| byte.is_ascii_lowercase() || b" -".contains(&byte));
        let only_names_it = is_name
            && ["were not provided", "requires a subcommand", "no messages selected"]
                .iter()
                .any(|it| ran.stderr.contains(it));
        if (ran.code == 2 || ran.code > 3) && !only_names_it {
            refused.push(format!("{command}\n  {}", ran.stderr.trim()));
        }
    }
    assert!(refused.is_empty(), "{}", refused.join("\n"));
}

fn in_the_manual() -> BTreeSet<String> {
    ["docs/operations/runbook.md", "dashboards/alerts.yaml"].into_iter().flat_map(in_the_page).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_runbook_works_with_the_file() {
    let system = System::new("").await;
    assert_accepted(&Shell::with_file(&system).set("OUTBOX_SERVICE", "shop.public"), &in_the_manual());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_runbook_s_first_commands_need_no_selection() {
    let system = System::new("").await;
    system.ok("migrate");
    let runbook = std::fs::read_to_string("docs/operations/runbook.md").unwrap();
    let block = runbook.split("```").nth(1).unwrap().trim_start_matches("bash");
    assert_has(&Shell::with_file(&system).paste(&format!("set -e{block}outbox show 1; outbox verify")), "exit 0");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_runbook_works_without_the_file() {
    let system = System::new("").await;
    assert_accepted(&Shell::without_file(&system), &in_the_manual());
}

#[tokio::test(flavor = "multi_thread")]
async fn every_suggestion_works_with_the_file() {
    let system = System::new("").await;
    let mut commands = in_the_program();
    // The file cannot describe a consumer without an inbox.
    commands.retain(|command| command != "outbox migrate --consumer");
    assert_accepted(&Shell::with_file(&system).set("OUTBOX_SERVICE", "bank.ledger"), &commands);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_suggestion_works_without_the_file() {
    let system = System::new("").await;
    assert_accepted(&Shell::without_file(&system).set("OUTBOX_SCHEMA", "ledger"), &in_the_program());
}
