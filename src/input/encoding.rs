//! Text as editors, Windows and compressors leave it: what is read, and what is named.

/// Some editors put it in front of UTF-8, and it is no part of the text.
const MARK: &[u8] = b"\xEF\xBB\xBF";

/// How compressed data begin, and what made them.
const COMPRESSED: [(&[u8], &str); 4] =
    [(b"\x1F\x8B", "gzip"), (b"\x28\xB5\x2F\xFD", "zstd"), (b"\xFD7zXZ", "xz"), (b"PK\x03\x04", "zip")];

/// What follows the byte-order mark, if there is one.
pub(crate) fn without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(MARK).unwrap_or(bytes)
}

/// The text, if it is UTF-8. The error is a sentence without its subject, and says what to do.
pub(crate) fn decoded(bytes: &[u8]) -> Result<&str, String> {
    let bytes = without_mark(bytes);
    if let Some((_, by)) = COMPRESSED.iter().find(|(begin, _)| bytes.starts_with(begin)) {
        return Err(format!("is compressed with {by}: decompress it first"));
    }
    // its own mark, or a letter whose other half is zero
    if let [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] | [0, _, ..] | [_, 0, ..] = bytes {
        return Err("is UTF-16: save it as UTF-8".to_owned());
    }
    std::str::from_utf8(bytes)
        .map_err(|error| format!("is not UTF-8 from byte {} on: save it as UTF-8", error.valid_up_to() + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf_8_is_read_with_and_without_a_byte_order_mark() {
        for bytes in ["größe\n".as_bytes(), "\u{feff}größe\n".as_bytes()] {
            assert_eq!(decoded(bytes), Ok("größe\n"));
        }
        assert_eq!(decoded(b""), Ok(""));
    }

    #[test]
    fn what_is_no_utf_8_is_called_by_its_name() {
        let utf_16 = |order: fn(u16) -> [u8; 2], text: &str| text.encode_utf16().flat_map(order).collect::<Vec<_>>();
        for (bytes, named) in [
            (utf_16(u16::to_le_bytes, "\u{feff}{}"), "UTF-16"),
            (utf_16(u16::to_be_bytes, "\u{feff}{}"), "UTF-16"),
            (utf_16(u16::to_le_bytes, "{}"), "UTF-16"),
            (utf_16(u16::to_be_bytes, "{}"), "UTF-16"),
            (b"\x1F\x8B\x08\x00".to_vec(), "gzip"),
            (b"gr\xF6\xDFe".to_vec(), "not UTF-8 from byte 3 on"),
        ] {
            assert!(decoded(&bytes).unwrap_err().contains(named), "{bytes:?}");
        }
    }
}
