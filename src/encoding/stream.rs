//! Input that is read line by line, since it may not fit into memory.
//!
//! `encoding_rs_io` does the same, but replaces invalid bytes.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding};

use super::INVALID_UTF_16;

/// Converts UTF-16 with its mark to UTF-8. Other input passes unchanged, so that [`decoded`](super::decoded) can
/// name the line of an invalid byte.
pub(crate) fn as_utf_8(mut input: impl BufRead + 'static) -> io::Result<Box<dyn BufRead>> {
    // Two bytes are the whole mark of UTF-16, and too few for that of UTF-8.
    let mut start = Vec::new();
    input.by_ref().take(2).read_to_end(&mut start)?;

    Ok(match Encoding::for_bom(&start) {
        Some((encoding, _)) => {
            let decoder = encoding.new_decoder_without_bom_handling();
            Box::new(BufReader::new(Utf16 { input, decoder, end: None }))
        }
        None => Box::new(Cursor::new(start).chain(input)),
    })
}

/// Needs the large buffer of a [`BufReader`], since it writes only whole characters.
struct Utf16<R> {
    input: R,
    decoder: Decoder,
    /// Why nothing follows the text that was decoded so far.
    end: Option<End>,
}

enum End {
    Complete,
    Invalid,
}

impl<R: BufRead> Read for Utf16<R> {
    fn read(&mut self, output: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.end {
                Some(End::Complete) => return Ok(0),
                Some(End::Invalid) => return Err(io::Error::other(format!("it {INVALID_UTF_16}"))),
                None => {}
            }

            let bytes = self.input.fill_buf()?;
            let is_last = bytes.is_empty();
            let (result, read, written) = self.decoder.decode_to_utf8_without_replacement(bytes, output, is_last);
            self.input.consume(read);

            self.end = match result {
                DecoderResult::Malformed(..) => Some(End::Invalid),
                DecoderResult::InputEmpty | DecoderResult::OutputFull => is_last.then_some(End::Complete),
            };
            if written > 0 {
                return Ok(written);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding::tests::utf_16;

    /// The input arrives one byte at a time.
    fn lines(bytes: Vec<u8>) -> impl Iterator<Item = io::Result<String>> {
        as_utf_8(BufReader::with_capacity(1, Cursor::new(bytes))).unwrap().lines()
    }

    #[test]
    fn utf_16_gives_the_lines_that_utf_8_gives() {
        let marked = "\u{feff}größe 🎁\r\nb";
        for bytes in ["größe 🎁\r\nb".into(), utf_16(u16::to_le_bytes, marked), utf_16(u16::to_be_bytes, marked)] {
            assert_eq!(lines(bytes).map(Result::unwrap).collect::<Vec<_>>(), ["größe 🎁", "b"]);
        }
    }

    #[test]
    fn invalid_utf_16_fails_its_own_line() {
        for invalid in [&b"b"[..], b"\x3C\xD8b\0\n\0"] {
            let mut lines = lines([b"\xFF\xFEa\0\n\0", invalid].concat());
            assert_eq!(lines.next().unwrap().unwrap(), "a");
            assert!(lines.next().unwrap().unwrap_err().to_string().contains("not valid UTF-16"));
        }
    }
}
