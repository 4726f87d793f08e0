//! Reviews which rows count as unsent. A wrong condition loses rows, or sends them twice.

use sqlx::{AssertSqlSafe, PgConnection};

use super::mapping::Mapping;
use super::proposal::sent_columns;
use super::query::one;
use super::rows::{EARLIER, SAMPLE, count};
use super::table::{Column, listed};
use super::text::{literal, literals, words};
use super::{Adoption, Findings, Mark, names};

const REMEDY: &str = "give the old sender's condition as --unsent, and its update as --mark";

/// Whether a sent column cannot be NULL for an unsent row.
fn is_always_set(column: &Column) -> bool {
    column.is_time() && (!column.is_nullable || column.has_default)
}

impl Adoption {
    fn status_columns(&self) -> Vec<&Column> {
        self.unmapped().into_iter().filter(|it| it.resembles(names::STATUS)).collect()
    }

    /// The columns that may say whether a row is sent, if they allow several readings.
    fn rival_states(&self) -> Vec<&Column> {
        let (status, sent) = (self.status_columns(), sent_columns(&self.table));
        let times = sent.iter().filter(|(column, _)| column.is_time()).count();
        if sent.is_empty() || status.is_empty() && times <= 1 && sent.len() - times <= 1 {
            return Vec::new();
        }
        status.into_iter().chain(sent.into_iter().map(|(column, _)| column)).collect()
    }

    /// Without its operators in the `search_path`, PostgreSQL compares `citext` as text.
    fn citext_columns(&self, sql: &str) -> Vec<&Column> {
        let is_explicit = words(sql).iter().any(|it| ["lower", "upper", "ilike", "text", "operator"].contains(&&**it));
        let is_citext = |column: &&Column| column.kind.rsplit('.').next() == Some("citext");
        self.table.read_by(sql).into_iter().filter(is_citext).filter(|_| !is_explicit).collect()
    }

    /// A doubtful condition must not filter new rows: nothing would report those that it drops.
    pub(super) fn forward_all_if_in_doubt(&mut self, given: &Mapping) {
        let is_guessed = given.unsent.is_none() && !self.rival_states().is_empty();
        if is_guessed || !given.is_explicit() && !self.citext_columns(&self.unsent).is_empty() {
            self.mapping.is_unsent_in_doubt = true;
            self.filters_new_rows = false;
        }
    }

    async fn count_all(&self, tx: &mut PgConnection, condition: &str) -> Result<i64, sqlx::Error> {
        let select = format!("SELECT count(*) FROM {} AS r WHERE {condition}", self.table.sql);
        one(tx, select).await.map(|(count,)| count)
    }

    /// `given` is the mapping before anything was inferred.
    pub(super) async fn review_state(
        &self,
        tx: &mut PgConnection,
        given: &Mapping,
        found: &mut Findings,
    ) -> Result<(), sqlx::Error> {
        self.review_citext(tx, found).await?;

        if self.mapping.unsent.is_none() || self.mapping.copies_nothing() {
            return Ok(());
        }

        let (read, rivals) = (self.table.read_by(&self.unsent), self.rival_states());
        if let Some(column) = read.iter().find(|it| given.unsent.is_none() && is_always_set(it)) {
            let name = &column.name;
            found.questions.push(format!("`{name}` is set in new rows too, so unsent rows would be missed: {REMEDY}"));
            return Ok(());
        }

        if !rivals.is_empty() && (given.unsent.is_none() || given.mark.is_none()) {
            let marked = self.table.read_by(&self.mark.text());
            let (unsent, mark) = (&self.unsent, self.mark.text());
            if matches!(self.mark, Mark::Set(_)) && !read.iter().any(|column| marked.contains(column)) {
                found.questions.push(format!("rows marked by `{mark}` would still match `{unsent}`: {REMEDY}"));
            } else {
                found.warnings.push(format!(
                    "several columns may say whether a row is sent ({}); if the old sender does not use `{unsent}` \
                     and `{mark}`, a rollback repeats messages: {REMEDY}",
                    listed(rivals.iter().copied())
                ));
            }
        }

        let is_guessed = given.unsent.is_none() && !rivals.is_empty();
        if is_guessed && let Some(rival) = self.contradiction(tx).await? {
            found.questions.push(format!(
                "`{}` contradicts `{}` in some rows, which would be lost or sent twice: {REMEDY}; to resume an \
                 interrupted adoption, give the condition that it used",
                rival.name, self.unsent
            ));
        } else if !self.has_history() {
            self.review_sent(tx, given, found).await?;
        }

        // The answer to any other question settles the condition too.
        if let Some(question) = self.draft_question(given, &read) {
            found.ask_unless(self.previous.is_some() || !found.questions.is_empty(), question.to_owned());
        }
        Ok(())
    }

    /// `read` has the columns of `--unsent`.
    fn draft_question(&self, given: &Mapping, read: &[&Column]) -> Option<&'static str> {
        if self.mapping.is_unsent_in_doubt {
            return Some(if self.citext_columns(&self.unsent).is_empty() {
                "every new row would be forwarded, even a draft: settle the condition with --unsent"
            } else {
                "every new row would be forwarded, even a draft: in --unsent, compare citext as lower(COLUMN) or \
                 COLUMN::text"
            });
        }

