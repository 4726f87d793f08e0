//! Runs a resend in the foreground: progress, signals and the exit code.

use std::mem::discriminant;
use std::num::NonZeroU32;
use std::time::Duration;

use anyhow::{anyhow, bail};
use indicatif::ProgressBar;
use serde::Serialize;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::cli::output::Output;
use crate::cli::progress;
use crate::cli::signals::stop_token;
use crate::display::resend::{self, ResendPlan, next_steps};
use crate::display::text::{messages, one_line};
use crate::repair::resend::records::Resend;
use crate::repair::resend::{Report, ResendError, Run, Wait};
use crate::store::Store;
use crate::transport::client::Clients;

const LOG_EVERY: Duration = Duration::from_secs(10);

#[derive(Serialize)]
struct Document<'a> {
    #[serde(flatten)]
    report: &'a Report,
    #[serde(skip_serializing_if = "Option::is_none")]
    preview: Option<&'a ResendPlan>,
}

/// Fails unless every selected message was resent.
pub(super) async fn execute(
    store: &Store,
    id: i64,
    rate: Option<NonZeroU32>,
    recipient: Option<Clients>,
    plan: Option<ResendPlan>,
    output: Output,
) -> anyhow::Result<()> {
    let (stop, bar) = (stop_token()?, progress::bar(0, "resent"));

    let result = Box::pin(async {
        let run = Run::acquire(store, id, rate, stop.clone(), observer(&bar)).await?;
        run.complete(recipient.as_ref()).await
    });
    let result = result.await;
    bar.finish_and_clear();

    let report = result.map_err(|error| match error {
        ResendError::Store(_) => anyhow!("resend {id} failed: {error}; {}", next_steps(id)),
        other => other.into(),
    })?;
    output.write(&Document { report: &report, preview: plan.as_ref() }, || resend::result(&report, plan.as_ref()))?;

    let resend = report.resend;
    if resend.finished_at.is_none() {
        let cause = if stop.is_cancelled() { "was interrupted" } else { "has messages that failed" };
        let held = if resend.holds { ", and its remaining aggregates stay held" } else { "" };
        bail!("resend {id} {cause}{held}: {}", next_steps(id));
    }

    match resend.selected - resend.resent {
        0 => Ok(()),
        left => bail!("{left} of {} could not be resent: see above", messages(resend.selected as u64)),
    }
}

/// Moves the bar, or logs progress if there is no terminal. Always logs a new kind of wait.
pub(in crate::cli::commands) fn observer(bar: &ProgressBar) -> impl FnMut(&Resend, Option<&Wait>) {
    let (mut logged_at, mut logged_wait) = (Instant::now(), None);
    move |resend, wait| {
        let (id, pending, is_due) = (resend.id, resend.pending(), logged_at.elapsed() >= LOG_EVERY);
        bar.set_length(resend.selected as u64);
        bar.set_position((resend.selected - pending) as u64);
        match wait {
            Some(wait) if is_due || logged_wait != Some(discriminant(wait)) => {
                let cause = one_line(&wait.to_string());
                bar.suspend(|| warn!(resend = id, pending, cause, "resend is waiting"));
                logged_wait = Some(discriminant(wait));
            }
            None if is_due && bar.is_hidden() => info!(resend = id, pending, "resend in progress"),
            _ => return,
        }
        logged_at = Instant::now();
    }
}
