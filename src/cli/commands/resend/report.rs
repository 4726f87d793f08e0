//! Streams the missing messages from the output of `outbox reconcile --json`.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read as _};
use std::path::Path;

use anyhow::{Context as _, anyhow, bail, ensure};
use chrono::{DateTime, Utc};
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::cli::options::aggregates::MAX_ID_BYTES;
use crate::encoding::decoded;
use crate::encoding::stream::as_utf_8;
use crate::message::MessageId;

#[cfg(test)]
mod tests;

/// Far more than a record of 1,000 ids.
const MAX_RECORD_BYTES: usize = 1 << 20;
const BATCH: usize = 1_000;
const REMEDY: &str = "pass the complete output of one `outbox reconcile --json`";

#[derive(Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
enum Line {
    Start {
        source: String,
    },
    Missing {
        aggregate_id: String,
        ids: Vec<MessageId>,
        #[serde(default)]
        overtaken: bool,
    },
    Summary {
        missing: u64,
        compared: Option<u64>,
        purged_before: Option<DateTime<Utc>>,
        #[serde(default)]
        warnings: Vec<String>,
    },
    #[serde(other)]
    Other,
}

/// What `--json` writes to standard error, which `2>&1` and container logs mix into a report.
#[derive(Deserialize)]
struct Diagnostic {
    kind: Option<IgnoredAny>,
    level: Option<IgnoredAny>,
    error: Option<IgnoredAny>,
}

pub(super) struct ReportFile {
    input: Box<dyn BufRead>,
    /// Records about other sources are passed over.
    source: String,
    line: u64,
    has_ended: bool,
    /// The current record's aggregate, and its ids that no batch has taken yet.
    pending: (String, std::vec::IntoIter<MessageId>),
    missing: u64,
    /// Missing messages so far whose consumer has a later one.
    pub(super) overtaken: u64,
    /// From the summary, once it is read.
    pub(super) purged_before: Option<DateTime<Utc>>,
    pub(super) warnings: Vec<String>,
}

impl ReportFile {
    /// Rejects a report that is only about other sources.
    pub(super) fn open(path: &Path, own_source: &str) -> anyhow::Result<Self> {
        let input = if path == Path::new("-") {
            as_utf_8(io::stdin().lock())
        } else {
            File::open(path).and_then(|file| as_utf_8(BufReader::new(file)))
        };
        Self::new(input.with_context(|| format!("open the report {}", path.display()))?, own_source)
    }

    fn new(input: Box<dyn BufRead>, own_source: &str) -> anyhow::Result<Self> {
        let mut report = Self {
            input,
            source: own_source.to_owned(),
            line: 0,
            has_ended: false,
            pending: Default::default(),
            missing: 0,
            overtaken: 0,
            purged_before: None,
            warnings: Vec::new(),
        };
        let Some(Line::Start { source }) = report.next_line()? else { bail!("the report has no start line: {REMEDY}") };
        ensure!(
            source == own_source || report.find_own_start()?,
            "the report is about source {source}, not {own_source}: check DATABASE_URL, --schema and --source"
        );
        Ok(report)
    }

    /// Reads on until a comparison of this source starts. An inbox's report has one for each producer.
    fn find_own_start(&mut self) -> anyhow::Result<bool> {
        while let Some(line) = self.next_line()? {
            if matches!(line, Line::Start { source } if source == self.source) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// After the summary, only comparisons of other sources may follow.
    fn ensure_end(&mut self) -> anyhow::Result<()> {
        let repeats_source = match self.next_line()? {
            None => false,
            Some(Line::Start { source }) => source == self.source || self.find_own_start()?,
            Some(_) => bail!("the report continues after its summary: {REMEDY}"),
        };
        ensure!(!repeats_source, "the report continues after its summary, with another consumer: reconcile only one");
        Ok(())
    }

    /// `None` once the summary has confirmed that nothing was left out.
    pub(super) fn next_batch(&mut self) -> anyhow::Result<Option<Vec<(String, MessageId)>>> {
        let mut batch = Vec::new();
        while !self.has_ended && batch.len() < BATCH {
            if let Some(id) = self.pending.1.next() {
                batch.push((self.pending.0.clone(), id));
                continue;
            }
            match self.next_line()? {
                Some(Line::Missing { aggregate_id, ids, overtaken }) => {
                    ensure!(
                        aggregate_id.len() <= MAX_ID_BYTES,
                        "line {} of the report has an aggregate id of more than {MAX_ID_BYTES} bytes: {REMEDY}",
                        self.line
                    );
                    self.missing += ids.len() as u64;
                    self.overtaken += if overtaken { ids.len() as u64 } else { 0 };
                    self.pending = (aggregate_id, ids.into_iter());
                }
                Some(Line::Summary { missing, compared, purged_before, warnings }) => {
                    let listed = self.missing;
                    ensure!(listed == missing, "the report lists {listed} of {missing} missing messages: {REMEDY}");
                    self.ensure_end()?;
                    ensure!(
                        compared != Some(0),
                        "the report compared nothing: check the options of `outbox reconcile`, and run it again"
                    );
                    (self.purged_before, self.warnings) = (purged_before, warnings);
                    self.has_ended = true;
                }
                Some(Line::Other) => {}
                Some(Line::Start { .. }) | None => bail!("the report is truncated, it has no summary: {REMEDY}"),
            }
        }
        Ok(Some(batch).filter(|batch| !batch.is_empty()))
    }

    fn next_line(&mut self) -> anyhow::Result<Option<Line>> {
        loop {
            let first = self.line + 1;
            let Some(record) = self.next_record()? else { return Ok(None) };
            let record = record.trim();
            ensure!(
                !record.starts_with('['),
                "line {first} of the report is a JSON array: pass one record after another, as `jq -c '.[]'` does"
            );
            let is_diagnostic = |line: Diagnostic| line.kind.is_none() && line.level.or(line.error).is_some();
            match serde_json::from_str(record) {
                Ok(line) => return Ok(Some(line)),
                Err(_) if record.is_empty() || serde_json::from_str(record).is_ok_and(is_diagnostic) => {}
                // The parser's error could quote a payload, if this is the wrong file.
                Err(_) => bail!("line {first} of the report is malformed: {REMEDY}"),
            }
        }
    }

    /// One line or, as `jq` prints a record, the lines from a lone `{` to an unindented `}`.
    fn next_record(&mut self) -> anyhow::Result<Option<String>> {
        let (first, mut record, mut size) = (self.line + 1, String::new(), 0);
        loop {
            let mut bytes = Vec::new();
            let mut input = self.input.by_ref().take((MAX_RECORD_BYTES + 1 - size) as u64);
            if input.read_until(b'\n', &mut bytes).context("read the report")? == 0 {
                return Ok((size > 0).then_some(record));
            }
            (self.line, size) = (self.line + 1, size + bytes.len());
            ensure!(
                size <= MAX_RECORD_BYTES,
                "line {first} of the report starts a record of more than {} MiB: {REMEDY}",
                MAX_RECORD_BYTES >> 20
            );
            let text = decoded(&bytes).map_err(|problem| anyhow!("line {} of the report {problem}", self.line))?;
            record.push_str(&text);
            let is_complete = if self.line == first { text.trim() != "{" } else { text.starts_with('}') };
            if is_complete {
                return Ok(Some(record));
            }
        }
    }
}
