//! `localstack/up` lets Docker say how a pull goes, and why it fails.

use std::fs;
use std::process::Command;

/// A Docker that runs, has no image, and is refused by its registry. No Python is usable.
const MACHINE: &str = r#"
docker() {
    case "$*" in
        *"config --images"*) echo postgres:18 ;;
        "image inspect"*) return 1 ;;
        "pull postgres:18") echo "Downloading 1 of 9"; echo "toomanyrequests: rate limit" >&2; return 1 ;;
    esac
}
python3() { false; }; python3.15() { false; }
"#;

#[test]
fn a_refused_pull_shows_dockers_progress_and_error() {
    let folder = tempfile::tempdir().unwrap();
    let functions = folder.path().join("functions");
    fs::write(&functions, MACHINE).unwrap();
    let mut up = Command::new("localstack/up");
    up.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
    let output = up.env("BASH_ENV", functions).env("ORDERED_OUTBOX_CACHE", folder.path()).output().unwrap();

    assert!(!output.status.success());
    assert_eq!(String::from_utf8(output.stdout).unwrap(), "Pulling postgres:18 ...\nDownloading 1 of 9\n");
    assert_eq!(
        String::from_utf8(output.stderr).unwrap(),
        "toomanyrequests: rate limit\nlocalstack: Docker could not pull the images; fix its error above, install \
         Python 3.15, or set DATABASE_URL and AWS_ENDPOINT_URL.\n"
    );
}
