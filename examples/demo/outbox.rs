//! The `outbox` command line, used as an operator would.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use tokio::process::Command;

/// The program, pointed at the demo's outbox or inbox.
pub(crate) struct Outbox {
    program: PathBuf,
    database_url: String,
    /// The schema, if it is the inbox.
    inbox: Option<&'static str>,
}

impl Outbox {
    /// The program that Cargo built beside this one.
    pub(crate) fn find() -> Result<PathBuf> {
        let own = std::env::current_exe().context("cannot locate the current executable")?;
        let program = own.with_file_name(format!("outbox{}", std::env::consts::EXE_SUFFIX));
        ensure!(program.is_file(), "{} is missing: run `cargo build --bin outbox` first", program.display());
        Ok(program)
    }

    pub(crate) const fn new(program: PathBuf, database_url: String) -> Self {
        Self { program, database_url, inbox: None }
    }

    pub(crate) fn inbox(&self) -> Self {
        Self { program: self.program.clone(), database_url: self.database_url.clone(), inbox: Some("inbox") }
    }

    /// The table's name in SQL.
    pub(crate) fn table(&self) -> String {
        self.inbox.map_or_else(|| "outbox".to_owned(), |schema| format!("{schema}.outbox"))
    }

    /// A command as an operator would type it.
    pub(crate) fn quoted(&self, arguments: &str) -> String {
        let schema = self.inbox.map_or_default(|schema| format!(" --schema {schema}"));
        format!("`outbox {arguments}{schema}`")
    }

    /// The command, not started.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.process(&self.program);
        command.args(arguments).args(self.inbox.map(|schema| format!("--schema={schema}")));
        command
    }

    /// Any program on the demo's database, not started. It dies with the demo, whichever way the demo ends.
    pub(crate) fn process(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        // The settings are the demo's own, whatever the shell has for another outbox.
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("OUTBOX_") {
                command.env_remove(name);
            }
        }
        for name in ["DATABASE_URL", "CONSUMER_DATABASE_URL", "SHOP_DATABASE_URL", "BILLING_DATABASE_URL"] {
            command.env(name, &self.database_url);
        }
        command.stdin(std::process::Stdio::null()).kill_on_drop(true);
        command
    }

    /// Runs it to its end and returns what it printed.
    pub(crate) async fn output(&self, arguments: &[&str]) -> Result<String> {
        let shown = self.quoted(&arguments.join(" "));
        let output = self.command(arguments).output().await.with_context(|| format!("cannot start {shown}"))?;
        ensure!(
            output.status.success(),
            "{shown} exited with {}: {}{}",
            output.status,
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr).trim()
        );
        String::from_utf8(output.stdout).with_context(|| format!("{shown} printed invalid UTF-8"))
    }
}
