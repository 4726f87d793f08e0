//! A set of aggregates, from the command line or a file.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{ArgGroup, Args};
use tracing::warn;

use self::file::{MAX_BYTES, aggregate_id};
use crate::config::input::name::Name;
use crate::config::options::usage::BadUsage;
use crate::display::text::{one_line, shortened};
use crate::operator;
use crate::operator::moves::MAX_AGGREGATES;
use crate::store::Store;

mod file;

pub(crate) use file::MAX_ID_BYTES;

/// Fields of one id that [`reject_rows`] looks up.
const MAX_FIELDS: usize = 20;

/// Which aggregates.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("aggregates").required(true).multiple(true))]
pub(crate) struct Aggregates {
    /// The aggregate id; repeatable
    #[arg(long, group = "aggregates", value_name = "ID", value_parser = aggregate_id)]
    aggregate: Vec<Name>,
    /// File with one aggregate id per line, or CSV with the column aggregate_id; `-` reads standard
    /// input
    #[arg(long, group = "aggregates", value_name = "PATH")]
    #[expect(clippy::doc_markdown, reason = "help text")]
    aggregates_file: Option<PathBuf>,
}

impl Aggregates {
    /// The ids as typed.
    pub(crate) fn read(self) -> anyhow::Result<Vec<Name>> {
        let mut ids = self.aggregate;
        if let Some(path) = self.aggregates_file {
            ids.extend(read_file(&path)?);
        }
        ids.sort_unstable_by(|a, b| a.typed().cmp(b.typed()));
        ids.dedup();
        let count = ids.iter().map(Name::stripped).collect::<BTreeSet<_>>().len();
        if count > MAX_AGGREGATES {
            let problem = format!("{count} aggregates were given: pass at most {MAX_AGGREGATES} at a time");
            return Err(BadUsage::new(problem).into());
        }
        Ok(ids)
    }
}

/// An id may contain commas, so only the outbox can tell it from a row of a table without a header.
pub(crate) async fn reject_rows(ids: &[Name], store: &Store) -> anyhow::Result<()> {
    let unquoted = ids.iter().filter(|id| id.stripped() == id.typed().trim());
    let suspects: Vec<_> = unquoted.map(Name::stripped).filter(|id| id.contains(is_separator)).collect();

    let names = suspects.iter().flat_map(|id| fields(id).chain([*id])).map(str::to_owned);
    let stored = operator::stored_aggregates(store, &names.collect::<Vec<_>>()).await?;
    let unknown: Vec<_> = suspects.into_iter().filter(|id| !stored.contains(*id)).collect();

    let shown = |id| one_line(&shortened(id, 100));
    for id in &unknown {
        if let Some(field) = fields(id).find(|field| stored.contains(*field)) {
            return Err(BadUsage::new(format!(
                "`{}` is no known aggregate, but `{}` is: pass one id per line, or name the column aggregate_id in a \
                 header; if it really is one id, put it in quotes",
                shown(id),
                shown(field)
            ))
            .into());
        }
    }

    if let Some(first) = unknown.first() {
        warn!(count = unknown.len(), aggregate.id = shown(first), "unknown aggregate ids look like rows of a table");
    }
    Ok(())
}

fn is_separator(c: char) -> bool {
    c.is_whitespace() || ",;|\"'[]".contains(c)
}

fn fields(line: &str) -> impl Iterator<Item = &str> {
    line.split(is_separator).filter(|field| !field.is_empty()).take(MAX_FIELDS)
}

fn read_file(path: &Path) -> anyhow::Result<Vec<Name>> {
    let is_stdin = path == Path::new("-");
    let name = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
    let mut bytes = Vec::new();
    let mut read = |input: &mut dyn Read| input.take(MAX_BYTES + 1).read_to_end(&mut bytes);
    if is_stdin { read(&mut io::stdin()) } else { File::open(path).and_then(|mut file| read(&mut file)) }
        .with_context(|| BadUsage::new(format!("cannot read aggregate ids from {name}")))?;
    file::parse(&bytes).map_err(|reason| BadUsage::new(format!("{name} {reason}")).into())
}
