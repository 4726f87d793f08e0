//! Runs a command on the parts of a [`System`], and reports the result of each.

use super::failure::{self, Reported};
use super::output::Output;
use crate::config::options::database::DatabaseArgs;
use crate::config::system::{Part, System};
use crate::display::waits::WaitRemedies;
use crate::telemetry::scope;

impl System {
    /// The commands that end the waits of this part, if it is an inbox.
    pub(crate) fn wait_remedies(&self, part: &Part) -> WaitRemedies {
        let has_declared_producer = self.links().iter().any(|link| link.inbox.name() == part.name());
        WaitRemedies { inbox: part.database.locator(), has_declared_producer }
    }

    /// Runs `work`. With a file, its errors, logs and suggested commands name the part.
    pub(crate) async fn on(&self, part: &Part, work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
        if !self.has_file {
            return Box::pin(work).await;
        }
        let reported = async { conclude([exit_code(Box::pin(work).await)]) };
        scope::within(&part.name(), None, reported).await
    }

    /// Runs `work` on each of these parts in turn, also after a failure. With a file, each result has a
    /// heading or, in JSON, a `name`.
    pub(crate) async fn each<T>(
        &self,
        parts: impl IntoIterator<Item = (&Part, T)>,
        output: Output,
        work: impl AsyncFn(T, &DatabaseArgs, Output) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut codes = Vec::new();
        for (part, args) in parts {
            if !self.has_file {
                return Box::pin(work(args, &part.database, output)).await;
            }
            output.heading(&part.name())?;
            codes.push(exit_code(self.on(part, work(args, &part.database, output.named())).await));
        }
        conclude(codes)
    }

    /// Like [`each`](Self::each), but if the work is for the only selected part, its result has no heading or name.
    pub(crate) async fn one_or_each<T>(
        &self,
        parts: impl IntoIterator<Item = (&Part, T)>,
        output: Output,
        work: impl AsyncFn(T, &DatabaseArgs, Output) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let parts: Vec<_> = parts.into_iter().collect();
        if self.selected().len() > 1 || parts.iter().any(|(part, _)| !part.is_selected) {
            return self.each(parts, output, work).await;
        }
        for (part, args) in parts {
            self.on(part, work(args, &part.database, output)).await?;
        }
        Ok(())
    }
}

/// Prints a failure, and returns the exit code.
pub(crate) fn exit_code(result: anyhow::Result<()>) -> u8 {
    result.map_or_else(|error| failure::report(&error), |()| 0)
}

/// Fails with the highest of these exit codes.
pub(crate) fn conclude(codes: impl IntoIterator<Item = u8>) -> anyhow::Result<()> {
    match codes.into_iter().max() {
        None | Some(0) => Ok(()),
        Some(code) => Err(Reported(code).into()),
    }
}
