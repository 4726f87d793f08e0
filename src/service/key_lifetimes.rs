//! Refuses a version of an event that would outlive its provider's idempotency key by default.
//!
//! A new version usually calls the same provider as the old one. It inherits nothing, because the lifetime would then
//! change silently when the old version is removed.

use std::time::Duration;

use humantime::format_duration;

use crate::inbox::handler::remote::{KeyLifetime, RemoteFunction};
use crate::model::event_type::is_other_version;

/// Fails if a function has the default lifetime, while another version of its event states a shorter one.
pub(super) fn check_versions(functions: &[RemoteFunction]) -> Result<(), String> {
    for function in functions.iter().filter(|it| it.settings.key_lifetime == KeyLifetime::Unstated) {
        let RemoteFunction { aggregate_type, event_type, .. } = *function;
        let shortest = functions
            .iter()
            .filter(|other| other.aggregate_type == aggregate_type && is_other_version(other.event_type, event_type))
            .filter_map(|other| Some((other.settings.key_lifetime.limit()?, other.event_type)))
            .min();

        if let Some((lifetime, other_version)) = shortest
            && lifetime < KeyLifetime::DEFAULT
        {
            return Err(format!(
                "{event_type} of the aggregate type {aggregate_type} has no `key_lifetime`, so its call would be \
                 repeated for {}, although {other_version} says that the provider keeps a key for {}: add \
                 `.key_lifetime(EVENT_TYPE, {})` after the `on_remote` of {event_type}, or \
                 `.safe_to_repeat(EVENT_TYPE)` if a repeat does no harm",
                format_duration(KeyLifetime::DEFAULT),
                format_duration(lifetime),
                as_rust(lifetime),
            ));
        }
    }
    Ok(())
}

/// The expression for this duration, in its largest whole unit.
fn as_rust(duration: Duration) -> String {
    let millis = duration.as_millis();
    let units = [("hours", 3_600_000), ("mins", 60_000), ("secs", 1_000)];
    let (unit, length) = units.into_iter().find(|(_, length)| millis.is_multiple_of(*length)).unwrap_or(("millis", 1));
    format!("Duration::from_{unit}({})", millis / length)
}
