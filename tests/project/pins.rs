//! The dependencies of a release, and of the local servers, change only with a commit.

use std::fs::{read_dir, read_to_string};
use std::process::Command;

/// The name and version of each package that a build compiles.
fn packages(selection: &[&str]) -> Vec<(String, String)> {
    let tree = ["tree", "--locked", "--prefix=none"];
    let output = Command::new(env!("CARGO")).args(tree).args(selection).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let printed = String::from_utf8(output.stdout).unwrap();
    let lines = printed.lines().filter_map(|line| line.split_once(" v"));
    lines.map(|(name, rest)| (name.to_owned(), rest.split(' ').next().unwrap().to_owned())).collect()
}

/// `--locked` accepts a package that is not locked, if only a dependency's feature on the command line needs it.
#[test]
fn every_crate_of_a_release_is_locked() {
    let makefile = read_to_string("Makefile").unwrap();
    let features = makefile.lines().find_map(|line| line.strip_prefix("DIST_FEATURES := ")).unwrap();
    let lock = read_to_string("Cargo.lock").unwrap();
    let released = packages(&["--edges=no-dev", "--features", features]);
    assert!(released.iter().any(|(name, _)| name == "openssl-src"), "{released:?}");
    for (name, version) in released {
        assert!(
            lock.contains(&format!("name = \"{name}\"\nversion = \"{version}\"\n")),
            "Cargo.lock lacks {name} {version}: name the feature that needs it in tests/features/Cargo.toml"
        );
    }
}

#[test]
fn no_development_build_compiles_openssl() {
    assert!(packages(&["--workspace", "--all-features"]).iter().all(|(name, _)| name != "openssl-src"));
}

#[test]
fn every_action_is_pinned_to_a_commit() {
    for entry in read_dir(".github/workflows").unwrap() {
        let workflow = read_to_string(entry.unwrap().path()).unwrap();
        for (_, action) in workflow.lines().filter_map(|line| line.split_once(" uses: ")) {
            let commit = action.split(['@', ' ']).nth(1).unwrap_or_default();
            let is_commit = commit.len() == 40 && commit.bytes().all(|byte| byte.is_ascii_hexdigit());
            assert!(is_commit && action.contains(" # v"), "{action}: write NAME@COMMIT # VERSION");
        }
    }
}

#[test]
fn the_pins_of_localstack_are_current() {
    let wanted = read_to_string("localstack/requirements.in").unwrap().to_lowercase();
    let pinned = read_to_string("localstack/requirements.txt").unwrap();
    for (package, version) in wanted.lines().filter_map(|line| line.split_once("==")) {
        let name = package.split('[').next().unwrap();
        let pin = format!("{name}=={version}");
        assert!(
            pinned.split_whitespace().any(|word| word == pin),
            "localstack/requirements.txt lacks {pin}: run the command at its top"
        );
    }
}
