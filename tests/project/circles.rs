//! No import cycles between files. A module and the files in its folder may use each other.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::sources;

type Module = Vec<String>;

/// Every path that begins at this text, which may be a group: `a::{b, c::D}`.
pub(crate) fn paths(text: &str) -> Vec<Module> {
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let name: String = text.chars().take_while(|c| is_name(*c)).collect();
    let Some(group) = text.strip_prefix('{') else {
        let rest = text[name.len()..].strip_prefix("::");
        let further = rest.map_or_else(Vec::new, paths);
        if further.is_empty() {
            return vec![vec![name]];
        }
        return further.into_iter().map(|path| [vec![name.clone()], path].concat()).collect();
    };
    let (mut depth, mut begins, mut found) = (0, 0, Vec::new());
    for (at, c) in group.char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth > 0 => depth -= 1,
            ',' | '}' if depth == 0 => {
                found.extend(paths(group[begins..at].trim()));
                begins = at + 1;
                if c == '}' {
                    break;
                }
            }
            _ => {}
        }
    }
    found
}

/// A source without comments, and without public re-exports, which only give an item another path.
pub(crate) fn code(text: &str) -> String {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n");
    let mut parts = lines.split("pub use ");
    parts.next().into_iter().chain(parts.filter_map(|part| Some(part.split_once(';')?.1))).collect()
}

/// What each module below `root` uses, by the files of modules.
fn uses(root: &Path) -> BTreeMap<Module, BTreeSet<Module>> {
    let mut texts = BTreeMap::new();
    for (path, text) in sources(root) {
        let below = path.strip_prefix(root).unwrap().with_extension("");
        if below.ends_with("preflight_tests") {
            continue;
        }
        let module: Module = below.iter().map(|part| part.to_str().unwrap().to_owned()).collect();
        let is_root = ["lib", "main"].contains(&module.last().unwrap().as_str());
        let code = text.split("#[cfg(test)]\nmod tests").next().unwrap();
        let code = code.split("#[cfg(test)]\npub(super) mod tests").next().unwrap();
        texts.insert(if is_root { Vec::new() } else { module }, self::code(code));
    }
    let file_of = |mut path: Module| {
        while !texts.contains_key(&path) {
            path.pop();
        }
        path
    };
    let used_by = |module: &Module, text: &str| {
        let from_root = text.match_indices("crate::").flat_map(|(at, word)| paths(&text[at + word.len()..]));
        let beside = text.match_indices("super::").filter(|(at, _)| !text[..*at].ends_with("super::"));
        let beside = beside.flat_map(|(at, _)| {
            let rest = text[at..].trim_start_matches("super::");
            let up = (text.len() - at - rest.len()) / "super::".len();
            let above = module[..module.len().saturating_sub(up)].to_vec();
            paths(rest).into_iter().map(move |path| [above.clone(), path].concat())
        });
        let found = from_root.chain(beside).map(file_of);
        let is_elsewhere = |other: &Module| !other.starts_with(module) && !module.starts_with(other);
        found.filter(|other| is_elsewhere(other)).collect::<BTreeSet<_>>()
    };
    texts.iter().map(|(module, text)| (module.clone(), used_by(module, text))).collect()
}

/// A way from a module back to itself.
fn circle(uses: &BTreeMap<Module, BTreeSet<Module>>) -> Option<Vec<String>> {
    uses.keys().find_map(|start| {
        let mut ways = vec![vec![start]];
        let mut seen = BTreeSet::new();
        while let Some(way) = ways.pop() {
            for next in &uses[*way.last().unwrap()] {
                if next == start {
                    return Some(way.iter().map(|module| module.join("::")).collect());
                }
                if seen.insert(next) {
                    ways.push([&way[..], &[next]].concat());
                }
            }
        }
        None
    })
}

#[test]
fn no_files_import_each_other() {
    for (root, least) in [("src", 100), ("examples/demo", 15), ("benches/soak", 3)] {
        let uses = uses(Path::new(root));
        let arrows: usize = uses.values().map(BTreeSet::len).sum();
        assert!(arrows >= least, "{root}: only {arrows} uses were found");
        assert_eq!(circle(&uses), None, "{root}");
    }
}

#[test]
fn a_circle_is_found_through_groups_and_other_files() {
    assert_eq!(paths("a::{b, c::{D, e::F}}; x"), [vec!["a", "b"], vec!["a", "c", "D"], vec!["a", "c", "e", "F"]]);
    let module = |name: &str| vec![name.to_owned()];
    let uses = [("a", vec!["b"]), ("b", vec!["c", "d"]), ("c", vec![]), ("d", vec!["a"])];
    let uses = uses.map(|(name, used)| (module(name), used.into_iter().map(module).collect()));
    assert_eq!(circle(&uses.into_iter().collect()).unwrap(), ["a", "b", "d"]);
}
