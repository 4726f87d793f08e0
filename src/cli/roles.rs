//! The role that each command needs, for the error of a login that lacks it.

use super::args::Command;

const OPERATOR: &str = "this command needs the operator role";

/// `None` for a command that any of an installation's people can run, or that checks its privileges itself.
pub(super) fn requirement(command: &Command) -> Option<&'static str> {
    Some(match command {
        Command::Replace(_)
        | Command::Skip(_)
        | Command::Unskip(_)
        | Command::StopWaiting(_)
        | Command::Acknowledge(_)
        | Command::Move(_)
        | Command::Repartition(_)
        | Command::Erase(_)
        | Command::Resend(_)
        | Command::Recover(_) => OPERATOR,
        Command::Consumer(args) if args.changes_a_route() => OPERATOR,
        Command::Show(_) => "this command needs the reader role, and with --payload the operator role",
        Command::Retry(_) => {
            "this command needs the responder role, and for a gate that needs a decision the operator role"
        }
        Command::Hold(_) | Command::Unhold(_) => "this command needs the responder or the operator role",
        Command::Reconcile(_) => {
            "this command needs the reader role, and with --repair the operator role and an inbox's receiver role"
        }
        Command::Restore(_) => "this command needs the operator role, and an inbox's receiver role",
        Command::Source(_) => "--keep needs the operator role, and any other change the owner of the tables",
        Command::Purge(_) => "this command needs the housekeeper role",
        Command::Enqueue(_) => "this command needs the producer role",
        _ => return None,
    })
}
