//! Completes a mapping from the column names, and turns it into SQL.

use super::mapping::{Decisions, Encoding, Mapping};
use super::table::{Column, Table, listed};
use super::text::{literal, reads_clock, words};
use super::{AdoptError, Adoption, Key, Mark, names};
use crate::store::quoted;

/// Stands in for an unmapped part, so that the rest can still be reviewed.
const UNKNOWN: &str = "('?')";

/// As SQL: a column by its name, or an expression in parentheses.
pub(super) fn expression(table: &Table, asked: &str) -> Result<String, AdoptError> {
    match table.column(asked) {
        Some(column) => Ok(column.sql()),
        None if asked.starts_with('(') && asked.ends_with(')') => Ok(asked.to_owned()),
        None => Err(AdoptError::NoColumn { asked: asked.to_owned(), columns: listed(&table.columns) }),
    }
}

/// Columns that say whether a row is sent, each with its condition for an unsent row.
pub(super) fn sent_columns(table: &Table) -> Vec<(&Column, String)> {
    let columns = table.named(names::SENT).filter(|column| column.is_time() || column.kind == "boolean");
    columns
        .map(|it| (it, format!("{} IS {}", quoted(&it.name), if it.is_time() { "NULL" } else { "NOT TRUE" })))
        .collect()
}

/// Fills in what the names show. Returns an error that lists the options still missing, if any.
pub(super) fn complete(table: &Table, mapping: &mut Mapping) -> Option<AdoptError> {
    let sent = sent_columns(table);

    // A table may have both `published` and `published_at`.
    let marks =
        sent.iter().map(|(it, _)| format!("{} = {}", quoted(&it.name), if it.is_time() { "now()" } else { "true" }));
    let mark = if mapping.copies_nothing() { Some(Mark::Nothing.text()) } else { marks.reduce(|a, b| a + ", " + &b) };

    let first = |names| table.named(names).next().map(|column| column.name.clone());
    let mut missing = Vec::new();
    for (flag, option, found) in [
        ("--aggregate-type", &mut mapping.aggregate_type, first(names::AGGREGATE_TYPE)),
        ("--aggregate-id", &mut mapping.aggregate_id, first(names::AGGREGATE_ID)),
        ("--event-type", &mut mapping.event_type, first(names::EVENT_TYPE)),
        ("--payload", &mut mapping.payload, first(names::PAYLOAD)),
        ("--unsent", &mut mapping.unsent, sent.first().map(|(_, unsent)| unsent.clone())),
        ("--mark", &mut mapping.mark, mark),
    ] {
        *option = option.take().or(found);
        missing.extend(option.is_none().then_some(flag));
    }

    let headers = table.named("headers").find(|it| it.kind.starts_with("json") && !mapping.ignored.contains(&it.name));
    mapping.headers = mapping.headers.take().or(headers.map(|column| column.name.clone()));
    mapping.encoding.get_or_insert(Encoding::Json);

    (!missing.is_empty()).then(|| AdoptError::Missing {
        table: table.name.clone(),
        flags: missing.join(", "),
        columns: listed(&table.columns),
    })
}

/// What gives the order of writing: a sequence, or else a time and a key that begins with one.
fn order(table: &Table, asked: &[String], has_timed_ids: bool) -> Result<Vec<Key>, AdoptError> {
    let key = |column: &Column| {
        let sql = column.sql();
        // UUID version 7: milliseconds, then random bits.
        let known = if column.kind == "uuid" { format!("left({sql}::text, 13)") } else { sql.clone() };
        Key { sql, kind: column.kind.clone(), known }
    };
    if !asked.is_empty() {
        let find = |name: &String| match table.column(name) {
            Some(column) => Ok(key(column)),
            None => expression(table, name).map(|sql| Key { known: sql.clone(), sql, kind: String::new() }),
        };
        return asked.iter().map(find).collect();
    }
    if let Some(column) = table.columns.iter().find(|column| column.is_counted) {
        return Ok(vec![key(column)]);
    }
    let written = table.named(names::WRITTEN).find(|column| column.is_time());
    let is_sorting =
        |column: &&Column| column.is_key && (column.is_integer() || column.kind == "uuid" && has_timed_ids);
    Ok(written.into_iter().chain(table.columns.iter().find(is_sorting)).map(key).collect())
}

