//! A message's state in an operator's terms.

use maud::{Markup, html};

use super::layout::{Tone, chip};
use super::link;
use super::text::{name, quote};
use crate::console::connection::Live;
use crate::display::text::shortened;
use crate::inbox::Receipt;
use crate::inbox::effects::Effect;
use crate::inspect::behind::OwedMessages;
use crate::inspect::blocked::HeadState;
use crate::inspect::show::Row;
use crate::message::{MessageId, Status};
use crate::model::error_code::ErrorCode;
use crate::model::gate_kind::GateKind;

const BRIEF_CHARS: usize = 160;

pub(crate) fn state(live: &Live, row: &Row, receipt: Option<&Receipt>) -> Markup {
    if is_wait(row) {
        return waiting_for_predecessor();
    }

    let effect = receipt.map(|it| it.effect);
    let (tone, label) = match row.status {
        Status::Done if row.skip_reason.is_some() => (Tone::Warning, "Skipped"),
        Status::Done if effect == Some(Effect::Applied) => (Tone::Good, "Applied"),
        Status::Done if effect == Some(Effect::Unapplied) => (Tone::Bad, "Not applied"),
        Status::Done if effect == Some(Effect::Refused) => (Tone::Bad, "Refused but recorded"),
        Status::Done if effect == Some(Effect::Resolved) => (Tone::Warning, "Resolved by an operator"),
        Status::Done if live.is_inbox => (Tone::Neutral, "Delivered, not recorded as applied"),
        Status::Done => (Tone::Good, "Sent"),
        Status::Dead => (Tone::Bad, "Dead"),
        Status::Processing => (Tone::Neutral, "Sending"),
        Status::Pending if row.waits_behind.is_some() => (Tone::Neutral, "Waiting"),
        Status::Pending if row.held.is_some() => (Tone::Warning, "Held"),
        Status::Pending => match row.last_error.as_deref() {
            Some(_) => after_error(row),
            None if row.available_at <= live.now() => (Tone::Neutral, "Due"),
            None => (Tone::Neutral, "Scheduled"),
        },
    };
    chip(tone, label)
}

/// The state of a pending head that has an error, by the words of the page of causes.
pub(crate) fn after_error(head: &Row) -> (Tone, &'static str) {
    match ErrorCode::parse(head.error_code.as_deref()) {
        Some(ErrorCode::Deferred) => (tone(HeadState::Deferred), "Deferred"),
        Some(ErrorCode::Unavailable) => (tone(HeadState::Outage), "Outage"),
        _ => (tone(HeadState::Failing), "Failing"),
    }
}

/// Like [`state`], but a done message is not sent while an inbox is owed it.
pub(crate) fn state_or_owed(live: &Live, row: &Row, receipt: Option<&Receipt>, owed: &OwedMessages) -> Markup {
    if owed.inboxes(row.id).is_empty() { state(live, row, receipt) } else { chip(Tone::Warning, "Owed") }
}

/// Whether the message is dead only to hold its aggregate back until a predecessor arrives.
pub(crate) fn is_wait(row: &Row) -> bool {
    row.status == Status::Dead && row.error_code.as_deref() == Some(GateKind::MissingPredecessor.code())
}

/// The state of a wait's gate.
pub(crate) fn waiting_for_predecessor() -> Markup {
    chip(Tone::Warning, "Waits for a predecessor")
}

/// Names the inboxes that are owed this message.
pub(crate) fn owed_to(row: &Row, owed: &OwedMessages) -> Markup {
    html! { @for inbox in owed.inboxes(row.id) { p.detail { "still owed to " (name(inbox)) } } }
}

/// A message of which an inbox has only the record.
pub(crate) fn purged(effect: Option<Effect>) -> Markup {
    if effect == Some(Effect::Applied) {
        chip(Tone::Good, "Applied")
    } else {
        chip(Tone::Neutral, "Received, then purged")
    }
}

/// A replay that an inbox did not store, because it equals its original.
pub(crate) fn dropped(inbox: &str, original: MessageId) -> Markup {
    html! { (chip(Tone::Good, "Dropped")) " as a replay of " (link::message(inbox, original)) }
}

/// A deferral, a hold and a schedule are deliberate.
pub(crate) const fn tone(state: HeadState) -> Tone {
    match state {
        HeadState::Dead | HeadState::Failing | HeadState::NoRoute | HeadState::Outage => Tone::Bad,
        HeadState::Deferred | HeadState::Held | HeadState::Scheduled => Tone::Warning,
    }
}

/// The start of the error, or of the reason for a skip.
pub(crate) fn remark(row: &Row) -> Markup {
    let text = if row.status == Status::Done { &row.skip_reason } else { &row.last_error };
    html! { @if let Some(text) = text { p.detail { (quote(&shortened(text, BRIEF_CHARS))) } } }
}
