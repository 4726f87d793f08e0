//! `outbox resend`

use std::io::{self, IsTerminal as _};

use anyhow::ensure;
use serde_json::json;

use self::args::{Command, Common};
use self::report::ReportFile;
use crate::cli::output::Output;
use crate::cli::progress;
use crate::cli::resolve::confirm;
use crate::config::input::values::Rate;
use crate::config::options::transports::TransportArgs;
use crate::config::options::usage::BadUsage;
use crate::config::system::{Part, System};
use crate::display::resend::{self, REPEAT_BACKFILL, ResendPlan};
use crate::display::text::messages;
use crate::repair::resend::{Draft, Purpose, Selection};
use crate::runtime::addresses;
use crate::store::Store;
use crate::transport::client::Clients;
use crate::transport::routing::Routing;
use crate::{display, schema};

mod args;
mod report;
mod run;

pub(crate) use args::ResendArgs;
pub(super) use run::observer;

/// Where the messages of a new resend come from.
enum Input {
    Selection(Selection),
    Report(ReportFile),
}

/// Starts, lists, resumes or cancels a resend.
pub(crate) async fn execute(args: ResendArgs, system: &System, output: Output) -> anyhow::Result<()> {
    let part = match args.command {
        Command::Missing { .. } => system.one_outbox()?,
        _ => system.one_part()?,
    };
    // A variable of the file that is not set matters only if the destination needs it, which says so itself.
    let of_file = system.has_file.then(|| part.options().ok()).flatten();
    system.on(part, resend(args, part, of_file, output)).await
}

/// `of_file` already has the typed options.
async fn resend(args: ResendArgs, part: &Part, of_file: Option<TransportArgs>, output: Output) -> anyhow::Result<()> {
    let database = &part.database;
    let store = if args.command.is_read_only() { database.open().await? } else { database.open_to_write().await? };

    match args.command {
        Command::Missing { queue_url, from, no_hold, source, filters, common, transports } => {
            let source = match source {
                Some(source) => source,
                None => part.setting("source")?.map(str::to_owned).unwrap_or(schema::source(&store).await?),
            };
            let input = match from {
                Some(path) => Input::Report(ReportFile::open(&path, &source)?),
                None => Input::Selection(filters.selection(&store).await?),
            };
            // Before anything is held.
            let recipient = connect(&queue_url, part, &of_file.unwrap_or(*transports), &store, &source).await?;
            let purpose = Purpose::Missing { queue_url: &queue_url, source: &source, hold: !no_hold };
            start(&store, purpose, input, common, Some(recipient), output).await
        }
        Command::Again { repeat, skip_copied, by_creation, filters, common } => {
            let selection = Selection { by_creation, skip_copied, ..filters.selection(&store).await? };
            start(&store, Purpose::Again { repeat }, Input::Selection(selection), common, None, output).await
        }
        Command::List => {
            let resends = crate::repair::resend::resends(&store).await?;
            output.write(&json!({ "resends": resends }), || resend::list(&resends))
        }
        Command::Resume { id, rate, transports } => {
            let resend = crate::repair::resend::unfinished(&store, id).await?;
            ensure!(
                !resend.is_backfill(),
                "resend {id} is a backfill, and its inbox must be compared again first: {REPEAT_BACKFILL}"
            );

            let recipient = match resend.queue_url.zip(resend.source) {
                Some((queue_url, source)) => {
                    Some(connect(&queue_url, part, &of_file.unwrap_or(*transports), &store, &source).await?)
                }
                None => None,
            };
            run::execute(&store, id, rate.map(Rate::per_second), recipient, None, output).await
        }
        Command::Cancel { id, reason, by } => {
            let resend = crate::repair::resend::cancel(&store, id, &by.name(), &reason).await?;
            output.write(&resend, || display::resend::summary(&resend))
        }
    }
}

/// Fails unless the destination can be used.
async fn connect(
    queue_url: &str,
    part: &Part,
    options: &TransportArgs,
    store: &Store,
    source: &str,
) -> anyhow::Result<Clients> {
    let routing = Routing::for_resend(queue_url).map_err(BadUsage::new)?;
    let inboxes = part.database.inboxes(&routing, 1)?;
    let transports = options.transports(routing, inboxes)?;

    let addresses = addresses::of_destinations(&transports, part.database.login().ok().as_ref());
    if let Some(reason) = schema::pause::reason(store, None, &addresses).await? {
        anyhow::bail!(reason);
    }
    transports.connect(source, store).await.map_err(anyhow::Error::msg)
}

async fn start(
    store: &Store,
    purpose: Purpose<'_>,
    input: Input,
    common: Common,
    recipient: Option<Clients>,
    output: Output,
) -> anyhow::Result<()> {
    let Common { reason, by, dry_run, yes, rate } = common;

    let can_start = !dry_run && (yes || io::stdin().is_terminal());
    let mut draft = match reason.filter(|_| can_start) {
        Some(reason) => Draft::new(store, purpose, rate.per_second(), &by.name(), &reason).await?,
        None => Draft::dry_run(store, purpose).await?,
    };

    let plan = fill(&mut draft, input).await?;
    draft.check()?;

    let (count, unavailable) = (plan.preview.messages, plan.preview.unavailable());
    let proposal = plan.proposal(purpose, rate.per_second());

    if dry_run || count + unavailable == 0 {
        output.write(&json!({ "dry_run": dry_run, "resent": 0, "preview": plan }), || proposal.join("\n"))?;
        ensure!(unavailable == 0, "{} would not be resent: see above", messages(unavailable));
        return Ok(());
    }

    if !yes {
        confirm(&proposal.join(";\n"), count as usize, "resent")?;
    }
    run::execute(store, draft.start().await?, None, recipient, Some(plan), output).await
}

async fn fill(draft: &mut Draft, input: Input) -> anyhow::Result<ResendPlan> {
    let counter = progress::counter("read");
    let (overtaken, warnings) = match input {
        Input::Selection(selection) => {
            draft.select(&selection, |scanned| counter.inc(scanned)).await?;
            (None, Vec::new())
        }
        Input::Report(mut report) => {
            while let Some(batch) = report.next_batch()? {
                draft.add(&batch).await?;
                counter.inc(batch.len() as u64);
            }
            draft.set_purged_before(report.purged_before);
            (Some(report.overtaken), report.warnings)
        }
    };
    counter.finish_and_clear();
    Ok(ResendPlan { preview: draft.preview().clone(), overtaken, warnings })
}
