//! The options of an adoption. They are recorded with it, so that a later run changes only those it names.

use serde::{Deserialize, Serialize};

use super::{Mark, PayloadAs, Wanted};

/// How a payload column becomes a message body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Encoding {
    /// Parsed and normalized as `jsonb`.
    Json,
    /// Wrapped in a JSON string.
    Text,
    /// Base64 in a JSON string.
    Base64,
    /// Sent byte for byte.
    Raw,
}

impl Encoding {
    /// SQL for the body as text.
    pub(super) fn text(self, payload: &str, is_binary: bool) -> String {
        match (self, is_binary) {
            (Self::Base64, true) => format!("translate(encode({payload}, 'base64'), E'\\n', '')"),
            (Self::Base64, false) => self.text(&format!("convert_to({payload}::text, 'UTF8')"), true),
            (_, true) => format!("convert_from({payload}, 'UTF8')"),
            (_, false) => format!("{payload}::text"),
        }
    }

    /// SQL for the stored payload. NULL becomes JSON's null, except in a raw body.
    pub(super) fn jsonb(self, payload: &str, is_binary: bool) -> String {
        let text = self.text(payload, is_binary);
        match self {
            Self::Json => format!("coalesce({}::jsonb, 'null')", if is_binary { &text } else { payload }),
            Self::Text | Self::Base64 => format!("coalesce(to_jsonb({text}), 'null')"),
            Self::Raw => format!("to_jsonb({text})"),
        }
    }
}

/// How rows become messages. A column is a name, or an SQL expression in parentheses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Mapping {
    /// Column of the aggregate type.
    pub aggregate_type: Option<String>,
    /// Column of the ordering key.
    pub aggregate_id: Option<String>,
    /// Column of the event type.
    pub event_type: Option<String>,
    /// Column of the body.
    pub payload: Option<String>,
    /// How it is converted.
    pub encoding: Option<Encoding>,
    /// Column with a JSON object of headers.
    pub headers: Option<String>,
    /// Single headers: name and column.
    pub more_headers: Vec<(String, String)>,
    /// Column of the earliest time to send.
    pub available_at: Option<String>,
    /// Condition for rows that need no order.
    pub unordered: Option<String>,
    /// Columns that sort existing rows.
    pub order_by: Vec<String>,
    /// Condition for unsent rows.
    pub unsent: Option<String>,
    /// Assignments that mark a row as sent, or `delete` or `nothing`.
    pub mark: Option<String>,
    /// Condition for rows that are messages.
    pub only: Option<String>,
    /// Columns that are left unmapped on purpose.
    pub ignored: Vec<String>,
    /// `unsent` may be wrong, so it selects existing rows only, and every new row is forwarded.
    pub(super) is_unsent_in_doubt: bool,
}

impl Mapping {
    pub(super) fn of(wanted: Wanted) -> Self {
        Self {
            aggregate_type: wanted.aggregate_type,
            aggregate_id: wanted.aggregate_id,
            event_type: wanted.event_type,
            payload: wanted.payload,
            encoding: Some(match wanted.payload_as {
                PayloadAs::Json => Encoding::Json,
                PayloadAs::Text => Encoding::Text,
                PayloadAs::Base64 => Encoding::Base64,
            }),
            headers: wanted.headers,
            more_headers: wanted.more_headers,
            order_by: wanted.order_by,
            unsent: wanted.unsent,
            mark: wanted.mark.as_ref().map(Mark::text),
            only: wanted.only,
            ..Self::default()
        }
    }

    /// Fills what is not given from the `recorded` mapping.
    pub(super) fn or(self, recorded: Self) -> Self {
        let mut more_headers = recorded.more_headers;
        for (name, column) in self.more_headers {
            match more_headers.iter_mut().find(|(known, _)| *known == name) {
                Some(header) => header.1 = column,
                None => more_headers.push((name, column)),
            }
        }

        Self {
            aggregate_type: self.aggregate_type.or(recorded.aggregate_type),
            aggregate_id: self.aggregate_id.or(recorded.aggregate_id),
            event_type: self.event_type.or(recorded.event_type),
            payload: self.payload.or(recorded.payload),
            encoding: self.encoding.or(recorded.encoding),
            headers: self.headers.or(recorded.headers),
            more_headers,
            available_at: self.available_at.or(recorded.available_at),
            unordered: self.unordered.or(recorded.unordered),
            order_by: if self.order_by.is_empty() { recorded.order_by } else { self.order_by },
            is_unsent_in_doubt: self.unsent.is_none() && recorded.is_unsent_in_doubt,
            unsent: self.unsent.or(recorded.unsent),
            mark: self.mark.or(recorded.mark),
            only: self.only.or(recorded.only),
            ignored: if self.ignored.is_empty() { recorded.ignored } else { self.ignored },
        }
    }

    /// No existing row is to be copied.
    pub(super) fn copies_nothing(&self) -> bool {
        self.unsent.as_ref().is_some_and(|sql| sql.trim_matches([' ', '(', ')']).eq_ignore_ascii_case("false"))
    }

    /// Every required option is given.
    pub(super) fn is_explicit(&self) -> bool {
        let required = [&self.aggregate_type, &self.aggregate_id, &self.event_type, &self.payload, &self.unsent];
        required.iter().all(|option| option.is_some()) && (self.mark.is_some() || self.copies_nothing())
    }
}

/// What the operator has decided for one run.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
pub struct Decisions {
    /// Rows that no column sorts are taken in physical order.
    pub stored_order: bool,
    /// An invalid row fails its INSERT instead of becoming a gate.
    pub accept_refusals: bool,
    /// Existing invalid rows do not stop the adoption.
    pub accept_gates: bool,
    /// The key may change while messages with the old one are undelivered.
    pub accept_reordering: bool,
    /// Condition for the rows that an earlier adoption did not forward.
    pub missed: Option<String>,
}
