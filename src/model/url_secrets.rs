//! Removes passwords and queries from the URLs that an error quotes, as those of HTTP clients do.
//!
//! A URL parser cannot do this, since the URL stands in prose, and may be relative or escaped as JSON.

const REMOVED: &str = "***";

/// These follow a URL in prose or in escaped JSON, and so are not taken for its end.
const TRAILING: [char; 8] = [')', ']', '}', ',', '.', ';', ':', '\\'];

pub(crate) fn without_url_secrets(text: &str) -> String {
    let is_delimiter = |c: char| c.is_whitespace() || "\"'`<>".contains(c);
    let cleaned = text.split_inclusive(is_delimiter).map(|piece| {
        let word = piece.trim_end_matches(is_delimiter).trim_end_matches(TRAILING);
        without_query(&without_credentials(word)) + &piece[word.len()..]
    });
    cleaned.collect()
}

/// A token can stand in place of the user's name, so that goes too.
fn without_credentials(word: &str) -> String {
    let Some(start) = ["://", r":\/\/"].iter().find_map(|slashes| Some(word.find(slashes)? + slashes.len())) else {
        return word.to_owned();
    };
    let authority = word[start..].split('/').next().unwrap_or_default();
    match authority.rfind('@') {
        Some(at) => format!("{}{REMOVED}{}", &word[..start], &word[start + at..]),
        None => word.to_owned(),
    }
}

fn without_query(word: &str) -> String {
    match word.split_once('?') {
        Some((path, query)) if path.contains('/') && !query.is_empty() => format!("{path}?{REMOVED}"),
        _ => word.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_url_loses_its_query_and_its_credentials() {
        for (error, left) in [
            ("for url (https://pay.test/v1?apikey=s3&a=1): reset", "for url (https://pay.test/v1?***): reset"),
            (
                "Max retries exceeded with url: /charge?key=s3 (Caused",
                "Max retries exceeded with url: /charge?*** (Caused",
            ),
            ("postgres://ann:p@s3@db:5432/shop is down", "postgres://***@db:5432/shop is down"),
            (r#"{"url":"https:\/\/s3@pay.test\/?k=s3","n":1}"#, r#"{"url":"https:\/\/***@pay.test\/?***","n":1}"#),
            (r#"\"http://h/?s3\" failed"#, r#"\"http://h/?***\" failed"#),
        ] {
            assert_eq!(without_url_secrets(error), left);
        }
    }

    #[test]
    fn other_text_stays_whole() {
        for error in ["is it up/down? no", "add `?sslmode=require`", "https://h:8443/users/ann@shop.test", "a@b: 1/2."]
        {
            assert_eq!(without_url_secrets(error), error);
        }
    }

    proptest! {
        #[test]
        fn a_second_pass_changes_nothing(text in "\\PC*|[a:/@?\\\\ ).ä]*") {
            let once = without_url_secrets(&text);
            prop_assert_eq!(without_url_secrets(&once), once);
        }
    }
}
