//! Writes and scans SQL text.

/// A string literal.
pub(super) fn literal(text: &str) -> String {
    let quoted = text.replace('\'', "''");
    if text.contains('\\') { format!("E'{}'", quoted.replace('\\', "\\\\")) } else { format!("'{quoted}'") }
}

/// An array of string literals.
pub(super) fn array(texts: &[&str]) -> String {
    format!("ARRAY[{}]", texts.iter().map(|text| literal(text)).collect::<Vec<_>>().join(", "))
}

/// Each word, quoted identifier and string literal: its offset, its first character and its content.
fn tokens(sql: &str) -> Vec<(usize, char, String)> {
    let is_word = |c: &char| c.is_alphanumeric() || ['_', '$'].contains(c);
    let (mut chars, mut tokens) = (sql.char_indices().peekable(), Vec::new());
    while let Some((offset, first)) = chars.next() {
        let mut next_if = |is_wanted: &dyn Fn(&char) -> bool| chars.next_if(|(_, c)| is_wanted(c)).map(|(_, c)| c);
        let mut word = String::new();
        if first == '\'' || first == '"' {
            while let Some(c) = next_if(&|_| true).filter(|c| *c != first || next_if(&|c| *c == first).is_some()) {
                word.push(c);
            }
        } else if is_word(&first) {
            word.push(first);
            word.extend(std::iter::from_fn(|| next_if(&is_word)));
            word.make_ascii_lowercase();
        }
        if !word.is_empty() {
            tokens.push((offset, first, word));
        }
    }
    tokens
}

/// The identifiers and keywords outside string literals, case-folded unless quoted.
pub(super) fn words(sql: &str) -> Vec<String> {
    tokens(sql).into_iter().filter(|(_, first, _)| *first != '\'').map(|(.., word)| word).collect()
}

/// The contents of the string literals.
pub(super) fn literals(sql: &str) -> Vec<String> {
    tokens(sql).into_iter().filter(|(_, first, _)| *first == '\'').map(|(.., text)| text).collect()
}

/// The offsets at which the clock is read.
fn clocks(sql: &str) -> Vec<usize> {
    let clocks = "now age current_date current_timestamp localtimestamp clock_timestamp statement_timestamp \
                  transaction_timestamp";
    let is_clock = |first: char, word: &str| first.is_alphabetic() && clocks.split(' ').any(|clock| clock == word);
    tokens(sql).into_iter().filter(|(_, first, word)| is_clock(*first, word)).map(|(offset, ..)| offset).collect()
}

/// Whether the result can change as time passes.
pub(super) fn reads_clock(sql: &str) -> bool {
    !clocks(sql).is_empty()
}

/// The condition as it will be after the interval `span`. Where the sum does not fit, as in
/// `due - now()`, the result is invalid SQL.
pub(super) fn shift_clock(sql: &str, span: &str) -> String {
    let mut shifted = sql.to_owned();
    for offset in clocks(sql).into_iter().rev() {
        shifted.insert_str(offset, &format!(" interval '{span}' + "));
    }
    shifted
}
