//! What a message's stored error says about its expired leases.
//!
//! `release_expired.sql` moves `last_error` along [`expiry_errors`]. So an operator sees the count, and
//! it needs no column: any result overwrites it, and a release without a result keeps it. A dispatcher
//! up to 0.7.0 starts it again, which only delays a gate. Errors are compared as a whole, and one that
//! a handler has caused never equals these.

use crate::model::outcome::HANDLER_FAILED;

/// So many deaths of its process make a message a gate.
pub(crate) const MAX_DEATHS: usize = 3;

/// The error of that gate.
pub(crate) const CRASHED: &str = "Crashed: the process died three times while only this message's function was \
    running, and other messages succeeded in between: look for a stack overflow, an abort or a lack of memory";

/// Ends the `lease_owner` of a message while the death of its process would count against it.
pub(crate) const ALONE: &str = "#alone";

/// Follows in the `lease_owner` of a message whose call was in flight when a shutdown began. A death then
/// counts against nobody, since a platform kills what outlasts its grace period.
pub(crate) const STOPPING: &str = "#stopping";

/// The error after such a death, unless the message has one of [`expiry_errors`], which it keeps.
pub(crate) fn interrupted_error() -> String {
    format!("{HANDLER_FAILED}the call outlasted a shutdown: raise the grace period, or shorten the function")
}

/// The errors after one and after two expired leases, and then after each death that counts.
pub(crate) fn expiry_errors() -> Vec<String> {
    let expired = |how| format!("{HANDLER_FAILED}the lease expired {how} a result (dispatcher crash?)");
    let died = |deaths| {
        format!(
            "{HANDLER_FAILED}the process died while only this message's function was running ({deaths} of {MAX_DEATHS})"
        )
    };
    [expired("without"), expired("again without")].into_iter().chain((1..=MAX_DEATHS).map(died)).collect()
}

/// The deaths that count against a message with this error. `None` unless its last two leases have expired.
pub(crate) fn deaths(last_error: &str) -> Option<usize> {
    expiry_errors().iter().skip(1).position(|error| error == last_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counting_starts_after_two_expired_leases() {
        let counted: Vec<_> = expiry_errors().iter().map(|error| deaths(error)).collect();
        assert_eq!(counted, [None, Some(0), Some(1), Some(2), Some(MAX_DEATHS)]);
    }

    #[test]
    fn a_quoted_error_counts_nothing() {
        let quoted = format!("{HANDLER_FAILED}the function returned an error; response: {}", expiry_errors()[4]);
        assert_eq!(deaths(&quoted), None);
    }
}
