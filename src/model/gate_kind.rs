//! The kinds of gate: what each means, what to check first, and what each action does to it.
//!
//! The commands and the console take their advice from here, and `make reference` writes it into
//! `docs/reference/error-codes.md`.

use serde::Serialize;

/// Why a message is dead. A message can have several kinds, and its advice follows the first in this
/// order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) enum GateKind {
    MissingPredecessor,
    KeyExpired,
    ChangedReplay,
    ConflictingId,
    PossibleDuplicate,
    LateArrival,
    RefusedButRecorded,
    NotApplied,
    TransactionEnded,
    InvalidContent,
    InvalidTime,
    EscapedContent,
    Crashed,
    Failed,
}

/// What an operator needs to know about one kind of gate. Each text is whole sentences.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Guidance {
    /// The kind's name in `error_code`, in JSON and in the manual.
    #[serde(rename = "kind")]
    pub(crate) code: &'static str,
    /// The gate keeps P10, P11 or P14, so any action on it overrides that promise. The suggested step is then to
    /// look at the message. A retry or replacement needs an option, and `outbox_protect_gate` denies it to a responder.
    pub(crate) guards_promise: bool,
    pub(crate) meaning: &'static str,
    pub(crate) check: &'static str,
    pub(crate) retry: &'static str,
    pub(crate) replace: &'static str,
    pub(crate) skip: &'static str,
}

const MISSING_PREDECESSOR: Guidance = Guidance {
    code: "MissingPredecessor",
    guards_promise: true,
    meaning: "The inbox lacks an earlier message of this aggregate. Once that arrives, all are applied in order \
              without a command.",
    check: "Bring the missing message back with the command `reconcile --repair`, or redrive it from the dead-letter \
            queue. If it is gone for good, end the wait with the command `stop-waiting`. If a subscription filters \
            on a header or the body, set `wait-for-predecessors = false` for the inbox.",
    retry: "A retry is rejected, because the message would overtake the missing one.",
    replace: "A replacement is rejected, because the message would overtake the missing one.",
    skip: "A skip is rejected, because later messages would overtake the missing one.",
};

const KEY_EXPIRED: Guidance = Guidance {
    code: "KeyExpired",
    guards_promise: true,
    meaning: "An earlier call may have reached the provider, which may have forgotten its idempotency key by now. \
              Another call could be executed a second time.",
    check: "Look the charge up at the provider, by your own id. If it was executed, retry the message with \
            `--result-file`, so that only the second step runs. If it was not, retry it with `--not-executed`.",
    retry: "With `--not-executed`, a retry calls the provider again, so the call is executed twice if that \
            confirmation is wrong. With `--result-file`, the second step records whatever you supply.",
    replace: "A replacement needs `--not-executed`, and calls the provider again, so the call is executed twice if \
              that confirmation is wrong.",
    skip: "A skip records nothing, so your data lacks the call if the provider has executed it.",
};

const CHANGED_REPLAY: Guidance = Guidance {
    code: "ChangedReplay",
    guards_promise: true,
    meaning: "The producer was restored, and has handled the message's cause again with another result. The inbox \
              already has the first version.",
    check: "Compare the two versions, and see whether the first was applied or skipped. If it was applied and the \
            new one should stand, reverse the first in your data before you admit the new one.",
    retry: "A retry needs `--override ChangedReplay`. It applies the message in addition to its first version, so \
            the effect can be booked twice.",
    replace: "A replacement needs `--override ChangedReplay`. It is applied in addition to the first version, so \
              the effect can be booked twice.",
    skip: "A skip lets the first version stand, so the producer's data differs from yours until you correct it. \
           If the first version was skipped too, the effect is lost.",
};

const CONFLICTING_ID: Guidance = Guidance {
    code: "ConflictingId",
    guards_promise: true,
    meaning: "The inbox has another message with the same producer's id. Either a copy of the producer's database \
              sent one of them, the producer replaced the message after an unconfirmed send, or a provider used \
              one id for both.",
    check: "Compare the message with the one that its error names, and decide whether they are two events or \
            two versions of one.",
    retry: "A retry needs `--override ConflictingId`. It applies the message in addition to the other one, so \
            one event can be booked twice.",
    replace: "A replacement needs `--override ConflictingId`. It is applied in addition to the other message, so \
              one event can be booked twice.",
    skip: "A skip never applies the message, so its effect is lost if it is a separate event.",
};

