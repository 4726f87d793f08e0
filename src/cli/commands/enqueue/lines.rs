//! JSON lines, read a chunk at a time: memory stays bounded whatever comes.

use std::io::{BufRead, Read as _};

use super::line::message;
use crate::config::input::payload::MAX_BYTES;
use crate::encoding::decoded;
use crate::message::NewMessage;

/// A chunk ends after the line that fills it.
const CHUNK_BYTES: usize = 16 << 20;

/// A line that cannot be taken.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct LineError {
    /// Its number, from 1.
    pub(crate) line: u64,
    /// What is wrong with it.
    pub(crate) reason: String,
}

/// Messages of lines that follow each other.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Chunk {
    /// The messages, in order.
    pub(crate) messages: Vec<NewMessage>,
    /// The line of each.
    lines: Vec<u64>,
    /// The last line read.
    pub(crate) last_line: u64,
}

impl Chunk {
    /// The line of a message.
    pub(crate) fn line_of(&self, index: usize) -> u64 {
        self.lines.get(index).copied().unwrap_or(self.last_line)
    }

    /// `7 to 9`.
    pub(crate) fn range(&self) -> String {
        format!("{} to {}", self.line_of(0), self.last_line)
    }
}

/// Reads messages, one per line. Blank lines count and mean nothing.
pub(crate) struct Lines<R> {
    input: R,
    line: u64,
    skip: u64,
    buffer: Vec<u8>,
}

impl<R: BufRead> Lines<R> {
    /// Reads from `input`, passing over its first `skip` lines.
    pub(crate) const fn new(input: R, skip: u64) -> Self {
        Self { input, line: 0, skip, buffer: Vec::new() }
    }

    /// Up to `most` messages; `None` at the end.
    pub(crate) fn next_chunk(&mut self, most: usize) -> Result<Option<Chunk>, LineError> {
        let mut chunk = Chunk { messages: Vec::new(), lines: Vec::new(), last_line: 0 };
        let mut bytes = 0;
        while chunk.messages.len() < most && bytes < CHUNK_BYTES && self.read_line()? {
            // This also drops the mark in front of each of several files that were joined.
            let line = decoded(&self.buffer).map_err(|reason| self.refused(format!("it {reason}")))?;
            let line = line.trim_ascii();
            if line.is_empty() {
                continue;
            }
            bytes += self.buffer.len();
            chunk.messages.push(message(line).map_err(|reason| self.refused(reason))?);
            chunk.lines.push(self.line);
        }
        chunk.last_line = self.line;
        Ok((!chunk.messages.is_empty()).then_some(chunk))
    }

    /// Reads the next line into the buffer; `false` at the end.
    fn read_line(&mut self) -> Result<bool, LineError> {
        while self.line < self.skip {
            // never buffered: the line to pass over may be the one that was too long
            if self.input.skip_until(b'\n').map_err(|error| self.unreadable(&error))? == 0 {
                return Ok(false);
            }
            self.line += 1;
        }
        self.buffer.clear();
        let mut bounded = self.input.by_ref().take(MAX_BYTES + 1);
        let read = bounded.read_until(b'\n', &mut self.buffer).map_err(|error| self.unreadable(&error))?;
        if read == 0 {
            return Ok(false);
        }
        self.line += 1;
        if read as u64 > MAX_BYTES {
            return Err(self.refused(format!("it is longer than {} MiB: the SQS limit is 1 MiB", MAX_BYTES >> 20)));
        }
        Ok(true)
    }

    const fn refused(&self, reason: String) -> LineError {
        LineError { line: self.line, reason }
    }

    fn unreadable(&self, error: &std::io::Error) -> LineError {
        LineError { line: self.line + 1, reason: format!("the input cannot be read: {error}") }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufReader, Cursor};

    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;

    const GOOD: &str = r#"{"aggregate_type":"order","aggregate_id":"order-1","event_type":"e","payload":{"a" : 1.10}}"#;

    fn reader(text: &str, skip: u64) -> Lines<Cursor<Vec<u8>>> {
        Lines::new(Cursor::new(text.as_bytes().to_vec()), skip)
    }

    #[test]
    fn chunks_follow_each_other_and_blank_lines_count() {
        let mut lines = reader(&format!("{GOOD}\n\n{GOOD}\r\n{GOOD}"), 0);
        let first = lines.next_chunk(2).unwrap().unwrap();
        assert_eq!((first.messages.len(), first.lines.clone(), first.last_line), (2, vec![1, 3], 3));
        assert_eq!(lines.next_chunk(2).unwrap().unwrap().lines, [4]);
        assert_eq!(lines.next_chunk(2), Ok(None));
    }