/// Whether `unsent` describes the state of a row, rather than a position or a time. Only a state can
/// filter new rows: no trigger fires when a clock or another table changes.
fn is_state(table: &Table, unsent: &str, order: &[Key]) -> bool {
    let read = table.read_by(unsent);
    let is_position = |column: &&Column| {
        column.is_key
            || column.is_counted
            || column.is_named(names::WRITTEN)
            || order.iter().any(|key| key.sql == column.sql())
    };
    !(read.is_empty()
        || read.iter().any(is_position)
        || reads_clock(unsent)
        || words(unsent).iter().any(|word| word == "select"))
}

pub(super) fn propose(
    table: Table,
    outbox: &str,
    mapping: Mapping,
    decisions: Decisions,
    has_timed_ids: bool,
) -> Result<Adoption, AdoptError> {
    let part = |asked: &Option<String>| expression(&table, asked.as_deref().unwrap_or(UNKNOWN));

    let payload = expression(&table, mapping.payload.as_deref().unwrap_or("('{}')"))?;
    let is_binary = table.is_binary(&payload);
    let encoding = mapping.encoding.unwrap_or(Encoding::Json);

    let order = order(&table, &mapping.order_by, has_timed_ids)?;
    let unsent = mapping.unsent.clone().unwrap_or_else(|| "true".to_owned());

    let ordered = mapping.unordered.as_ref().map(|unordered| format!("(({unordered}) IS NOT TRUE)"));
    let id = part(&mapping.aggregate_id)?;

    Ok(Adoption {
        aggregate_type: part(&mapping.aggregate_type)?,
        aggregate_id: match &ordered {
            Some(ordered) => {
                format!("(CASE WHEN {ordered} THEN {id}::text ELSE coalesce(nullif({id}::text, ''), 'unordered') END)")
            }
            None => id,
        },
        event_type: part(&mapping.event_type)?,
        payload: encoding.jsonb(&payload, is_binary),
        body: match encoding {
            Encoding::Json => format!("coalesce({}, 'null')", encoding.text(&payload, is_binary)),
            Encoding::Raw => encoding.text(&payload, is_binary),
            Encoding::Text | Encoding::Base64 => encoding.jsonb(&payload, is_binary),
        },
        headers: headers(&table, &mapping)?,
        available_at: match &mapping.available_at {
            Some(asked) => format!("greatest({}::timestamptz, now())", expression(&table, asked)?),
            None => "now()".to_owned(),
        },
        ordered: ordered.unwrap_or_else(|| "true".to_owned()),
        filters_new_rows: !mapping.is_unsent_in_doubt && is_state(&table, &unsent, &order),
        rechecks_clock: false,
        mark: mapping.mark.as_deref().map_or(Mark::Nothing, Mark::parse),
        outbox: outbox.to_owned(),
        previous: None,
        dropped: None,
        table,
        order,
        unsent,
        mapping,
        decisions,
    })
}

/// Empty columns add no header.
fn headers(table: &Table, mapping: &Mapping) -> Result<String, AdoptError> {
    let decoded = |asked: &str| {
        expression(table, asked).map(|sql| if table.is_binary(&sql) { Encoding::Raw.text(&sql, true) } else { sql })
    };
    let mut parts = Vec::new();
    if let Some(asked) = &mapping.headers {
        parts.push(format!("coalesce(nullif(nullif({}::text, '')::jsonb, 'null'), '{{}}')", decoded(asked)?));
    }
    let mut pairs = Vec::new();
    for (name, asked) in &mapping.more_headers {
        pairs.push(format!("{}, nullif({}::text, '')", literal(name), expression(table, asked)?));
    }
    if !pairs.is_empty() {
        parts.push(format!("jsonb_strip_nulls(jsonb_build_object({}))", pairs.join(", ")));
    }
    Ok(if parts.is_empty() { "'{}'::jsonb".to_owned() } else { parts.join(" || ") })
}
