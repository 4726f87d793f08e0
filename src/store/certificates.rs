//! Notices renewed certificate files. The driver reads them only once for a pool's options.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The certificate and key files of a login, as they were when its options were made.
#[derive(Clone, Debug)]
pub(super) struct CertificateFiles {
    paths: Vec<PathBuf>,
    versions: Vec<Option<Version>>,
    checked_at: Instant,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Version {
    modified: SystemTime,
    bytes: u64,
}

impl CertificateFiles {
    pub(super) fn new(paths: Vec<PathBuf>) -> Self {
        Self { versions: versions(&paths), paths, checked_at: Instant::now() }
    }

    /// Looks at the files at most once a second.
    pub(super) fn have_changed(&mut self) -> bool {
        if self.checked_at.elapsed() < CHECK_INTERVAL {
            return false;
        }
        self.checked_at = Instant::now();
        // While a file is missing, its contents in memory are all that can work.
        versions(&self.paths).iter().zip(&self.versions).any(|(now, before)| now.is_some() && now != before)
    }
}

/// `None` for a file that is missing, and for a pipe, which cannot be read again.
fn versions(paths: &[PathBuf]) -> Vec<Option<Version>> {
    let version = |path: &PathBuf| {
        let metadata = path.metadata().ok().filter(std::fs::Metadata::is_file)?;
        Some(Version { modified: metadata.modified().ok()?, bytes: metadata.len() })
    };
    paths.iter().map(version).collect()
}
