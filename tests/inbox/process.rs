//! An `outbox receive` in the background, and its log.

use std::process::Stdio;
use std::time::Duration;

use test_support::queue::localstack;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStderr, Command};
use tokio::time::timeout;

use crate::fixture::Inbox;

/// Killed when dropped.
pub(crate) struct Receiving {
    child: Child,
    log: Lines<BufReader<ChildStderr>>,
}

impl Receiving {
    /// `options` are given as words.
    pub(crate) fn start(inbox: &Inbox, options: &str) -> Self {
        Self::at(&localstack(), inbox, options)
    }

    pub(crate) fn at(endpoint: &str, inbox: &Inbox, options: &str) -> Self {
        let mut child = test_support::program::async_command()
            .args(["receive", "--schema=ledger", "--listen=off"])
            .args(options.split(' '))
            .env("DATABASE_URL", inbox.database.url())
            .env("AWS_ENDPOINT_URL", endpoint)
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        Self { log: BufReader::new(child.stderr.take().unwrap()).lines(), child }
    }

    /// Waits for the next line that has this text.
    pub(crate) async fn logs(&mut self, text: &str) -> String {
        let mut seen = Vec::new();
        while let Ok(Ok(Some(line))) = timeout(Duration::from_secs(30), self.log.next_line()).await {
            if line.contains(text) {
                return line;
            }
            seen.push(line);
        }
        panic!("{text:?} is not in: {seen:#?}");
    }

    pub(crate) async fn terminate(&self) {
        let pid = self.child.id().unwrap().to_string();
        assert!(Command::new("kill").args(["-TERM", &pid]).status().await.unwrap().success());
    }

    pub(crate) async fn exit_code(mut self) -> Option<i32> {
        timeout(Duration::from_secs(30), self.child.wait()).await.unwrap().unwrap().code()
    }
}
