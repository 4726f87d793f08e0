//! `--sort` and `--after`, which select a page of blocked heads.

use std::fmt;

use clap::ValueEnum;
use serde::{Serialize, Serializer};

use crate::config::options::usage::BadUsage;
use crate::inspect::gates::{GateOrder, MOST_COUNTED};
use crate::message::MessageId;

/// Which heads come first.
// a comment on a variant would give the help the long form
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Sort {
    Newest,
    Oldest,
    Widest,
}

/// The end of a page: an id and, for `widest`, the number of blocked messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) waiting: Option<i64>,
    pub(crate) id: MessageId,
}

impl Cursor {
    /// The cursor of a page that ends with this head.
    pub(crate) fn after(order: GateOrder, waiting: i64, id: MessageId) -> Self {
        Self { waiting: matches!(order, GateOrder::Widest(..)).then_some(waiting.min(MOST_COUNTED)), id }
    }
}

/// An id alone is a number, as in the released output of `outbox blocked`.
impl Serialize for Cursor {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.waiting.is_some() { serializer.collect_str(self) } else { serializer.serialize_i64(self.id) }
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.waiting {
            Some(waiting) => write!(f, "{waiting}:{}", self.id),
            None => write!(f, "{}", self.id),
        }
    }
}

/// Parses a cursor.
pub(crate) fn cursor(text: &str) -> Result<Cursor, String> {
    let number = |text: &str| text.parse().ok().filter(|number| *number >= 0);
    let cursor = match text.split_once(':') {
        Some((waiting, id)) => {
            number(waiting).zip(number(id)).map(|(waiting, id)| Cursor { waiting: Some(waiting), id })
        }
        None => number(text).map(|id| Cursor { waiting: None, id }),
    };
    cursor.ok_or_else(|| {
        "use the cursor from the previous page, for example 4711, or 120:4711 with --sort widest".to_owned()
    })
}

/// Combines the sort order with its cursor.
pub(crate) fn order(sort: Sort, after: Option<Cursor>) -> anyhow::Result<GateOrder> {
    Ok(match (sort, after) {
        (Sort::Newest, None) => GateOrder::NEWEST,
        (Sort::Oldest, None) => GateOrder::OLDEST,
        (Sort::Widest, None) => GateOrder::WIDEST,
        (Sort::Newest, Some(Cursor { waiting: None, id })) => GateOrder::Newest(id),
        (Sort::Oldest, Some(Cursor { waiting: None, id })) => GateOrder::Oldest(id),
        (Sort::Widest, Some(Cursor { waiting: Some(waiting), id })) => GateOrder::Widest(waiting, id),
        (_, Some(cursor)) => {
            let sentence = format!(
                "--after {cursor} is a cursor for another sort order: use the same --sort as \
                    the previous page"
            );
            return Err(BadUsage::new(sentence).into());
        }
    })
}
