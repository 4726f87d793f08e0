//! Reviews a mapping against the table's definition.

use super::mapping::{Encoding, Mapping};
use super::table::{Column, listed};
use super::{Adoption, Findings, names};

impl Adoption {
    /// The columns that reach no message and are not ignored on purpose.
    pub(super) fn unmapped(&self) -> Vec<&Column> {
        let read = self.table.read_by(&self.sources());
        self.table.columns.iter().filter(|it| !read.contains(it) && !self.mapping.ignored.contains(&it.name)).collect()
    }

    pub(super) fn review_columns(&self, found: &mut Findings) {
        let used = self.table.read_by(&[self.sources(), self.waits(), self.mark.text(), self.sorted("")].join(" "));
        found.unused_columns =
            self.table.columns.iter().filter(|it| !used.contains(it)).map(|it| it.name.clone()).collect();

        for column in self.unmapped() {
            let name = &column.name;
            let option = if column.resembles(names::HEADERS) {
                format!("--headers {name}")
            } else if column.resembles(names::HEADER) {
                format!("--header {name}={name}")
            } else {
                continue;
            };
            found
                .warnings
                .push(format!("`{name}` may hold headers, but is not sent: add {option}, or --ignore {name}"));
        }

        if let Some(column) = self.column(self.mapping.available_at.as_deref())
            && column.kind != "timestamp with time zone"
        {
            found.warnings.push(format!(
                "`{0}` has no time zone, so that of each session applies: name one, as in --available-at \
                 \"({0} AT TIME ZONE 'UTC')\"",
                column.name
            ));
        }

        self.warn_of_types(found);
    }

    pub(super) fn column(&self, name: Option<&str>) -> Option<&Column> {
        self.table.column(name?)
    }

    fn warn_of_types(&self, found: &mut Findings) {
        let effect = if self.decisions.accept_refusals { "fails its INSERT" } else { "becomes a gate" };
        let Mapping { aggregate_type, aggregate_id, event_type, payload, encoding, .. } = &self.mapping;
        let required =
            [aggregate_type, aggregate_id, event_type].into_iter().filter_map(|it| self.column(it.as_deref()));
        let nullable = listed(required.filter(|column| column.is_nullable));
        if !nullable.is_empty() {
            found.warnings.push(format!("{nullable} can be NULL: such a row {effect}"));
        }
        if let Some(key) = self.column(aggregate_id.as_deref()).filter(|column| column.is_text()) {
            let long = if key.length.is_some_and(|length| length <= 128) { "" } else { "more than 128 characters, " };
            found.warnings.push(format!("`{}` can hold {long}spaces or non-ASCII: such a row {effect}", key.name));
        }
        let Some(payload) = self.column(payload.as_deref()) else { return };
        if *encoding == Some(Encoding::Json) && !payload.kind.starts_with("json") {
            found.warnings.push(format!("`{}` can hold what is not JSON: such a row {effect}", payload.name));
        }
        if payload.is_nullable {
            let effect = if self.is_raw() { effect } else { "is sent as `null`, even if an UPDATE fills it later" };
            found.warnings.push(format!("`{}` can be NULL: such a row {effect}", payload.name));
        }
    }
}
