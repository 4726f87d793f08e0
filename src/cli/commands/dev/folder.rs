//! The folder of `outbox dev` in a project. Its secrets stay the same from run to run.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};

use crate::model::shell::shell_word;

const LOCK: &str = "dev.lock";
const SECRET: &str = "secret";
const DATABASE_URL: &str = "database-url";

pub(super) struct Folder {
    /// As the user gave it.
    path: PathBuf,
    _lock: File,
}

impl Folder {
    /// Creates it with a signing secret, and locks it.
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        let unusable = || format!("cannot use the folder {}: choose another with --data-dir", path.display());
        fs::create_dir_all(path).with_context(unusable)?;
        let is_empty = fs::read_dir(path).with_context(unusable)?.next().is_none();
        ensure!(
            is_empty || path.join(LOCK).exists(),
            "the folder {} has other files, which could be overwritten: choose an empty one with --data-dir",
            path.display()
        );
        let lock = File::create(path.join(LOCK)).with_context(unusable)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                bail!("`outbox dev` is already running in {}: stop it first", path.display())
            }
            Err(TryLockError::Error(error)) => return Err(error).with_context(unusable),
        }
        let folder = Self { path: path.to_owned(), _lock: lock };
        folder.write(".gitignore", "*\n")?;
        if !folder.secret_file().exists() {
            folder.write(SECRET, &format!("whsec_{}\n", BASE64_STANDARD.encode(rand::random::<[u8; 32]>())))?;
        }
        Ok(folder)
    }

    pub(super) fn join(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    pub(super) fn secret_file(&self) -> PathBuf {
        self.join(SECRET)
    }

    /// That of the folder's own server, when it last ran.
    pub(super) fn database_url(&self) -> Option<String> {
        fs::read_to_string(self.join(DATABASE_URL)).ok().map(|url| url.trim().to_owned())
    }

    pub(super) fn set_database_url(&self, url: &str) -> anyhow::Result<()> {
        self.write(DATABASE_URL, &format!("{url}\n")).map(drop)
    }

    /// Writes what a handler needs, in a form that both shells and dotenv libraries read.
    pub(super) fn write_env(&self, mut variables: Vec<(String, String)>) -> anyhow::Result<PathBuf> {
        let secrets = fs::read_to_string(self.secret_file()).context("read the signing secret")?;
        variables.extend(secrets.lines().next().map(|secret| ("WEBHOOK_SECRET".to_owned(), secret.to_owned())));
        let lines = variables.iter().map(|(name, value)| format!("export {name}={}\n", shell_word(value)));
        self.write("env", &lines.collect::<String>())
    }

    /// Only the user can read the file.
    pub(super) fn write(&self, name: &str, text: &str) -> anyhow::Result<PathBuf> {
        let path = self.join(name);
        let write = || -> io::Result<()> {
            File::options().write(true).create(true).truncate(true).mode(0o600).open(&path)?.write_all(text.as_bytes())
        };
        write().with_context(|| format!("cannot write {}: choose another folder with --data-dir", path.display()))?;
        Ok(path)
    }
}
