//! `tests/slow.txt` agrees with the tests, and those with short timeouts run alone.

use std::path::Path;

use crate::sources;

/// The program and the part of a name in each line.
fn lines() -> Vec<[String; 2]> {
    let text = std::fs::read_to_string("tests/slow.txt").unwrap();
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.split(' ').map(str::to_owned).collect::<Vec<_>>().try_into().unwrap()).collect()
}

/// Each file under `tests/`, as `program::module`, with its source.
fn modules() -> impl Iterator<Item = (String, String)> {
    sources(Path::new("tests")).into_iter().map(|(path, source)| {
        (path.strip_prefix("tests").unwrap().with_extension("").to_str().unwrap().replace('/', "::"), source)
    })
}

/// Each function, as `program::module::name`, with its source.
fn functions() -> Vec<(String, String)> {
    let mut functions = Vec::new();
    for (module, source) in modules() {
        for function in source.split("fn ").skip(1) {
            functions.push((format!("{module}::{}", function.split('(').next().unwrap()), function.to_owned()));
        }
    }
    functions
}

fn selects([program, part]: &[String; 2], function: &str) -> bool {
    function.strip_prefix(&format!("{program}::")).is_some_and(|name| name.contains(part))
}

#[test]
fn every_line_selects_a_test() {
    let mut names: Vec<_> = functions().into_iter().map(|(name, _)| name).collect();
    // A macro that defines tests has their names at the start of its lines.
    for (module, source) in modules().filter(|(_, source)| source.contains("fn $")) {
        names.extend(source.lines().map(|line| format!("{module}::{}", line.trim())));
    }
    for line in lines() {
        assert!(names.iter().any(|name| selects(&line, name)), "{line:?} selects no test");
    }
}

/// Recognizes the usual forms, such as `publish_timeout: Duration::from_millis(50)` and `100 * MS`.
fn sets_a_short_timeout(line: &str) -> bool {
    let line = line.to_lowercase();
    let mut values = ["publish_timeout", "shutdown_grace", "lease:"].iter().filter_map(|name| line.split_once(name));
    values.any(|(_, value)| {
        let value = value.split(',').next().unwrap().replace('_', "");
        let number = value.split(|c: char| !c.is_ascii_digit()).find_map(|digits| digits.parse::<u32>().ok());
        (value.contains("frommillis(") || value.contains("* ms")) && number.is_some_and(|ms| ms < 1_000)
    })
}

#[test]
fn a_test_with_a_timeout_under_a_second_runs_alone() {
    let mut short = functions();
    short.retain(|(name, source)| !name.starts_with("project::") && source.lines().any(sets_a_short_timeout));
    assert!(!short.is_empty());

    // A helper function may set the timeout if every test of its module runs alone.
    let all_run_alone =
        |source: &str| source.matches("run_alone();").count() >= source.matches("::test").count().max(1);
    let modules: Vec<_> = modules().filter(|(_, source)| all_run_alone(source)).map(|(module, _)| module).collect();

    for (name, source) in short {
        let (module, _) = name.rsplit_once("::").unwrap();
        let is_alone = source.contains("run_alone();") || modules.iter().any(|it| it == module);
        assert!(is_alone, "{name} can fail on busy cores: give it a longer timeout, or call `run_alone`");
    }
}
