//! How `status`, `verify` and the console word a handler's mistakes.

use super::text::{age, exact_name, one_line, table};
use crate::inbox::effects::{Blocker, Contradictions};
use crate::message::Status;

/// For each kind that was found: the count, what it means, and the remedy.
pub(crate) fn explanations(found: &Contradictions) -> impl Iterator<Item = String> {
    let kinds = [
        (
            found.unapplied,
            "not applied: the handler reported success, but did not commit outbox_apply; fix the handler. It gets \
             a pending one again and again, so look for repeated effects. Done ones need \
             `outbox retry row:ID --apply-again --reason TEXT`, or `outbox skip row:ID --reason TEXT` if the effect is there",
        ),
        (
            found.refused,
            "refused but recorded: the handler committed outbox_apply and then failed; make it roll back. Check your \
             data, then use `outbox retry row:ID --apply-again --reason TEXT` if the effect is missing, or \
             `outbox skip row:ID --reason TEXT` if it is there",
        ),
    ];
    kinds.into_iter().filter(|(count, _)| *count > 0).map(|(count, text)| format!("{count} {text}"))
}

/// `None` if there is nothing to report.
pub(crate) fn text(found: &Contradictions) -> Option<String> {
    let mut parts = Vec::new();
    if found.total() > 0 {
        let rows = found.first.iter().map(|it| {
            let later = if it.status == Status::Done { "were not held back" } else { "wait" };
            [it.effect.label(), &format!("row:{}", it.id), &exact_name(&it.aggregate_id), it.status.as_str(), later]
                .map(str::to_owned)
        });
        parts.push(table(["contradiction", "message", "aggregate", "status", "later messages"], rows));
        let is_cut = (found.first.len() as u64) < found.total();
        let listed = is_cut.then(|| format!("the newest {} are listed", found.first.len()));
        parts.push(explanations(found).chain(listed).collect::<Vec<_>>().join("\n"));
    }
    parts.extend(found.unverified.then(|| Contradictions::UNVERIFIED.to_owned()));
    (!parts.is_empty()).then(|| parts.join("\n\n"))
}

pub(crate) fn blocker(Blocker { id, aggregate_id, pid, user, application, age_seconds, .. }: &Blocker) -> String {
    let blocked = format!("message {id} of {} is blocked by", exact_name(aggregate_id));
    let Some(pid) = pid else {
        return format!("{blocked} a prepared transaction that has called outbox_apply: see pg_prepared_xacts");
    };
    let details = [
        user.as_ref().map(|user| format!("role {user}")),
        application.as_ref().map(|name| format!("application {name}")),
        age_seconds.map(|seconds| format!("for {}", age(seconds))),
    ];
    let details = details.into_iter().flatten().collect::<Vec<_>>().join(", ");
    one_line(&format!(
        "{blocked} session {pid} ({details}), whose transaction has called outbox_apply and is still open: if it \
         hangs, end it with SELECT pg_terminate_backend({pid}); a longer timeout does not help"
    ))
}
