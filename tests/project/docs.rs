//! The manual explains every log line and outage, and the files that it names exist.

use std::path::{Path, PathBuf};

fn read(path: &str) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Every string in backticks.
fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

fn rust_sources(folder: &Path, into: &mut String) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            rust_sources(&path, into);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            into.push_str(&std::fs::read_to_string(path).unwrap());
        }
    }
}

/// The README, CONTRIBUTING and every Markdown page under `docs/`.
fn documents() -> Vec<String> {
    let mut pages = vec!["README.md".to_owned(), "CONTRIBUTING.md".to_owned(), "tests/assumptions.md".to_owned()];
    let mut directories = vec![PathBuf::from("docs")];
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                directories.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path.to_str().unwrap().to_owned());
            }
        }
    }
    pages.sort();
    pages
}

/// Every string in double quotes between two markers.
fn strings_between<'a>(text: &'a str, from: &str, to: &str) -> Vec<&'a str> {
    let (_, rest) = text.split_once(from).unwrap();
    let (part, _) = rest.split_once(to).unwrap();
    part.split('"').skip(1).step_by(2).collect()
}

#[test]
fn every_trouble_of_a_destination_is_explained() {
    let guarantees = read("docs/reference/guarantees.md");
    let outcome = read("src/model/outcome.rs");
    let troubles = strings_between(&outcome, "pub const fn as_str(self)", "\n}\n");
    assert_eq!(troubles.len(), 10);
    for trouble in troubles {
        assert!(guarantees.contains(&format!("\n| `{trouble}` |")), "{trouble}");
    }
}

/// The lines that a source logs above `debug`: the last text of each call.
fn logged(source: &str) -> Vec<&str> {
    let calls = ["info!(", "warn!(", "error!(", "repeated!("];
    let begins = calls.iter().flat_map(|call| source.match_indices(call).map(|(at, call)| at + call.len()));
    begins
        .filter_map(|begin| {
            let (mut depth, mut in_text, mut text) = (1, None, None);
            for (at, c) in source[begin..].char_indices() {
                match (c, in_text) {
                    ('"', Some(from)) => (in_text, text) = (None, Some(&source[from..begin + at])),
                    ('"', None) => in_text = Some(begin + at + 1),
                    ('(', None) => depth += 1,
                    (')', None) => depth -= 1,
                    _ => {}
                }
                if depth == 0 {
                    break;
                }
            }
            text
        })
        .collect()
}

#[test]
fn every_line_that_is_logged_is_explained() {
    let logs = read("docs/reference/error-codes.md");
    let mut sources = String::new();
    rust_sources(Path::new("src"), &mut sources);
    let mut lines = logged(&sources);
    // a finding of the check, and what a macro was given
    lines.retain(|line| !line.contains('{') && !["lost lease"].contains(line));
    assert!(lines.len() > 28, "{lines:?}");
    for line in lines {
        let begins = line.split([':', ',', ';']).next().unwrap();
        let told = [format!("| `{begins}"), format!(", `{begins}")];
        assert!(told.iter().any(|told| logs.contains(told)), "{line}");
    }
}

#[test]
fn every_file_that_a_document_names_exists() {
    for document in &documents() {
        let text = read(document);
        for name in quoted(&text) {
            let of_ours = ["src/", "tests/", "docs/", "migrations/", "localstack/", "examples/", "benches/", ".ci/"];
            if of_ours.iter().any(|folder| name.starts_with(folder)) && !name.contains(['*', '<', ' ', '{']) {
                // localstack/env is written by localstack/up
                assert!(name == "localstack/env" || Path::new(name).exists(), "{document}: `{name}`");
            }
        }
    }
}

/// `outbox migrate --print` shows their comments, and a released migration is never edited.
#[test]
fn every_page_that_a_migration_names_exists() {
    let paths = std::fs::read_dir("migrations").unwrap().map(|entry| entry.unwrap().path());
    for migration in paths.filter(|path| path.is_file()) {
        let text = read(migration.to_str().unwrap());
        for word in text.split_whitespace().filter(|word| word.starts_with("docs/")) {
            let page = word.trim_end_matches(['.', ',']);
            assert!(Path::new(page).exists(), "{}: {page}", migration.display());
        }
    }
}
