//! What holds for the project itself: its sources and its documents. Needs no services.

use std::path::{Path, PathBuf};

mod architecture;
mod benchmarks;
mod builds;
mod circles;
mod clients;
mod docs;
mod pins;
mod prerequisites;
mod pulling;
#[cfg(all(feature = "console", feature = "internals", feature = "kafka"))]
mod reference;
mod suites;

/// Every Rust file below a folder, with its text.
fn sources(folder: &Path) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push((path.clone(), std::fs::read_to_string(&path).unwrap()));
        }
    }
    found
}
