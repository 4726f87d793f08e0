//! Nothing in the place of spans.

use crate::message::Message;
use crate::model::outcome::Outcome;

pub(crate) struct Span;

impl Span {
    pub(crate) fn start(_message: &Message, _queue: &str, _system: &'static str) -> Self {
        Self
    }

    #[expect(clippy::unused_self, reason = "the other one needs it")]
    pub(crate) fn end(self, _outcome: &Outcome) {}
}
