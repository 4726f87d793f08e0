//! Standard output: text for people, or one JSON document.

use std::io::{self, ErrorKind, Write as _};

use anyhow::Context as _;
use clap::ValueEnum;
use serde::Serialize;

use crate::display::suggestion;
use crate::telemetry::scope;

/// How a result is written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Output {
    json: bool,
    is_named: bool,
}

#[derive(Serialize)]
struct Named<'a, T> {
    name: &'a str,
    #[serde(flatten)]
    document: T,
}

impl Output {
    /// JSON, or text for people.
    pub(crate) const fn new(json: bool) -> Self {
        Self { json, is_named: false }
    }

    /// For a command that writes a document for each outbox and inbox of a system.
    pub(crate) const fn named(self) -> Self {
        Self { is_named: true, ..self }
    }

    pub(crate) const fn is_json(self) -> bool {
        self.json
    }

    /// Separates the results of a system's parts. JSON has no headings.
    pub(crate) fn heading(self, text: &str) -> anyhow::Result<()> {
        if self.json { Ok(()) } else { self.write_verbatim(&(), || format!("\n== {text}")) }
    }

    /// Writes the document as JSON, or else the text.
    pub(crate) fn write(self, document: &impl Serialize, text: impl FnOnce() -> String) -> anyhow::Result<()> {
        self.write_verbatim(document, || suggestion::completed(text()))
    }

    /// Like [`write`](Self::write). A warning replaces the text, and is added to the document as `warnings`.
    pub(crate) fn write_or_warn(
        self,
        document: &impl Serialize,
        warning: Option<String>,
        text: impl FnOnce() -> String,
    ) -> anyhow::Result<()> {
        let Some(warning) = warning else { return self.write(document, text) };
        let mut document = serde_json::to_value(document)?;
        document["warnings"] = serde_json::json!([warning]);
        self.write(&document, || warning)
    }

    /// Like [`write`](Self::write), for text that may contain a payload.
    pub(crate) fn write_verbatim(self, document: &impl Serialize, text: impl FnOnce() -> String) -> anyhow::Result<()> {
        let mut result = match scope::current() {
            _ if !self.json => text(),
            Some(name) if self.is_named => serde_json::to_string(&Named { name: &name, document })?,
            _ => serde_json::to_string(document)?,
        };
        result.push('\n');
        let mut stdout = io::stdout().lock();
        match stdout.write_all(result.as_bytes()).and_then(|()| stdout.flush()).map_err(closed) {
            Ok(()) | Err(None) => Ok(()),
            Err(Some(error)) => Err(error).context("write to standard output"),
        }
    }
}

/// `None`: the reader has had enough, as `head` does. The work is done, and that is no failure.
pub(crate) fn closed(error: io::Error) -> Option<io::Error> {
    (error.kind() != ErrorKind::BrokenPipe).then_some(error)
}

/// How log lines are written: for people, in colours on a terminal, or one JSON object per line.
// a comment on a variant would give every help the long form
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    Human,
    Json,
}
