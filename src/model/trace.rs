//! The W3C trace context among a message's headers.

use std::collections::BTreeMap;

pub(crate) struct TraceHeaders {
    pub(crate) traceparent: Option<String>,
    /// Only with a parent.
    pub(crate) tracestate: Option<String>,
}

impl TraceHeaders {
    /// Removes the valid ones. An invalid one stays an ordinary header.
    pub(crate) fn take(headers: &mut BTreeMap<String, String>) -> Self {
        let traceparent = take(headers, "traceparent", is_traceparent);
        let tracestate = traceparent.as_ref().and_then(|_| take(headers, "tracestate", is_tracestate));
        Self { traceparent, tracestate }
    }
}

/// Removes a header if its value is valid. Its name is case-insensitive.
fn take(headers: &mut BTreeMap<String, String>, wanted: &str, is_valid: fn(&str) -> bool) -> Option<String> {
    let mut found = headers.extract_if(.., |name, value| name.eq_ignore_ascii_case(wanted) && is_valid(value));
    found.next().map(|(_, value)| value)
}

fn is_traceparent(value: &str) -> bool {
    let is_hex = |part: &str, len| part.len() == len && part.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    let is_id = |part: &str, len| is_hex(part, len) && part.bytes().any(|b| b != b'0');
    let [version, trace, parent, flags] = value.splitn(4, '-').collect::<Vec<_>>()[..] else { return false };
    is_hex(version, 2) && version != "ff" && is_id(trace, 32) && is_id(parent, 16) && is_hex(flags, 2)
}

fn is_tracestate(value: &str) -> bool {
    (1..=512).contains(&value.len()) && value.bytes().all(|b| matches!(b, b' '..=b'~'))
}
