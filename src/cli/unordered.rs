//! Says so if a command leaves out an aggregate's unordered messages, which have aggregate ids of their own.

use tracing::warn;

use crate::display::text::one_line;
use crate::inspect::lookup::unsent_unordered;
use crate::store::{Store, StoreError};

/// Warns if one of these aggregates has an unsent one, and returns whether it did.
pub(crate) async fn warn_of_unsent(store: &Store, aggregates: &[String]) -> Result<bool, StoreError> {
    let left_out = unsent_unordered(store, aggregates).await?;
    warn_of(&left_out);
    Ok(!left_out.is_empty())
}

/// Warns of the messages with these aggregate ids, if there are any.
pub(crate) fn warn_of(left_out: &[String]) {
    if !left_out.is_empty() {
        warn!(
            examples = one_line(&left_out.join(", ")),
            "this command leaves out the aggregate's unordered messages: its history lists their own aggregate ids"
        );
    }
}
