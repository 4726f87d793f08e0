//! `make demo` and `make test` name all that they lack, before they start or compile anything.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

/// What make prints on a machine with a shell's basic tools and these shell functions as programs.
fn refusal(arguments: &[&str], programs: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    for tool in ["bash", "basename", "cksum", "cut", "dirname", "make", "sed", "sleep"] {
        let path = std::env::var_os("PATH").unwrap();
        let found = std::env::split_paths(&path).map(|it| it.join(tool)).find(|it| it.exists());
        symlink(found.unwrap(), folder.path().join(tool)).unwrap();
    }
    let functions = folder.path().join("functions");
    fs::write(&functions, format!("uname() {{ echo Linux; }}; id() {{ echo 1000; }}; {programs}")).unwrap();
    let mut make = Command::new(folder.path().join("make"));
    make.args(arguments).arg(format!("PATH={}", folder.path().display()));
    make.env_clear().env("HOME", folder.path()).env("BASH_ENV", functions);
    let output = make.output().unwrap();
    assert!(!output.status.success() && output.stdout.is_empty(), "{output:?}");
    String::from_utf8(output.stderr).unwrap().split("make: ").next().unwrap().to_owned()
}

#[test]
fn both_commands_name_everything_in_one_message() {
    let expected = format!(
        "These prerequisites are missing:
  - Rust {} or newer
  - a C compiler
  - a running Docker with Compose, or Python 3.15 with venv
  - ps and kill
Install them, and try again in a new shell:
  sudo apt-get install gcc libc6-dev python3-venv procps
  curl --proto '=https' -sSf https://sh.rustup.rs | sh
",
        env!("CARGO_PKG_RUST_VERSION")
    );
    assert_eq!(refusal(&["demo"], ""), expected);
    assert_eq!(refusal(&["test"], ""), expected);
}

#[test]
fn rust_versions_are_compared_as_numbers() {
    let with = |version| refusal(&["demo"], &format!("cargo() {{ :; }}; rustc() {{ echo rustc {version} x; }}"));
    assert!(with("1.99.0").contains("or newer (found 1.99.0)"));
    assert!(!with("1.200.0-nightly").contains("Rust"));
}

#[test]
fn docker_replaces_python_only_while_it_runs() {
    assert!(!refusal(&["demo"], "docker() { true; }").contains("Python"));
    assert!(refusal(&["demo"], "docker() { false; }").contains("Python"));
}

#[test]
fn the_demo_with_metrics_also_needs_prometheus() {
    assert!(refusal(&["demo", "METRICS=1"], "").contains("procps prometheus\n"));
}

#[test]
fn python_is_found_by_its_versioned_name() {
    assert!(!refusal(&["demo"], "python3.15() { true; }").contains("Python"));
}
