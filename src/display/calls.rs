//! How the commands and the console word a message's call to a provider.

use super::text::{messages, precise_time};
use crate::inspect::calls::CallState;

/// One sentence, without its full stop.
pub(crate) fn sentence(call: CallState) -> String {
    match call {
        CallState::Succeeded { answered_at } => format!(
            "the call to the provider has succeeded at {}, so a retry runs only the second step",
            precise_time(answered_at)
        ),
        CallState::Supplied { supplied_at } => format!(
            "an operator has supplied the call's result at {}, so a retry runs only the second step. If the \
             function cannot read that result, supply it again",
            precise_time(supplied_at)
        ),
        CallState::KeyExpired { called_at } => {
            format!("the provider may have executed a call since {}, and forgotten its key", precise_time(called_at))
        }
    }
}

/// For a list of blocked messages, if any of their calls has succeeded.
pub(crate) fn summary(calls: impl Iterator<Item = CallState>) -> Option<String> {
    let succeeded = calls.filter(|call| call.has_succeeded()).count() as u64;
    (succeeded > 0).then(|| {
        format!(
            "For {}, the call to the provider has succeeded, so a retry runs only the second step.",
            messages(succeeded)
        )
    })
}
