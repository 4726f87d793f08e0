//! The cause of a message, as the trigger `outbox_record_cause` writes it into a header.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;

const HEADER: &str = "outbox-cause";

/// The message that a handler was applying when it enqueued another one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cause {
    /// The source of its producer.
    pub source: String,
    /// The id that its producer knows.
    pub id: String,
}

impl Cause {
    /// Removes the header of the message `own_id`. One that was copied from another message stays.
    pub(crate) fn take(headers: &mut BTreeMap<String, String>, own_id: &str) -> Option<Self> {
        let mut fields = headers.get(HEADER)?.split(';');
        let (source, id) = fields.next()?.split_once('/')?;
        if fields.nth(3)? != own_id {
            return None;
        }
        let [source, id] = [source, id].map(|part| percent_decode_str(part).decode_utf8_lossy().into_owned());
        headers.remove(HEADER);
        Some(Self { source, id })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take(header: &str) -> (Option<(String, String)>, usize) {
        let mut headers = BTreeMap::from([(HEADER.to_owned(), header.to_owned())]);
        (Cause::take(&mut headers, "9").map(|cause| (cause.source, cause.id)), headers.len())
    }

    #[test]
    fn a_cause_is_decoded() {
        assert_eq!(take("eu%2Fshop/%C3%A9%3B1;key;1;5;9"), (Some(("eu/shop".into(), "é;1".into())), 0));
    }

    #[test]
    fn a_copied_or_malformed_header_stays() {
        for header in ["shop/1;key;1;5;8", "shop/1;key;1;5", "shop;key;1;5;9", ""] {
            assert_eq!(take(header), (None, 1), "{header}");
        }
    }
}
