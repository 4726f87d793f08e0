//! Resends the messages of an aggregate or a period.

use std::sync::Arc;

use anyhow::{Context as _, ensure};

use super::job::{Job, Request};
use crate::display::resend::{ResendPlan, next_steps};
use crate::display::sentence::{safe, sentence};
use crate::repair::resend::records::Resend;
use crate::repair::resend::{self, Draft, Purpose, Report, Run, Selection, Wait};
use crate::transport::Transports;

/// Sends the originals to `feed`, or else makes copies.
pub(crate) async fn run(job: Arc<Job>, selection: Selection, feed: Option<Transports>) -> Result<(), String> {
    Box::pin(execute(&job, &selection, feed.as_ref())).await.map_err(|error| safe(&sentence(&error)))
}

async fn execute(job: &Job, selection: &Selection, feed: Option<&Transports>) -> anyhow::Result<()> {
    let Request { live, by, reason, rate, .. } = &job.request;
    let source = live.access.sources.first().map_or("", String::as_str);
    let queue_url = feed.map_or_default(|feed| feed.routing.to_string());
    let (purpose, recipient) = match feed {
        Some(feed) => {
            let recipient = feed.connect(source, &live.store).await.map_err(anyhow::Error::msg)?;
            (Purpose::Missing { queue_url: &queue_url, source, hold: true }, Some(recipient))
        }
        None => (Purpose::Again { repeat: false }, None),
    };
    let mut draft = Draft::new(&live.store, purpose, rate.per_second(), by, reason).await?;
    let Some(selected) = job.stop.run_until_cancelled(draft.select(selection, drop)).await else { return Ok(()) };
    selected?;
    draft.check()?;
    let plan = ResendPlan { preview: draft.preview().clone(), overtaken: None, warnings: Vec::new() };
    job.update(|state| state.notes = plan.proposal(purpose, rate.per_second()));
    ensure!(plan.preview.messages > 0, "none of the selected messages can be resent, so nothing was changed");
    if !job.confirmed(plan.preview.messages).await {
        return Ok(());
    }

    let id = draft.start().await?;
    live.changed();
    let observe = |resend: &Resend, wait: Option<&Wait>| {
        job.update(|state| (state.done, state.problem) = (resend.resent as u64, wait.map(Wait::to_string)));
    };
    let run = async {
        let run = Run::acquire(&live.store, id, None, job.stop.clone(), observe).await?;
        run.complete(recipient.as_ref()).await
    };
    let unfinished = || format!("resend {id} is unfinished, and keeps any holds: {}", next_steps(id));
    let Report { resend, problems, .. } = run.await.with_context(unfinished)?;
    job.update(|state| {
        state.done = resend.resent as u64;
        for problem in &problems {
            state.reject(problem.id, &problem.cause);
        }
        state.rejected = state.rejected.max((resend.purged + resend.erased + resend.unsendable) as u64);
    });
    if resend.finished_at.is_none() {
        // A shutdown leaves it resumable. An operator's stop also releases its holds.
        let by = job.state().stopped_by.with_context(unfinished)?;
        resend::cancel(&live.store, id, &by, "stopped in the console").await.with_context(unfinished)?;
    }
    Ok(())
}
