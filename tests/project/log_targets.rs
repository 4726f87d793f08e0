//! A log filter that matched a line of 0.3.0 still matches it, wherever its code is now.

use std::path::Path;

use super::sources;

/// The target of the call that logs the text at this offset.
fn target(path: &Path, source: &str, offset: usize) -> String {
    let calls = ["debug!(", "info!(", "warn!(", "error!(", "repeated!("];
    let start = calls.iter().filter_map(|call| Some(source[..offset].rfind(call)? + call.len())).max().unwrap_or(0);
    let Some(arguments) = source[start..].trim_start().strip_prefix("target: ") else {
        let module = path.strip_prefix("src").unwrap().with_extension("");
        return format!("ordered_outbox::{}", module.to_str().unwrap().replace('/', "::"));
    };
    let definition = format!("const {}: &str = \"", arguments.split(',').next().unwrap());
    let parent = || std::fs::read_to_string(path.parent().unwrap().with_extension("rs")).unwrap();
    let defining = if source.contains(&definition) { source.to_owned() } else { parent() };
    defining.split_once(&definition).unwrap().1.split('"').next().unwrap().to_owned()
}

#[test]
fn released_lines_keep_their_targets() {
    let sources = sources(Path::new("src"));
    for (released, text) in include_str!("log_targets.txt").lines().map(|line| line.split_once('\t').unwrap()) {
        let is_logged = |(path, source): &(std::path::PathBuf, String)| {
            let offsets = source.match_indices(&format!("\"{text}")).map(|(offset, _)| offset).collect::<Vec<_>>();
            offsets.into_iter().any(|offset| target(path, source, offset).starts_with(released))
        };
        assert!(sources.iter().any(is_logged), "{released}: {text}");
    }
}
