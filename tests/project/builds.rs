//! `make demo` and `make test` share their compiled dependencies, and tests start through the runner.

use std::collections::BTreeSet;
use std::process::Command;

/// Each dependency with its features, such as `either v1.19.0 [std,use_std]`.
fn dependencies(selection: &[&str]) -> BTreeSet<String> {
    let tree = ["tree", "--locked", "--prefix=none", "--format={p} [{f}]"];
    let output = Command::new(env!("CARGO")).args(tree).args(selection).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let printed = String::from_utf8(output.stdout).unwrap();
    let lines = printed.lines().map(|line| line.trim_end_matches(" (*)"));
    lines.filter(|line| !line.is_empty() && !line.starts_with("ordered-outbox ")).map(str::to_owned).collect()
}

#[test]
fn the_demos_dependencies_have_the_features_of_the_tests() {
    let of_tests = dependencies(&["--all-features"]);
    let of_demo =
        dependencies(&["--package=ordered-outbox", "--package=test-features", "--features=demo", "--edges=no-dev"]);
    assert!(of_demo.iter().any(|dependency| dependency.starts_with("tokio ")), "{of_demo:?}");
    for dependency in of_demo {
        let (package, _) = dependency.split_once('[').unwrap();
        let in_tests: Vec<_> = of_tests.iter().filter(|other| other.starts_with(package)).collect();
        assert!(
            in_tests.contains(&&dependency),
            "the demo compiles {dependency}, but the tests {in_tests:?}: add the features to tests/features/Cargo.toml"
        );
    }
}

/// The runner knows a test by its path, which is Cargo's to change. It always sets this variable.
#[test]
fn tests_get_the_environment_that_keeps_them_out_of_aws() {
    assert!(std::env::var_os("RUST_TEST_THREADS").is_some(), "tests/support/runner does not recognize this program");
}
