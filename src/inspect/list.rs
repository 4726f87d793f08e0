//! Lists the messages of one state, in the order of its index. A page reads a bounded number of rows.

use chrono::{DateTime, Utc};

use super::sample::SETTINGS;
use super::show::{self, Row};
use crate::message::MessageId;
use crate::store::executor::To;
use crate::store::{Store, StoreError, failed};

/// The rows that one page searches if its index cannot apply the filter.
const MAX_SEARCHED: usize = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shelf {
    /// By the time of delivery, newest first.
    Delivered,
    Skipped,
    /// Due, scheduled or in backoff; by due time, latest first.
    Pending,
    /// By the end of the lease, latest first.
    Processing,
    /// By id, newest first.
    Dead,
    /// Behind an earlier message, or held; by aggregate.
    Parked,
}

#[derive(Clone, Debug)]
pub(crate) struct Filter<'a> {
    pub(crate) shelf: Shelf,
    pub(crate) aggregate_type: Option<&'a str>,
    pub(crate) event_type: Option<&'a str>,
    pub(crate) since: Option<DateTime<Utc>>,
    pub(crate) until: Option<DateTime<Utc>>,
}

/// The last row that a page has searched.
#[derive(Clone, Debug)]
pub(crate) struct Position {
    pub(crate) at: DateTime<Utc>,
    pub(crate) aggregate_id: String,
    pub(crate) id: MessageId,
}

pub(crate) struct Listed {
    /// Each with the time that the filter refers to.
    pub(crate) messages: Vec<(Row, DateTime<Utc>)>,
    pub(crate) searched: usize,
    /// `None` at the end.
    pub(crate) next: Option<Position>,
}

/// Up to `limit` matching messages after a position.
pub(crate) async fn list(
    store: &Store,
    filter: &Filter<'_>,
    after: Option<Position>,
    limit: usize,
) -> Result<Listed, StoreError> {
    let Filter { shelf, aggregate_type, event_type, since, until } = *filter;
    let (index, has_time) = match shelf {
        Shelf::Delivered | Shelf::Skipped => ("done", true),
        Shelf::Pending => ("pending", true),
        Shelf::Processing => ("processing", true),
        Shelf::Dead => ("dead", false),
        Shelf::Parked => ("parked", false),
    };
    let is_selective =
        shelf == Shelf::Skipped || aggregate_type.or(event_type).is_some() || !has_time && since.or(until).is_some();
    // Twice the page, for the skipped messages among delivered ones.
    let window = if is_selective { MAX_SEARCHED } else { 2 * limit };
    // The table's constraints keep every time between these years.
    let year =
        |year| chrono::NaiveDate::from_yo_opt(year, 1).unwrap_or_default().and_time(chrono::NaiveTime::MIN).and_utc();
    let (since, until) = (since.unwrap_or_else(|| year(1)), until.unwrap_or_else(|| year(10_000)));
    let id = if shelf == Shelf::Dead { MessageId::MAX } else { 0 };
    let from = after.unwrap_or(Position { at: until, aggregate_id: String::new(), id });
    let query =
        sqlx::query_file!("src/inspect/sql/list.sql", index, from.at, from.aggregate_id, from.id, window as i64, since);
    let rows = query.fetch_all(store.through(To::OwnTransaction(store, Some(SETTINGS)))).await;
    let rows = rows.map_err(failed("list messages"))?;

    let matching = rows.iter().enumerate().filter(|(_, row)| {
        row.is_skipped == (shelf == Shelf::Skipped)
            && aggregate_type.is_none_or(|wanted| wanted == row.aggregate_type)
            && event_type.is_none_or(|wanted| wanted == row.event_type)
            && (since..until).contains(&row.at)
    });
    let matching: Vec<_> = matching.take(limit).collect();
    let searched = matching.get(limit - 1).map_or(rows.len(), |(index, _)| index + 1);
    let last = rows[..searched].last().filter(|_| searched < rows.len() || rows.len() == window);
    let next = last.map(|row| Position { at: row.at, aggregate_id: row.aggregate_id.clone(), id: row.id });
    let found = show::rows(store, &matching.iter().map(|(_, row)| row.id).collect::<Vec<_>>()).await?;
    let messages = matching
        .iter()
        .filter_map(|(_, listed)| Some((found.iter().find(|row| row.id == listed.id)?.clone(), listed.at)));
    Ok(Listed { messages: messages.collect(), searched, next })
}
