//! `outbox run --service`: all dispatchers and receivers of a service in one process.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::oneshot;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

use super::reconcile::schedule::ReportingSchedule;
use super::run::dispatch;
use super::run::listen::listen;
use crate::cli::failure;
use crate::cli::output::Output;
use crate::cli::signals;
use crate::cli::system::conclude;
use crate::config::options::run::Job;
use crate::config::system::findings::{self, ensure_nothing_is_discarded};
use crate::config::system::{Part, System, reconciling, unused_keys};
use crate::model::listen::Listen;
use crate::runtime::checks::{StartupCause, problems};
use crate::runtime::host::Host;
use crate::runtime::monitor::Monitor;
use crate::runtime::start::StartupFailed;
use crate::telemetry::{metrics, scope};

const RESTART_DELAY: Duration = Duration::from_secs(5);

/// Runs until a signal. Nothing starts if the file or any options have a problem.
pub(crate) async fn execute(system: &System, output: Output) -> anyhow::Result<()> {
    system.one_service()?;
    let parts = system.selected();
    let mut jobs: Vec<_> = parts.iter().map(|part| system.job(part)).collect::<Result<_, _>>()?;
    let is_drain = jobs[0].drain;
    let schedules = if is_drain { Vec::new() } else { ReportingSchedule::of_service(system, output)? };

    let mut found = problems(&findings::of_file(system));
    for (part, job) in parts.iter().zip(&jobs) {
        found.extend(problems(&job.setup.check_settings()).iter().map(|problem| format!("{}: {problem}", part.name())));
    }
    if !found.is_empty() {
        return Err(StartupFailed { problems: found, cause: StartupCause::Usage }.into());
    }

    unused_keys::log(system);
    if !is_drain {
        Host::Program.warn_of(&reconciling::unfed_queues(system));
    }
    for check in findings::shared_sources(system) {
        warn!(warning = check.finding, "two outboxes have one source");
    }

    let stop = signals::stop_token()?;
    let server = listen(jobs[0].listen).await?;
    let monitor = server.as_ref().map(|server| &*server.monitor);
    for job in &mut jobs {
        job.listen = server.as_ref().map_or(Listen::Off, |server| Listen::On(server.address));
    }
    let supervisor = Supervisor { monitor, stop: &stop, output: output.named() };
    let runs = parts.iter().zip(&jobs).map(|(part, job)| supervisor.supervise(part, job));
    if !is_drain {
        let reconciling = schedules.iter().map(|schedule| schedule.run(&stop));
        let (codes, _) = tokio::join!(join_all(runs), join_all(reconciling));
        return conclude(codes);
    }
    // The outbox goes first, since it may fill the service's own inboxes.
    let mut codes = Vec::new();
    for run in runs {
        codes.push(run.await);
    }
    conclude(codes)
}

/// What the parts of a service share.
struct Supervisor<'a> {
    monitor: Option<&'a Monitor>,
    stop: &'a CancellationToken,
    output: Output,
}

impl Supervisor<'_> {
    /// Starts the part again whenever it fails. Returns its last exit code.
    async fn supervise(&self, part: &Part, job: &Job) -> u8 {
        let name = part.name();

        loop {
            let monitor = self.monitor.map(|monitor| monitor.part(&name));
            let own_job = job.clone();
            let stop = self.stop.child_token();
            let inbox = part.is_inbox().then(|| part.clone());
            let output = self.output;

            let work = move || async move {
                metrics::not_sampled();
                if let Some(inbox) = inbox {
                    stop.run_until_cancelled(ensure_nothing_is_discarded(&inbox)).await.transpose()?;
                }
                Box::pin(dispatch(own_job, monitor.as_deref(), stop, output)).await
            };

            let code = isolated(&name, work).await;
            if job.drain || self.stop.is_cancelled() {
                return code;
            }

            error!(outbox = name, "a part of the service has failed; it is started again, and the others keep running");
            if let Some(monitor) = self.monitor {
                monitor.part(&name).waits_for(Some("it has failed: see the log".to_owned()));
            }
            if self.stop.run_until_cancelled(sleep(RESTART_DELAY)).await.is_none() {
                return code;
            }
        }
    }
}

/// Runs `work` on threads of its own, whose metrics, logs and errors name the part. So it cannot block
/// another part, and its end stops all of its tasks. Returns its exit code.
async fn isolated<F>(name: &str, work: impl FnOnce() -> F + Send + 'static) -> u8
where
    F: Future<Output = anyhow::Result<()>>,
{
    /// As for a main thread.
    const STACK_BYTES: usize = 8 << 20;

    let name = Arc::<str>::from(name);
    let (done, code) = oneshot::channel();
    let started = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
        scope::enter(&name);
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder
            .worker_threads(2)
            .enable_all()
            .on_thread_start(move || scope::enter(&name))
            .on_thread_stop(scope::leave);
        let result = builder.build().map_err(anyhow::Error::new).and_then(|runtime| {
            let result = runtime.block_on(Box::pin(work()));
            runtime.shutdown_background();
            result
        });
        let code = result.map_or_else(|error| failure::report(&error), |()| 0);
        scope::leave();
        done.send(code)
    });
    match started {
        // A panic has printed its own message.
        Ok(_) => code.await.unwrap_or(1),
        Err(error) => failure::report(&anyhow::Error::new(error).context("start a thread")),
    }
}
