//! A credentials file that is reloaded while requests use it.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::WebhookError;
use super::sections::{self, ByOrigin, Entries};
use crate::encoding::decoded;
use crate::telemetry::repeated::{LogRateLimiter, repeated};

const MAX_BYTES: u64 = 64 << 10;
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// How long a request waits for a reload before it uses the previous content.
pub(super) const RELOAD_WAIT: Duration = Duration::from_millis(200);

pub(super) struct WatchedFile<T> {
    path: PathBuf,
    origins: BTreeSet<String>,
    state: Mutex<State<T>>,
    /// Makes concurrent requests wait for a reload: after an idle hour, a token may have expired.
    reloading: tokio::sync::Mutex<()>,
    failures: LogRateLimiter,
}

struct State<T> {
    text: String,
    entries: ByOrigin<T>,
    /// `None` during a reload, and for a pipe, which can be read only once.
    reload_at: Option<Instant>,
}

impl<T: Entries> WatchedFile<T> {
    pub(super) fn open(path: &Path, origins: BTreeSet<String>) -> Result<Self, WebhookError> {
        let (text, entries) = load(path, &origins)?;
        let reload_at = path.is_file().then(|| Instant::now() + RELOAD_INTERVAL);
        Ok(Self {
            path: path.to_owned(),
            origins,
            state: Mutex::new(State { text, entries, reload_at }),
            reloading: tokio::sync::Mutex::default(),
            failures: LogRateLimiter::default(),
        })
    }

    /// The latest valid entries for this origin.
    pub(super) async fn get(self: &Arc<Self>, origin: &str) -> Arc<T> {
        let _reloading = self.reloading.lock().await;
        if self.state().reload_at.take_if(|at| *at <= Instant::now()).is_some() {
            let file = Arc::clone(self);
            timeout(RELOAD_WAIT, tokio::task::spawn_blocking(move || file.reload())).await.ok();
        }
        self.state().entries.get(origin).cloned().unwrap_or_default()
    }

    /// What may be misread in the current content.
    pub(super) fn warning(&self) -> Option<String> {
        self.warning_of(&self.state().text)
    }

    fn warning_of(&self, text: &str) -> Option<String> {
        Some(invalid(T::FILE, &self.path, &sections::misreading(text)?).to_string())
    }

    fn reload(&self) {
        let loaded = load(&self.path, &self.origins);
        let mut state = self.state();
        state.reload_at = Some(Instant::now() + RELOAD_INTERVAL);
        match loaded {
            Ok((text, _)) if text == state.text => {}
            Ok(changed) => {
                (state.text, state.entries) = changed;
                tracing::info!(path = %self.path.display(), "reloaded a webhook file");
                if let Some(warning) = self.warning_of(&state.text) {
                    tracing::warn!(warning, "a webhook file may be misread");
                }
            }
            Err(error) => {
                repeated!(self.failures, warn, %error, "cannot reload a webhook file; keeping its previous content");
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> fmt::Debug for WatchedFile<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.fmt(f)
    }
}

fn load<T: Entries>(path: &Path, origins: &BTreeSet<String>) -> Result<(String, ByOrigin<T>), WebhookError> {
    let loaded = read(path).and_then(|text| sections::parse(&text, origins).map(|entries| (text, entries)));
    loaded.map_err(|problem| invalid(T::FILE, path, &problem))
}

/// Names the file, unless a secret was given in place of its path.
pub(super) fn invalid(kind: &str, path: &Path, problem: &str) -> WebhookError {
    let name = path.to_string_lossy();
    // `LS0t` is the start of PEM in base64, as in a Kubernetes Secret.
    let is_content = ["whsec_", "LS0t"].iter().any(|start| name.starts_with(start))
        || [": ", "-----"].iter().any(|part| name.contains(part));
    WebhookError::new(if is_content && !path.exists() {
        format!("the {kind} does not exist: give its path, not its content")
    } else {
        format!("{kind} {name}: {problem}")
    })
}

pub(super) fn read_bytes(path: &Path, max_bytes: u64) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(max_bytes + 1).read_to_end(&mut bytes))
        .map_err(|error| format!("{error}: check the path and its permissions"))?;
    if bytes.len() as u64 > max_bytes {
        return Err(format!("it is longer than {} KiB: check the path", max_bytes >> 10));
    }
    Ok(bytes)
}

fn read(path: &Path) -> Result<String, String> {
    let bytes = read_bytes(path, MAX_BYTES)?;
    let text = decoded(&bytes).map_err(|reason| format!("it {reason}"))?;
    if text.contains('\0') {
        return Err("it is not text: check the path".to_owned());
    }
    Ok(text.into_owned())
}
