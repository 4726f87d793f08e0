//! A credentials file that is reloaded while requests use it.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::error::WebhookError;
use super::sections::{self, ByOrigin, Entries};
use crate::telemetry::repeated::{Repeated, repeated};

const MAX_BYTES: u64 = 64 << 10;
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// How long a request waits for a reload before it uses the previous content.
const RELOAD_WAIT: Duration = Duration::from_millis(200);

pub(super) struct WatchedFile<T> {
    path: PathBuf,
    origins: BTreeSet<String>,
    state: Mutex<State<T>>,
    /// Makes concurrent requests wait for a reload: after an idle hour, a token may have expired.
    reloading: tokio::sync::Mutex<()>,
    failures: Repeated,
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
            failures: Repeated::default(),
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

    fn reload(&self) {
        let loaded = load(&self.path, &self.origins);
        let mut state = self.state();
        state.reload_at = Some(Instant::now() + RELOAD_INTERVAL);
        match loaded {
            Ok((text, _)) if text == state.text => {}
            Ok(changed) => {
                (state.text, state.entries) = changed;
                tracing::info!(path = %self.path.display(), "reloaded a webhook file");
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
    loaded.map_err(|problem| {
        let name = path.to_string_lossy();
        WebhookError::new(if (name.starts_with("whsec_") || name.contains(": ")) && !path.exists() {
            format!("the {} does not exist: give its path, not its content", T::FILE)
        } else {
            format!("{} {name}: {problem}", T::FILE)
        })
    })
}

fn read(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|error| format!("{error}: check the path and its permissions"))?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(format!("it is longer than {} KiB: check the path", MAX_BYTES >> 10));
    }
    let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    text.ok_or_else(|| "it is not UTF-8 text: save it as uncompressed UTF-8".to_owned())
}
