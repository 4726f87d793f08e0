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

/// The identifiers and keywords outside string literals, case-folded unless quoted.
pub(super) fn words(sql: &str) -> Vec<String> {
    let is_word = |c: &char| c.is_alphanumeric() || ['_', '$'].contains(c);
    let (mut chars, mut words) = (sql.chars().peekable(), Vec::new());
    while let Some(first) = chars.next() {
        let mut word = String::new();
        if first == '\'' || first == '"' {
            while let Some(c) = chars.next().filter(|c| *c != first || chars.next_if_eq(&first).is_some()) {
                word.push(c);
            }
        } else if is_word(&first) {
            word.push(first);
            word.extend(std::iter::from_fn(|| chars.next_if(is_word)));
            word.make_ascii_lowercase();
        }
        if first != '\'' && !word.is_empty() {
            words.push(word);
        }
    }
    words
}

/// Whether the result can change as time passes.
pub(super) fn reads_clock(sql: &str) -> bool {
    let clocks = "now age current_date current_timestamp localtimestamp clock_timestamp statement_timestamp \
                  transaction_timestamp";
    words(sql).iter().any(|word| clocks.split(' ').any(|clock| clock == word))
}
