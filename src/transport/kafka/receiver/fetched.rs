//! A record, copied out of the client's memory.

use std::panic::{AssertUnwindSafe, catch_unwind};

use rdkafka::Message as _;
use rdkafka::message::{BorrowedMessage, Headers as _};

use crate::transport::kafka::record::{Location, Record, checksum};

/// Twice what an inbox stores as a message. Compression lets a far larger record pass a topic's size
/// limit, and storing makes several copies of it.
const MAX_BYTES: usize = 8 << 20;
/// What is kept of the key and the headers of a larger one.
const MAX_PART_BYTES: usize = 1024;
const MAX_HEADERS: usize = 100;

pub(super) struct Fetched {
    pub(super) at: Location,
    pub(super) record: Record,
    /// Its size in the client's memory.
    pub(super) bytes: usize,
}

impl Fetched {
    pub(super) fn of(message: &BorrowedMessage<'_>) -> Self {
        let headers = || {
            let headers = message.headers().into_iter().flat_map(|headers| {
                // The client panics at a name that is not UTF-8, which the protocol forbids.
                (0..headers.count())
                    .filter_map(|place| catch_unwind(AssertUnwindSafe(|| headers.try_get(place))).ok()?)
            });
            headers.map(|header| (header.key, header.value.unwrap_or_default()))
        };

        let size = |(name, value): &(&str, &[u8])| name.len() + value.len();
        let copy = |(name, value): (&str, &[u8])| (name.to_owned(), value.to_vec());
        let bytes = message.key_len() + message.payload_len() + headers().map(|header| size(&header)).sum::<usize>();

        let at = Location {
            topic: message.topic().to_owned(),
            partition: message.partition(),
            offset: message.offset(),
            timestamp: message.timestamp().to_millis(),
            checksum: checksum(message.key(), message.payload()),
            omitted_bytes: (bytes > MAX_BYTES).then_some(bytes),
        };

        let record = if at.omitted_bytes.is_some() {
            Record {
                key: message.key().map(|key| key[..key.len().min(MAX_PART_BYTES)].to_vec()),
                // It lets the inbox recognize a duplicate.
                value: Some(format!("{:032x}", at.checksum).into_bytes()),
                headers: headers()
                    .filter(|header| size(header) <= MAX_PART_BYTES)
                    .take(MAX_HEADERS)
                    .map(copy)
                    .collect(),
            }
        } else {
            let (key, value) = (message.key().map(Vec::from), message.payload().map(Vec::from));
            Record { key, value, headers: headers().map(copy).collect() }
        };
        Self { at, record, bytes }
    }

    /// Tells it from the record at the same offset of another log.
    pub(super) fn checksum(&self) -> i64 {
        (self.at.checksum as i64) ^ self.at.timestamp.unwrap_or(0)
    }
}
