//! Finds aggregate types whose messages could overtake each other on their way to one inbox (P10).
//!
//! An aggregate id is one order key, whatever the type. But there is no order between two queues or topics, and a
//! message names only a predecessor that took the same way. So an inbox that reads both could apply a payment before
//! its order, although nothing has failed.

use crate::publisher::Destination;
use crate::transport::Kind;

/// The route of one aggregate type to the inbox in question.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Way<'a> {
    pub(crate) aggregate_type: &'a str,
    /// One queue, topic or inbox.
    pub(crate) destination: &'a str,
}

impl Way<'_> {
    /// `None` for a direct route, however that spells the inbox.
    fn queue(&self) -> Option<&str> {
        (!Kind::Inbox.matches(self.destination)).then(|| self.destination.trim_end_matches('/'))
    }

    fn describe(&self) -> String {
        let through = |queue| format!("through {}", Destination::new(queue).label());
        format!("`{}` {}", self.aggregate_type, self.queue().map_or_else(|| "directly".to_owned(), through))
    }
}

/// The refusal of types that take different ways, unless `disjoint_types` lists them. `declaration` gets those
/// types, and says how to list them.
pub(crate) fn refusal(
    outbox: &str,
    inbox: &str,
    ways: &[Way<'_>],
    disjoint_types: &[String],
    declaration: impl FnOnce(&[&str]) -> String,
) -> Option<String> {
    let is_disjoint = |way: &Way<'_>| disjoint_types.iter().any(|name| name == way.aggregate_type);
    let mut pairs = ways.iter().flat_map(|one| ways.iter().map(move |other| (one, other)));
    let (one, other) =
        pairs.find(|(one, other)| one.queue() != other.queue() && !(is_disjoint(one) && is_disjoint(other)))?;

    let types: Vec<_> = ways.iter().map(|way| way.aggregate_type).collect();
    Some(format!(
        "{outbox} sends {} and {} to {inbox}, so messages with the same aggregate id can overtake each other: route \
         those types to one queue or topic, or if they share no aggregate id, {}",
        one.describe(),
        other.describe(),
        declaration(&types)
    ))
}