const POSSIBLE_DUPLICATE: Guidance = Guidance {
    code: "PossibleDuplicate",
    guards_promise: true,
    meaning: "The message may have been applied before. It resembles one that the inbox has, or it is older than \
              the inbox's records.",
    check: "Look in your data for the message's effect. If its error names another message, compare the two.",
    retry: "A retry needs `--override PossibleDuplicate`. It applies the message, so its effect is booked twice if \
            it is a duplicate.",
    replace: "A replacement needs `--override PossibleDuplicate`. It is applied, so the effect is booked twice if \
              the message is a duplicate.",
    skip: "A skip never applies the message, so its effect is lost if it is no duplicate.",
};

const LATE_ARRIVAL: Guidance = Guidance {
    code: "LateArrival",
    guards_promise: true,
    meaning: "The message arrived after a later message of its aggregate, and could not take its place by itself.",
    check: "Preview a retry with the operator role. If it cannot restore the order, decide whether the order matters. \
            An amount can be added late, but an old address must not replace a new one.",
    retry: "A retry restores the order if no later message has taken effect. Otherwise it needs `--out-of-order`, and \
            can overwrite newer state.",
    replace: "A replacement restores the order if no later message has taken effect. Otherwise it needs \
              `--out-of-order`, and can overwrite newer state.",
    skip: "A skip never applies the message, so its effect is lost unless a later message has superseded it.",
};

const REFUSED_BUT_RECORDED: Guidance = Guidance {
    code: "RefusedButRecorded",
    guards_promise: true,
    meaning: "The handler committed `outbox_apply` and then reported a failure, so the message's effect may or \
              may not be there.",
    check: "Look in your data for the message's effect, and make the handler roll back when it fails.",
    retry: "A retry needs `--apply-again`, and books the effect twice if it is already there.",
    replace: "A replacement needs `--apply-again`, and books the effect twice if it is already there.",
    skip: "A skip keeps the record and applies nothing, so the effect is lost if it is missing.",
};

const NOT_APPLIED: Guidance = Guidance {
    code: "NotApplied",
    guards_promise: true,
    meaning: "The handler reported success without committing `outbox_apply`, so each attempt may have had an \
              effect that the inbox cannot see.",
    check: "Look in your data for the message's effect and for repeats of it. Check the handler's URL, and that \
            it commits `outbox_apply` for every event type.",
    retry: "A retry needs `--override NotApplied`. It calls the handler again, which repeats any effect that it \
            wrote without a record.",
    replace: "A replacement needs `--override NotApplied`. It calls the handler again, which repeats any effect that \
              it wrote without a record.",
    skip: "A skip applies nothing, so the effect is lost if it is missing.",
};

const TRANSACTION_ENDED: Guidance = Guidance {
    code: "TransactionEnded",
    guards_promise: true,
    meaning: "A Rust function's transaction was rolled back while the function was running. Its earlier writes are \
              gone, and some of its later writes may have committed without a record.",
    check: "Look in your data for each of the function's writes and messages. Remove its `ROLLBACK` or `COMMIT`, and never \
            cancel `tx.begin()`, as a timeout around it does.",
    retry: "A retry needs `--override TransactionEnded`. It calls the function again, which repeats any write \
            that has committed.",
    replace: "A replacement needs `--override TransactionEnded`. It calls the function again, which repeats any \
              write that has committed.",
    skip: "A skip applies nothing, so any write that is missing is lost.",
};

const INVALID_CONTENT: Guidance = Guidance {
    code: "InvalidContent",
    guards_promise: false,
    meaning: "The message was invalid or too large when it was stored, so it holds a placeholder instead of its \
              contents.",
    check: "Read the problem in its error, and look at the original contents.",
    retry: "A retry is rejected, because the message has no contents to send.",
    replace: "A replacement is sent if it corrects every problem.",
    skip: NEVER_DELIVERED,
};

const INVALID_TIME: Guidance = Guidance {
    code: "InvalidTime",
    guards_promise: false,
    meaning: "The producer scheduled the message for a time outside the years 1 to 9999.",
    check: "Find out whether the producer meant it to be sent. An infinite time may mean never.",
    retry: "A retry sends the message now.",
    replace: "A replacement is sent now.",
    skip: NEVER_DELIVERED,
};

