//! `outbox check` on each selected part, and on what only the whole system shows.

use super::CheckArgs;
use crate::cli::output::Output;
use crate::cli::system::{System, conclude, findings};
use crate::model::check::Check;

pub(crate) async fn execute(args: CheckArgs, system: &System, output: Output) -> anyhow::Result<()> {
    let parts = system.each(system.with_options(args)?, output, super::execute).await;
    if !system.has_file {
        return parts;
    }
    let mut checks = findings::of_file(system);
    checks.extend(findings::of_databases(system).await);
    if checks.is_empty() {
        checks.push(Check::ok("consumers", "every destination and every recent event type has one"));
        checks.push(Check::ok("sources", "no two inboxes share a queue or a consumer group"));
    }
    output.heading("the system")?;
    let whole = super::report(checks, "", output);
    conclude([system.report(parts), system.report(whole)])
}
