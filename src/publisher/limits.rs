//! Batch size limits.

/// The limits of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of messages. SQS: 10.
    pub entries: usize,
    /// Maximum total size in bytes. SQS: 1 MiB.
    pub bytes: usize,
}

impl Limits {
    /// How many leading messages fit into one request, given their sizes in order.
    ///
    /// The first always fits, so that an oversized message reaches the publisher and is rejected.
    pub(crate) fn fit(self, sizes: impl IntoIterator<Item = usize>) -> usize {
        let mut bytes = 0usize;
        sizes
            .into_iter()
            .take(self.entries.max(1))
            .enumerate()
            .take_while(|(place, size)| {
                bytes = bytes.saturating_add(*size);
                *place == 0 || bytes <= self.bytes
            })
            .count()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SQS: Limits = Limits { entries: 10, bytes: 1 << 20 };

    #[test]
    fn a_request_holds_ten_small_messages() {
        assert_eq!(SQS.fit([]), 0);
        assert_eq!(SQS.fit([100; 9]), 9);
        assert_eq!(SQS.fit([100; 11]), 10);
    }

    #[test]
    fn ten_messages_of_200_kb_are_split_by_bytes() {
        assert_eq!(SQS.fit([200_000; 10]), 5);
    }

    #[test]
    fn the_byte_limit_itself_still_fits() {
        let half = SQS.bytes / 2;
        assert_eq!(SQS.fit([half, half]), 2);
        assert_eq!(SQS.fit([half, half + 1]), 1);
    }

    #[test]
    fn a_message_too_large_by_itself_goes_alone() {
        assert_eq!(SQS.fit([SQS.bytes + 1, 1]), 1);
        assert_eq!(SQS.fit([1, SQS.bytes, 1]), 1);
        assert_eq!(SQS.fit([usize::MAX, usize::MAX]), 1);
    }

    proptest! {
        #[test]
        fn every_message_goes_out_once_and_no_request_exceeds_the_limits_or_leaves_out_what_fits(
            sizes in prop::collection::vec(0usize..200, 0..200),
            entries in 1usize..12,
            bytes in 0usize..1_000,
        ) {
            let mut waiting = &sizes[..];
            while !waiting.is_empty() {
                let taken = Limits { entries, bytes }.fit(waiting.iter().copied());
                let bytes_of = |count: usize| waiting[..count].iter().sum::<usize>();
                prop_assert!((1..=entries).contains(&taken));
                prop_assert!(taken == 1 || bytes_of(taken) <= bytes);
                prop_assert!(taken == entries || taken == waiting.len() || bytes_of(taken + 1) > bytes);
                waiting = &waiting[taken..];
            }
        }
    }
}