const ESCAPED_CONTENT: Guidance = Guidance {
    code: "EscapedContent",
    guards_promise: false,
    meaning: "The message has characters that this database cannot store, so they were kept as JSON escapes or \
              Base64.",
    check: "Find out whether the handler can read that form. In a JSON body, an escape means the same.",
    retry: "A retry passes the message to the handler in that form.",
    replace: "A replacement passes the new contents to the handler.",
    skip: NEVER_DELIVERED,
};

const CRASHED: Guidance = Guidance {
    code: "Crashed",
    guards_promise: false,
    meaning: "The application's process died five times, the last three while only this message's Rust function \
              was running, and other messages succeeded in between.",
    check: "Find out how the process ended. After a stack overflow, an abort or a lack of memory, fix the \
            function. If it was killed from outside, stop those kills.",
    retry: "A retry calls the function again, so without a fix the process crashes another five times.",
    replace: "A replacement passes the new contents to the function.",
    skip: NEVER_DELIVERED,
};

const FAILED: Guidance = Guidance {
    code: "Failed",
    guards_promise: false,
    meaning: "The message was rejected, or has run out of attempts.",
    check: "Read its error, and fix the cause.",
    retry: "A retry sends the message again, with its attempts reset.",
    replace: "A replacement is sent under the same id, so it needs `--not-delivered` after a timeout or an expired lease.",
    skip: NEVER_DELIVERED,
};

const NEVER_DELIVERED: &str = "A skip never delivers the message, and lets its aggregate continue.";

impl GateKind {
    pub(crate) const ALL: [Self; 14] = [
        Self::MissingPredecessor,
        Self::KeyExpired,
        Self::ChangedReplay,
        Self::ConflictingId,
        Self::PossibleDuplicate,
        Self::LateArrival,
        Self::RefusedButRecorded,
        Self::NotApplied,
        Self::TransactionEnded,
        Self::InvalidContent,
        Self::InvalidTime,
        Self::EscapedContent,
        Self::Crashed,
        Self::Failed,
    ];

    pub(crate) const fn guidance(self) -> &'static Guidance {
        match self {
            Self::MissingPredecessor => &MISSING_PREDECESSOR,
            Self::KeyExpired => &KEY_EXPIRED,
            Self::ChangedReplay => &CHANGED_REPLAY,
            Self::ConflictingId => &CONFLICTING_ID,
            Self::PossibleDuplicate => &POSSIBLE_DUPLICATE,
            Self::LateArrival => &LATE_ARRIVAL,
            Self::RefusedButRecorded => &REFUSED_BUT_RECORDED,
            Self::NotApplied => &NOT_APPLIED,
            Self::TransactionEnded => &TRANSACTION_ENDED,
            Self::InvalidContent => &INVALID_CONTENT,
            Self::InvalidTime => &INVALID_TIME,
            Self::EscapedContent => &ESCAPED_CONTENT,
            Self::Crashed => &CRASHED,
            Self::Failed => &FAILED,
        }
    }

    pub(crate) const fn code(self) -> &'static str {
        self.guidance().code
    }

    pub(crate) const fn guards_promise(self) -> bool {
        self.guidance().guards_promise
    }

    /// The kinds with which a message was stored as a gate, at its enqueue or its arrival in an inbox.
    ///
    /// Only a message that no dispatcher has claimed has any.
    pub(crate) fn stored_with(lease_version: i64, error_code: Option<&str>) -> Vec<Self> {
        error_code.filter(|_| lease_version == 0).unwrap_or_default().split(',').filter_map(Self::from_code).collect()
    }

    pub(crate) fn from_code(code: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.code() == code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_names_a_kind_by_its_code() {
        for kind in GateKind::ALL {
            assert_eq!(serde_json::json!(kind), kind.code());
        }
    }

    #[test]
    fn the_kinds_that_guard_a_promise_come_first() {
        assert!(GateKind::ALL.is_sorted());
        assert!(GateKind::ALL.is_sorted_by_key(|kind| !kind.guards_promise()));
    }

    #[test]
    fn a_code_can_name_several_kinds() {
        let kinds = GateKind::stored_with(0, Some("InvalidContent,LateArrival"));
        assert_eq!(kinds, [GateKind::InvalidContent, GateKind::LateArrival]);
    }

    #[test]
    fn a_claimed_message_has_lost_its_stored_kinds() {
        assert_eq!(GateKind::stored_with(1, Some("LateArrival")), []);
    }
}
