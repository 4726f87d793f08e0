//! The statements that change a message's status, found in the sources.

use std::fs;
use std::path::Path;

/// One such statement.
pub struct Transition {
    /// Its file name, without `.sql`.
    pub name: String,
    first_line: String,
}

impl Transition {
    /// Whether this is its text, as written or as composed.
    pub fn is(&self, sql: &str) -> bool {
        sql.lines().next() == Some(&self.first_line)
    }
}

/// Fails unless a suite covers every transition.
#[track_caller]
pub fn assert_all(is_covered: impl Fn(&Transition) -> bool) {
    let mut all = Vec::new();
    find(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../src"), &mut all);
    assert!(all.len() >= 12, "only {} transitions were found", all.len());
    let missing: Vec<_> = all.iter().filter(|it| !is_covered(it)).map(|it| &it.name).collect();
    assert!(missing.is_empty(), "these statements change a status, and are not covered: {missing:?}");
}

fn find(folder: &Path, all: &mut Vec<Transition>) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            find(&path, all);
        } else if path.extension().is_some_and(|extension| extension == "sql") {
            let sql = fs::read_to_string(&path).unwrap();
            if sets_status(&sql) {
                let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
                all.push(Transition { name, first_line: sql.lines().next().unwrap().to_owned() });
            }
        }
    }
}

fn sets_status(sql: &str) -> bool {
    let sql = sql.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut assignments = sql.split("UPDATE outbox ").skip(1).map(|update| update.split(" WHERE o.").next().unwrap());
    assignments.any(|set| ["SET status =", ", status =", "{{ lease("].iter().any(|sign| set.contains(sign)))
}
