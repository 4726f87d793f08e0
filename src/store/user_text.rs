//! Finds the users' texts in a row, which the program's output [must leave as they are](crate::model::user_text).

use sqlx::postgres::{PgColumn, PgRow};
use sqlx::{Column as _, Postgres, Row as _, Type};

use crate::model::user_text;

/// A column with one of these in its name has a user's text. Any other, such as an error, may have our own advice.
const NAME_PARTS: [&str; 7] = ["aggregate", "event_type", "source", "name", "text", "_reason", "_by"];

pub(super) fn with_texts_noted(row: PgRow) -> PgRow {
    for column in row.columns() {
        let (index, kind) = (column.ordinal(), column.type_info());
        if <&str as Type<Postgres>>::compatible(kind) && has_user_text(column) {
            user_text::note(row.try_get(index).unwrap_or_default());
        } else if <Vec<String> as Type<Postgres>>::compatible(kind) && has_user_text(column) {
            for text in row.try_get::<Vec<String>, _>(index).unwrap_or_default() {
                user_text::note(&text);
            }
        }
    }
    row
}

fn has_user_text(column: &PgColumn) -> bool {
    // A table stores an operator's reason, whereas a function returns one of ours.
    let is_stored_reason = column.name().starts_with("reason") && column.relation_id().is_some();
    is_stored_reason || NAME_PARTS.iter().any(|part| column.name().contains(part))
}
