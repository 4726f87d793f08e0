//! The versions of an event type, such as `Paid` and `Paid.v2`.

/// Removes suffixes such as `.v2`, as `outbox_store` does.
pub(crate) fn unversioned(mut event_type: &str) -> &str {
    while let Some((name, number)) = event_type.rsplit_once(".v")
        && !number.is_empty()
        && number.bytes().all(|byte| byte.is_ascii_digit())
    {
        event_type = name;
    }
    event_type
}

/// Whether a name selects this event type. `Paid` covers all its versions, and `Paid.v2` only itself.
pub(crate) fn covers(name: &str, event_type: &str) -> bool {
    name == event_type || name == unversioned(event_type)
}

/// Whether the two differ only in their version.
pub(crate) fn is_other_version(name: &str, event_type: &str) -> bool {
    name != event_type && unversioned(name) == unversioned(event_type)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SENT: [&str; 5] = ["Paid", "Paid.v2", "Paid.v20", "Paid.voided", "PaidOut"];

    #[test]
    fn a_name_covers_its_versions() {
        assert_eq!(SENT.map(|sent| covers("Paid", sent)), [true, true, true, false, false]);
    }

    #[test]
    fn a_version_covers_only_itself() {
        assert_eq!(SENT.map(|sent| covers("Paid.v2", sent)), [false, true, false, false, false]);
    }

    #[test]
    fn the_first_version_has_no_suffix() {
        assert_eq!(SENT.map(|sent| is_other_version("Paid.v2", sent)), [true, false, true, false, false]);
    }
}
