//! A file of aggregate ids: one per line, or a table with the column `aggregate_id`.

use std::collections::HashSet;
use std::io::{Cursor, SeekFrom};

use crate::config::input::name::Name;
use crate::config::input::values::{bare, not_blank, unquoted};
use crate::encoding::{MARK, decoded, without_mark};
use crate::operator::moves::MAX_AGGREGATES;

pub(super) const MAX_BYTES: u64 = 4 << 20;
/// Longer than any id in an outbox, and short enough for an index.
pub(crate) const MAX_ID_BYTES: usize = 1024;
/// Of CSV, TSV and psql.
const DELIMITERS: [u8; 4] = *b",;\t|";

pub(super) fn aggregate_id(text: &str) -> Result<Name, String> {
    let id = not_blank(unquoted(text))?;
    if id.len() > MAX_ID_BYTES || id.contains(char::is_control) {
        return Err(format!("expected one id of at most {MAX_ID_BYTES} bytes, without control characters"));
    }
    Name::parse(text)
}

/// The error is a sentence without its subject.
pub(super) fn parse(bytes: &[u8]) -> Result<Vec<Name>, String> {
    if bytes.len() as u64 > MAX_BYTES {
        return Err(format!("is longer than {} MiB: pass at most {MAX_AGGREGATES} ids at a time", MAX_BYTES >> 20));
    }

    let text = decoded(bytes)?;
    // Excel's "Macintosh" formats end lines with CR alone.
    let text = if text.contains('\n') { text.into_owned() } else { text.replace('\r', "\n") };

    // Files that were joined each begin with their mark.
    let mut lines = (1..).zip(text.lines().map(without_mark)).filter(|(_, line)| !line.trim().is_empty()).peekable();
    let mut parser = RowParser::new();
    let header = lines.peek().and_then(|(_, line)| Header::of(line, &mut parser));

    let (mut ids, mut distinct) = (Vec::new(), HashSet::new());
    for (number, line) in lines {
        let id = match &header {
            Some(header) => header.id_in(line, &mut parser),
            None if Header::of(line, &mut parser).is_some() => {
                Err("it is a header, so remove the lines above it".to_owned())
            }
            None => aggregate_id(line).map(Some),
        };
        let Some(id) = id.map_err(|reason| format!("is invalid in line {number}: {reason}"))? else { continue };
        if id.stripped().contains(MARK) {
            return Err(format!(
                "has a byte order mark inside the id in line {number}: end each file that you join with a line break"
            ));
        }
        if distinct.insert(id.stripped().to_owned()) && distinct.len() > MAX_AGGREGATES {
            return Err(format!("has too many aggregates in line {number}: pass at most {MAX_AGGREGATES} at a time"));
        }
        ids.push(id);
    }

    if ids.is_empty() { Err("is empty: write one aggregate id per line".to_owned()) } else { Ok(ids) }
}

struct Header {
    /// An index into [`DELIMITERS`].
    delimiter: usize,
    column: usize,
    width: usize,
}

impl Header {
    fn of(line: &str, parser: &mut RowParser) -> Option<Self> {
        // Spares most lines of a list the CSV parser.
        if !line.to_ascii_lowercase().contains("aggregate") {
            return None;
        }
        (0..DELIMITERS.len()).find_map(|delimiter| {
            let cells = parser.cells(line, delimiter)?;
            Some(Self { delimiter, column: cells.iter().position(|cell| is_heading(cell))?, width: cells.len() })
        })
    }

    /// `None` for a line that is no row.
    fn id_in(&self, line: &str, parser: &mut RowParser) -> Result<Option<Name>, String> {
        const REMEDY: &str = "export only the column aggregate_id";
        if is_decoration(line) {
            return Ok(None);
        }
        let id = if self.width == 1 {
            line.to_owned()
        } else {
            let mut cells =
                parser.cells(line, self.delimiter).ok_or_else(|| format!("a quote is not closed: {REMEDY}"))?;
            if cells.len() != self.width {
                return Err(format!("the header has {} columns, and this row {}: {REMEDY}", self.width, cells.len()));
            }
            cells.swap_remove(self.column)
        };
        // Files that were joined repeat their header.
        if is_heading(&id) { Ok(None) } else { aggregate_id(&id).map(Some) }
    }
}

fn is_heading(cell: &str) -> bool {
    bare(without_mark(cell)).replace(['_', '-', ' '], "").eq_ignore_ascii_case("aggregateid")
}

/// An empty row, or the ruler or the row count of psql.
fn is_decoration(line: &str) -> bool {
    let count =
        line.trim().strip_prefix('(').and_then(|rest| rest.strip_suffix(" rows)").or(rest.strip_suffix(" row)")));
    count.is_some_and(|count| count.parse::<u64>().is_ok())
        || line.bytes().all(|byte| b"-+ \"".contains(&byte) || DELIMITERS.contains(&byte))
}

/// A CSV reader for each delimiter. Building one takes far longer than reading a row, so they are reused.
struct RowParser([csv::Reader<Cursor<Vec<u8>>>; DELIMITERS.len()]);

impl RowParser {
    fn new() -> Self {
        let mut builder = csv::ReaderBuilder::new();
        builder.has_headers(false).flexible(true);
        Self(DELIMITERS.map(|delimiter| builder.delimiter(delimiter).from_reader(Cursor::default())))
    }

