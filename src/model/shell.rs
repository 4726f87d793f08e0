//! Quotes the names in a suggested command.

use std::fmt::Write as _;

/// One word for a POSIX shell or zsh, without characters that a terminal would obey when it is shown or pasted.
pub(crate) fn shell_word(text: &str) -> String {
    // `=` is not plain: zsh replaces a word such as `=ls` with the path of that program.
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.:/@%+,".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        return text.to_owned();
    }
    if !text.contains(is_obeyed) {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }

    let escaped = text.bytes().fold(String::new(), |mut escaped, byte| {
        let written = if is_plain(byte) { escaped.write_char(byte.into()) } else { write!(escaped, r"\x{byte:02x}") };
        written.expect("writing to a String succeeds");
        escaped
    });
    format!("$'{escaped}'")
}

/// Whether a terminal obeys this character instead of showing it: a control character, a mark of direction, or what
/// breaks a line or has no width. Joiners are shown, since emoji are made with them.
pub(crate) fn is_obeyed(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61C}' | '\u{200B}' | '\u{200E}' | '\u{200F}' | '\u{2028}'..='\u{202E}' | '\u{2066}'..='\u{2069}' | '\u{FEFF}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_a_quoted_word_as_the_original_text() {
        for text in
            ["order-42", "", "it's", "$(echo a) `echo b` *!", " a\n\u{1b}[2J\u{202e}b\\", "größe 注文", "~", "#1"]
        {
            let word = shell_word(text);
            assert!(!word.contains(is_obeyed), "{word}");
            let printed = std::process::Command::new("bash").args(["-c", &format!("printf %s {word}")]).output();
            assert_eq!(String::from_utf8(printed.unwrap().stdout).unwrap(), text);
        }
    }
}
