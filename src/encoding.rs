//! Turns the bytes of a file into text: UTF-8, or UTF-16 with its byte order mark, as PowerShell writes it.
//!
//! Invalid bytes are refused. A replacement character could become part of an id or a payload.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};

#[cfg(feature = "cli")]
pub(crate) mod stream;

/// The byte order mark, which is no part of the text.
pub(crate) const MARK: char = '\u{feff}';

/// How compressed data begin, and what made them.
const COMPRESSED: [(&[u8], &str); 4] =
    [(b"\x1F\x8B", "gzip"), (b"\x28\xB5\x2F\xFD", "zstd"), (b"\xFD7zXZ", "xz"), (b"PK\x03\x04", "zip")];

const INVALID_UTF_16: &str = "is not valid UTF-16: save it as UTF-8";

/// For text that was decoded elsewhere, and for a line of files that were joined, each with its mark.
pub(crate) fn without_mark(text: &str) -> &str {
    text.trim_start_matches(MARK)
}

/// The error is a sentence without its subject, and says what to do.
pub(crate) fn decoded(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    if let Some((_, by)) = COMPRESSED.iter().find(|(begin, _)| bytes.starts_with(begin)) {
        return Err(format!("is compressed with {by}: decompress it first"));
    }

    let (encoding, mark_length) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let bytes = &bytes[mark_length..];
    match encoding.decode_without_bom_handling_and_without_replacement(bytes) {
        // The other half of its first letter is zero.
        Some(text) if text.bytes().take(2).any(|byte| byte == 0) => {
            Err("is UTF-16 without a byte order mark, or no text: save it as UTF-8".to_owned())
        }
        Some(text) => Ok(text),
        None if encoding == UTF_8 => {
            let valid = Encoding::utf8_valid_up_to(bytes);
            Err(match bytes[..valid].split(|byte| *byte == b'\n').count() {
                1 => format!("is not UTF-8 from byte {} on: save it as UTF-8", valid + 1),
                line => format!("is not UTF-8 in line {line}: save it as UTF-8"),
            })
        }
        None => Err(INVALID_UTF_16.to_owned()),
    }
}

/// The text of a PEM file, with each BEGIN at the start of a line. Parsers silently skip any other, as in files that
/// were joined without a newline, or each with its mark.
pub(crate) fn pem(bytes: &[u8]) -> Option<String> {
    const BEGIN: &str = "-----BEGIN ";

    let text = decoded(bytes).ok()?.replace(MARK, "");
    let lines = text.split(['\n', '\r']).map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let text: String = lines.map(|line| line.replace(BEGIN, &format!("\n{BEGIN}")) + "\n").collect();
    Some(text).filter(|text| text.contains(BEGIN) && !text.contains('\0'))
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn utf_16(order: fn(u16) -> [u8; 2], text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    #[test]
    fn text_is_read_as_editors_and_powershell_save_it() {
        let marked = "\u{feff}größe 🎁\n";
        for bytes in [
            without_mark(marked).into(),
            marked.into(),
            utf_16(u16::to_le_bytes, marked),
            utf_16(u16::to_be_bytes, marked),
        ] {
            assert_eq!(decoded(&bytes).unwrap(), "größe 🎁\n", "{bytes:?}");
        }
        assert_eq!(decoded(b"").unwrap(), "");
    }

    #[test]
    fn what_cannot_be_read_is_called_by_its_name() {
        for (bytes, named) in [
            (utf_16(u16::to_le_bytes, "{}"), "UTF-16 without a byte order mark"),
            (utf_16(u16::to_be_bytes, "{}"), "UTF-16 without a byte order mark"),
            (b"\xFF\xFEa\0b".to_vec(), "not valid UTF-16"),
            (b"\xFF\xFE\x3C\xD8a\0".to_vec(), "not valid UTF-16"),
            (b"\x1F\x8B\x08\x00".to_vec(), "gzip"),
            (b"gr\xF6\xDFe".to_vec(), "not UTF-8 from byte 3 on"),
            (b"id\ngr\xF6\xDFe".to_vec(), "not UTF-8 in line 2"),
        ] {
            assert!(decoded(&bytes).unwrap_err().contains(named), "{bytes:?}");
        }
    }
}