    /// `None` unless the line is exactly one row.
    fn cells(&mut self, line: &str, delimiter: usize) -> Option<Vec<String>> {
        let reader = &mut self.0[delimiter];
        *reader.get_mut() = Cursor::new(format!("{line}\n").into_bytes());
        reader.seek_raw(SeekFrom::Start(0), csv::Position::new()).ok()?;
        let mut rows = reader.records();
        let row = rows.next()?.ok()?;
        let is_whole = rows.next().is_none() && !row.as_slice().contains('\n');
        is_whole.then(|| row.iter().map(str::to_owned).collect())
    }
}

#[cfg(test)]
fn stripped(text: &str) -> Result<Vec<String>, String> {
    Ok(parse(text.as_bytes())?.iter().map(|id| id.stripped().to_owned()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_read_however_they_were_exported() {
        for exported in [
            "\u{feff}order-1\r\n\n \"order-2\" ",
            "\u{feff}order-1\r\n\u{feff}\u{feff}order-2\r\n\u{feff}",
            "\u{feff}aggregate_id,n\r\norder-1,1\r\n\u{feff}order-2,2\r\n",
            "aggregate_id\norder-1\norder-2\n",
            "aggregate_id,n\rorder-1,1\rorder-2,2",
            "aggregate_id,tenant\norder-1,acme\n,\norder-2,\"Acme, Inc.\"\n",
            "\"Tenant\";\"Aggregate ID\"\r\n\"a;b\";\"order-1\"\r\nacme;order-2\r\n",
            "aggregateId\tn\norder-1\t1\naggregateId\tn\norder-2\t2\n",
            " aggregate_id \n--------------\n order-1\n order-2\n(2 rows)\n\n",
            " n | aggregate_id \n---+--------------\n 1 | order-1\n 2 | order-2\n(2 rows)\n",
        ] {
            assert_eq!(stripped(exported).unwrap(), ["order-1", "order-2"], "{exported:?}");
        }
    }

    #[test]
    fn lists_of_powershell_are_read_also_if_they_were_joined() {
        let text = "\u{feff}order-1\r\n\u{feff}größe\r\n";
        let ids = parse(&text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
        assert_eq!(ids.iter().map(Name::stripped).collect::<Vec<_>>(), ["order-1", "größe"]);
    }

    #[test]
    fn an_id_in_a_list_may_contain_delimiters() {
        assert_eq!(stripped("a,1\nb|2;3\n--").unwrap(), ["a,1", "b|2;3", "--"]);
    }

    #[test]
    fn reading_stops_at_the_limit() {
        let table = |ids: usize| {
            let rows: Vec<_> = (0..2 * ids).map(|row| format!("{},x", row % ids)).collect();
            stripped(&format!("aggregate_id,n\n{}", rows.join("\n")))
        };
        assert!(table(MAX_AGGREGATES).is_ok(), "repeated ids count once");
        assert!(table(2 * MAX_AGGREGATES).unwrap_err().contains("line 10002: pass at most 10000"));
    }

    #[test]
    fn a_file_of_another_shape_is_rejected() {
        for (text, reason) in [
            ("\n", "is empty"),
            ("aggregate_id,tenant\n", "is empty"),
            ("a\nb\tc\n", "line 2: expected one id"),
            ("\u{feff}a\r\nb\u{feff}c\r\n", "inside the id in line 2"),
            ("a\rb\n", "line 1: expected one id"),
            ("Export\n\naggregate_id,tenant\na,b", "line 3: it is a header"),
            ("tenant,aggregate_id\nAcme, Inc.,a", "line 2: the header has 2 columns, and this row 3"),
            ("aggregate_id,note\na,\"one\nb,two\"", "line 2: a quote is not closed"),
            ("aggregate_id,tenant\n,acme", "line 2: must not be empty"),
        ] {
            assert!(stripped(text).unwrap_err().contains(reason), "{text:?}");
        }
    }
}

#[cfg(test)]
mod properties {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::select;
    use test_support::mutation::mutated;

    use super::*;

    const ID: &str = "[a-z][!-~]{0,8}[0-9]";
    const SAMPLES: &[&str] = &[
        "order-1\r\n\"order-2\"\n",
        "aggregate_id,tenant\norder-0,acme\norder-1,\"a, b\"\n",
        " n | aggregate_id\n---+---\n 1 | order-1\n(1 row)\n",
    ];

    proptest! {
        #[test]
        fn a_list_gives_exactly_its_ids(ids in vec(ID, 1..9), end in " ?(\r?\n){1,2} ?") {
            prop_assert_eq!(stripped(&ids.join(&end)), Ok(ids));
        }

        #[test]
        fn a_table_gives_exactly_its_id_column(
            rows in vec((ID, "\\PC{0,9}"), 1..9), delimiter in select(&DELIMITERS[..]), column in 0..3_usize,
        ) {
            let mut table = csv::WriterBuilder::new().delimiter(delimiter).from_writer(Vec::new());
            let header = ("aggregate_id".to_owned(), "note".to_owned());
            for (id, other) in std::iter::once(&header).chain(&rows) {
                table.write_record((0..3).map(|at| if at == column { id } else { other })).unwrap();
            }
            let text = String::from_utf8(table.into_inner().unwrap()).unwrap();
            prop_assert_eq!(stripped(&text), Ok(rows.into_iter().map(|(id, _)| id).collect()));
        }

        #[test]
        fn a_damaged_file_gives_only_valid_ids(bytes in mutated(SAMPLES)) {
            for id in parse(&bytes).unwrap_or_default() {
                let id = id.stripped();
                prop_assert!(!id.trim().is_empty() && id.len() <= MAX_ID_BYTES && !id.contains(char::is_control));
                prop_assert!(!is_heading(id));
            }
        }
    }
}