        let reads_status = self.status_columns().iter().any(|column| read.contains(column));
        (!self.filters_new_rows && given.only.is_none() && reads_status).then_some(
            "--unsent depends on a position, a time or another table, so it cannot keep new drafts from being sent: \
             give the condition on the status as --only, or add --only true",
        )
    }

    async fn review_citext(&self, tx: &mut PgConnection, found: &mut Findings) -> Result<(), sqlx::Error> {
        let waits = self.waits();
        for column in self.citext_columns(&waits) {
            let differs =
                |text: &String| format!("lower({0}::text) = lower({1}) AND {0} <> {1}", column.sql(), literal(text));
            let differs = literals(&waits).iter().map(differs).reduce(|all, next| all + " OR " + &next);
            let rows = self.count_all(tx, differs.as_deref().unwrap_or("false")).await?;
            let question = format!(
                "`{0}` is citext, but --unsent and --only may compare it case-sensitively (rows in another case: \
                 {rows}): write lower({0}) or {0}::text",
                column.name
            );
            found.ask_unless(rows == 0 || self.previous.is_some(), question);
        }
        Ok(())
    }

    /// A column that contradicts the guessed condition. Reads all rows, since failed ones can be old.
    async fn contradiction(&self, tx: &mut PgConnection) -> Result<Option<&Column>, sqlx::Error> {
        let (only, is_unsent) = (self.only(), format!("(({}) IS TRUE)", self.unsent));

        for (column, unsent) in sent_columns(&self.table) {
            let is_rival = unsent != self.unsent && !is_always_set(column);
            if is_rival && self.count_all(tx, &format!("{only} AND {is_unsent} <> ({unsent})")).await? > 0 {
                return Ok(Some(column));
            }
        }

        for column in self.status_columns().into_iter().filter(|it| !it.is_time()) {
            let select = format!(
                "SELECT {is_unsent}, lower(translate(left({0}::text, 40), '_- ', '')) FROM {1} AS r\n\
                 WHERE {only} AND {0}::text <> '' GROUP BY 1, 2 ORDER BY count(*) DESC LIMIT 100",
                column.sql(),
                self.table.sql
            );
            let states: Vec<(bool, String)> = sqlx::query_as(AssertSqlSafe(select)).fetch_all(&mut *tx).await?;

            let is_opposite = |(is_unsent, value): &(bool, String)| {
                let opposite = if *is_unsent { names::SENT_STATES } else { names::UNSENT_STATES };
                opposite.split(' ').any(|state| state == value)
            };

            // A code such as 2 or F has no known meaning, so sent and unsent rows must each have their own.
            let is_code = |it: &&(bool, String)| it.1.len() == 1 || it.1.parse::<i64>().is_ok();
            let has_unclear_codes = match states.iter().filter(is_code).collect::<Vec<_>>()[..] {
                [] | [_] => false,
                [first, second] => first.0 == second.0 || first.1 == second.1,
                _ => true,
            };

            if states.iter().any(is_opposite) || has_unclear_codes && column.resembles("status state") {
                return Ok(Some(column));
            }
        }

        Ok(None)
    }

    /// Searches for rows that count as sent, but look unsent.
    async fn review_sent(
        &self,
        tx: &mut PgConnection,
        given: &Mapping,
        found: &mut Findings,
    ) -> Result<(), sqlx::Error> {
        let (read, mut doubts) = (self.table.read_by(&self.unsent), Vec::new());

        if self.mapping.aggregate_id.is_some() {
            let condition = format!("r.outbox$key IS NOT NULL AND bool_or(r.outbox$is_unsent) {EARLIER}");
            doubts.push(("follow an unsent row of their aggregate".to_owned(), condition, false));
        }

        for (column, unsent) in sent_columns(&self.table) {
            doubts.push((format!("are unsent according to `{}`", column.name), unsent, false));
        }

        // Beside `sent_at`, an error is that of an earlier attempt. Beside `processed_at`, it may be the result.
        let means_success = !read.iter().any(|column| column.resembles(names::ATTEMPTED));
        for column in self.unmapped().into_iter().filter(|column| column.resembles(names::ERROR)) {
            let condition = format!("{}::text NOT IN ('', '0', 'false', 'null', '{{}}', '[]')", column.sql());
            doubts.push((format!("have a value in `{}`", column.name), condition, means_success));
        }

        for (doubt, condition, is_harmless) in doubts {
            if let rows @ 1.. = count(tx, &format!("NOT r.outbox$is_unsent AND {condition}")).await? {
                let question =
                    format!("rows that count as sent {doubt} (rows: {rows}): state the condition with --unsent");
                found.ask_unless(is_harmless || given.unsent.is_some(), question);
            }
        }

        for column in read.into_iter().filter(|it| it.resembles(names::STATUS) && !it.is_time()) {
            let values = format!(
                "SELECT string_agg(v, ', ') FROM (SELECT DISTINCT quote_nullable(left({}::text, 40)) AS v \
                 FROM {SAMPLE} WHERE NOT r.outbox$is_unsent ORDER BY 1 LIMIT 10) AS s",
                column.sql()
            );
            let (values,): (Option<String>,) = one(tx, values).await?;
            found.warnings.extend(values.map(|it| format!("rows that are not copied have `{}` {it}", column.name)));
        }
        Ok(())
    }
}
