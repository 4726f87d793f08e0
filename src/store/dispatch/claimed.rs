//! Decodes the columns that every claiming statement returns.

/// Makes a message of a row, if it has one.
macro_rules! message {
    ($row:expr) => {
        (|| {
            use std::time::Duration;
            let row = $row;
            let since = |seconds: f64| Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(Duration::MAX);
            Some($crate::message::Message {
                id: row.id?,
                lease_version: row.lease_version?,
                attempts: row.attempts?,
                aggregate_type: row.aggregate_type?,
                aggregate_id: row.aggregate_id?,
                event_type: row.event_type?,
                payload: row.payload?,
                headers_json: row.headers?,
                first_tried: row.first_tried.map(since),
                created_at: row.created_at?,
                age: since(row.age?),
            })
            .map($crate::message::Message::decoded)
        })()
    };
}

pub(super) use message;