    #[test]
    fn a_payload_is_taken_as_the_text_it_is() {
        let chunk = reader(GOOD, 0).next_chunk(9).unwrap().unwrap();
        assert_eq!(chunk.messages[0].payload, r#"{"a" : 1.10}"#);
    }

    #[test]
    fn skipped_lines_are_not_even_parsed() {
        let mut lines = reader(&format!("nonsense\n{}\n{GOOD}\n", "x".repeat(MAX_BYTES as usize + 7)), 2);
        assert_eq!(lines.next_chunk(9).unwrap().unwrap().lines, [3]);
        assert_eq!(reader(GOOD, 5).next_chunk(9), Ok(None));
    }

    #[test]
    fn a_chunk_of_long_lines_ends_early() {
        let line = format!("{}{GOOD}\n", " ".repeat(7 << 20));
        let mut lines = reader(&line.repeat(4), 0);
        assert_eq!(lines.next_chunk(1_000).unwrap().unwrap().lines, [1, 2, 3]);
        assert_eq!(lines.next_chunk(1_000).unwrap().unwrap().lines, [4]);
    }

    #[test]
    fn a_line_of_fifty_megabytes_is_refused_without_being_held() {
        let mut lines = Lines::new(BufReader::new(std::io::repeat(b'x').take(50_000_000)), 0);
        let error = lines.next_chunk(9).unwrap_err();
        assert_eq!(error, LineError { line: 1, reason: "it is longer than 8 MiB: the SQS limit is 1 MiB".into() });
        assert!(lines.buffer.capacity() < 20_000_000);
    }

    /// JSON with numbers of any length and notation, and blanks where they may be.
    fn json() -> impl Strategy<Value = String> {
        let number = "-?(0|[1-9][0-9]{0,40})(\\.[0-9]{1,40})?([eE][+-]?[0-9]{1,3})?";
        let leaf = prop_oneof![3 => number, 1 => "\"([a-z é🎁:,{}]|\\\\[\"\\\\/nt]|\\\\u00[2-7][0-9a-fA-F]){0,9}\"", 1 => "true|null"];
        leaf.prop_recursive(3, 20, 4, |inner| {
            prop_oneof![
                (vec(inner.clone(), 0..4), "[ \t]{0,2}")
                    .prop_map(|(items, blank)| { format!("[{blank}{}{blank}]", items.join(&format!("{blank},"))) }),
                (btree_map("[a-d]", inner, 0..4), "[ \t]{0,2}").prop_map(|(members, blank)| {
                    let members: Vec<_> =
                        members.iter().map(|(key, value)| format!("\"{key}\"{blank}:{value}")).collect();
                    format!("{{{}{blank}}}", members.join(&format!(",{blank}")))
                }),
            ]
        })
    }

    /// The payloads that are read with their lines, `most` at a time, and what ended it.
    fn read(text: &str, skip: u64, most: usize) -> (Vec<(u64, String)>, Result<(), LineError>) {
        let (mut lines, mut read) = (reader(text, skip), Vec::new());
        loop {
            match lines.next_chunk(most) {
                Ok(Some(chunk)) => {
                    assert!(chunk.messages.len() <= most);
                    read.extend(chunk.lines.into_iter().zip(chunk.messages.into_iter().map(|message| message.payload)));
                }
                Ok(None) => return (read, Ok(())),
                Err(error) => return (read, Err(error)),
            }
        }
    }

    proptest! {
        #[test]
        fn no_character_of_a_payload_changes(payload in json()) {
            let line = format!(r#"{{"event_type":"e","payload": {payload} ,"aggregate_id":"a","aggregate_type":"t"}}"#);
            prop_assert_eq!(read(&line, 0, 1), (vec![(1, payload)], Ok(())));
        }

        #[test]
        fn however_many_are_read_at_a_time_each_message_has_its_own_line(
            lines in vec(prop::option::of(json()), 0..9),
            end in "\r?\n",
            (skip, most) in (0u64..10, 1usize..5),
        ) {
            let line = |payload: &Option<String>| {
                let payload = payload.as_ref()?;
                Some(format!(r#"{{"aggregate_type":"t","aggregate_id":"a","event_type":"e","payload":{payload}}}"#))
            };
            let text = lines.iter().map(|payload| line(payload).unwrap_or_default()).collect::<Vec<_>>().join(&end);
            let expected = (1..).zip(lines).filter_map(|(number, payload)| Some((number, payload?)));
            prop_assert_eq!(read(&text, skip, most), (expected.filter(|(line, _)| *line > skip).collect(), Ok(())));
        }

        #[test]
        fn an_invalid_line_is_named_and_reading_can_resume(
            before in 0usize..4,
            // a mark alone is a blank line
            bad in "[^\\s\u{feff}][^\n]{0,40}|\\{\"[a-z_]{0,9}\":[^\n]{0,20}\\}",
        ) {
            let text = format!("{}{bad}\n{GOOD}\n", format!("{GOOD}\n").repeat(before));
            let (_, end) = read(&text, 0, 1);
            let line = end.unwrap_err().line;
            prop_assert_eq!(line, before as u64 + 1);
            let (rest, end) = read(&text, line, 1);
            prop_assert_eq!((rest.len(), end), (1, Ok(())));
        }
    }
}
