//! Resends, as several commands describe them.

use ordered_outbox::store::{Resend, Resent};

use super::text::{messages, one_line};

pub(crate) fn state(resend: &Resend) -> &str {
    if resend.finished_at.or(resend.lease_until).is_none() { "interrupted" } else { &resend.state }
}

pub(crate) fn summary(resend: &Resend) -> String {
    let action = resend.queue.as_ref().map_or_else(|| "copied".to_owned(), |queue| format!("sent to {queue}"));
    let selected = messages(resend.selected as u64);
    one_line(&format!("resend {} is {}: {} of {selected} {action}", resend.id, state(resend), resend.resent))
}

pub(crate) fn unfinished(resend: &Resend) -> String {
    let mut parts = vec![summary(resend)];
    parts.extend(resend.holds.then(|| "its remaining aggregates are held".to_owned()));
    parts.extend(resend.lease_until.is_none().then(|| next_steps(resend.id)));
    parts.join("; ")
}

pub(crate) fn next_steps(id: i64) -> String {
    format!("run `outbox resend resume {id}`, or `outbox resend cancel {id} --reason TEXT`")
}

/// An event in the history of a message.
pub(crate) fn event(resent: &Resent) -> String {
    let action = match resent.copy_id {
        Some(copy) => format!("copied as message {copy}"),
        None => format!("resent to {}", one_line(resent.queue.as_deref().unwrap_or_default())),
    };
    format!("{action} (resend {})", resent.resend_id)
}
