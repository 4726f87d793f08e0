//! Runs a subcommand on the parts of the system that it is for.

use super::args::Command;
use super::commands::{
    acknowledge, adopt, audit, blocked, check, consumer, enqueue, erase, history, hold, holds, migrate, moves, purge,
    reconcile, recover, repartition, replace, resend, restore, retry, run, service, show, skip, source, status,
    stop_waiting, unhold, unskip, verify,
};
use super::output::Output;
use crate::config::options::database::DatabaseArgs;
use crate::config::system::{Part, System};

pub(super) async fn execute(command: Command, system: &System, output: Output) -> anyhow::Result<()> {
    let on = On { system, output };
    match command {
        // These choose their parts themselves.
        #[cfg(feature = "console")]
        Command::Dev(args) => Box::pin(super::commands::dev::execute(args, system, output)).await,
        #[cfg(feature = "console")]
        Command::Console(args) => Box::pin(super::commands::console::execute(args, system, output)).await,
        Command::Migrate(args) => Box::pin(migrate::execute(args, system, output)).await,
        Command::Check(args) => Box::pin(check::system::execute(args, system, output)).await,
        Command::Run(_) | Command::Receive(_) if system.has_file => Box::pin(service::execute(system, output)).await,
        Command::Run(args) => Box::pin(run::execute(args.job(&system.database), output)).await,
        Command::Receive(args) => Box::pin(run::execute(args.job(&system.database)?, output)).await,
        Command::Show(args) => Box::pin(show::execute(args, system, output)).await,
        Command::History(args) => Box::pin(history::execute(args, system, output)).await,
        Command::Hold(args) => Box::pin(hold::execute(args, system, output)).await,
        Command::Unhold(args) => Box::pin(unhold::execute(args, system, output)).await,
        Command::Reconcile(args) => Box::pin(reconcile::execute(args, system, output)).await,
        Command::Resend(args) => Box::pin(resend::execute(args, system, output)).await,
        Command::Restore(args) => Box::pin(restore::execute(args, system, output)).await,
        Command::Consumer(args) => Box::pin(consumer::execute(args, system, output)).await,
        Command::Source(args) => Box::pin(source::execute(args, system, output)).await,

        // These only read, so they cover every selected part.
        Command::Status => Box::pin(status::execute(system, output)).await,
        Command::Blocked(args) => Box::pin(blocked::execute(args, system, output)).await,
        Command::Holds(args) => system.each(on.all(&args), output, holds::execute).await,
        Command::Audit(args) => system.one_or_each(on.all(&args), output, audit::execute).await,
        Command::Verify(args) => system.one_or_each(on.all(&args), output, verify::execute).await,

        // These change one part, and do not guess which.
        Command::Adopt(args) => on.one(args, adopt::execute).await,
        Command::Enqueue(args) => on.one(args, enqueue::execute).await,
        Command::Retry(args) => on.one(args, retry::execute).await,
        Command::Replace(args) => on.one(args, replace::execute).await,
        Command::Skip(args) => on.one(args, skip::execute).await,
        Command::Unskip(args) => on.one(args, unskip::execute).await,
        Command::StopWaiting(args) => on.one(args, stop_waiting::execute).await,
        Command::Acknowledge(args) => on.one(args, acknowledge::execute).await,
        Command::Move(args) => on.one(args, moves::execute).await,
        Command::Repartition(args) => on.one(args, repartition::execute).await,
        Command::Purge(args) => on.one(args, purge::execute).await,
        Command::Erase(args) => on.one(args, erase::execute).await,
        Command::Recover(args) => on.one(args, recover::execute).await,
    }
}

/// Where a command that knows only one database runs.
struct On<'s> {
    system: &'s System,
    output: Output,
}

impl On<'_> {
    fn all<T: Clone>(&self, args: &T) -> Vec<(&Part, T)> {
        self.system.selected().into_iter().map(|part| (part, args.clone())).collect()
    }

    async fn one<T>(
        &self,
        args: T,
        command: impl AsyncFn(T, &DatabaseArgs, Output) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let part = self.system.one_part()?;
        Box::pin(self.system.on(part, command(args, &part.database, self.output))).await
    }
}
