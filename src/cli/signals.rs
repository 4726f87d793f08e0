//! Signals: the first starts a graceful shutdown, the second exits immediately.
//!
//! SIGHUP counts as SIGTERM, unless the process was started with it ignored, as by `nohup`. It never
//! counts as the second signal, because a closing terminal can send it twice.

use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context as _;
use futures::future::OptionFuture;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

/// Whether a [`stop_token`] handles signals.
static IS_GRACEFUL: AtomicBool = AtomicBool::new(false);

/// Read before the first handler replaces what the process has inherited. In doubt, SIGHUP is left alone.
static HANDLES_HANGUP: LazyLock<bool> =
    LazyLock::new(|| is_hangup_ignored_in_proc().or_else(is_hangup_ignored_in_child) == Some(false));

/// A token that the first signal cancels. From here on none ends the process by itself, which matters most to
/// process 1 of a container: for it, SIGTERM does nothing unless somebody listens.
pub(crate) fn stop_token() -> anyhow::Result<CancellationToken> {
    let mut signals = Signals::listen()?;
    IS_GRACEFUL.store(true, Ordering::SeqCst);
    let stop = CancellationToken::new();
    let token = stop.clone();
    tokio::spawn(async move {
        let name = signals.next().await;
        info!(
            signal = name,
            "stopping: finishing in-flight requests and releasing other messages; a second signal exits immediately"
        );
        token.cancel();
        // The handler stays installed, so a further SIGHUP does nothing.
        signals.hangup = None;
        let name = signals.next().await;
        warn!(signal = name, "exiting immediately: leases will expire");
        std::process::exit(1);
    });
    Ok(stop)
}

/// Like [`stop_token`], but further signals do nothing. Under a launcher such as npx, one Ctrl-C
/// arrives several times.
#[cfg(feature = "console")]
pub(crate) fn patient_stop_token() -> anyhow::Result<CancellationToken> {
    let (mut signals, stop) = (Signals::listen()?, CancellationToken::new());
    IS_GRACEFUL.store(true, Ordering::SeqCst);
    let token = stop.clone();
    tokio::spawn(async move {
        signals.next().await;
        token.cancel();
    });
    Ok(stop)
}

/// Lets any of the signals end what runs as process 1 of a container. Any other process it ends by itself.
/// A later [`stop_token`] takes precedence.
pub(crate) fn end_process_1() -> anyhow::Result<()> {
    if std::process::id() == 1 {
        let mut signals = Signals::listen()?;
        tokio::spawn(async move {
            // as shells report an end by a signal
            let code = match signals.next().await {
                "SIGHUP" => 129,
                "SIGINT" => 130,
                _ => 143,
            };
            if !IS_GRACEFUL.load(Ordering::SeqCst) {
                std::process::exit(code);
            }
        });
    }
    Ok(())
}

struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Option<Signal>,
}

impl Signals {
    fn listen() -> anyhow::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate()).context("listen for SIGTERM")?,
            interrupt: signal(SignalKind::interrupt()).context("listen for SIGINT")?,
            hangup: HANDLES_HANGUP.then(|| signal(SignalKind::hangup())).transpose().context("listen for SIGHUP")?,
        })
    }

    async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
            Some(_) = OptionFuture::from(self.hangup.as_mut().map(Signal::recv)) => "SIGHUP",
        }
    }
}

/// Linux lists the ignored signals as a mask, whose lowest bit is SIGHUP. `sigaction` would need `unsafe`.
fn is_hangup_ignored_in_proc() -> Option<bool> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    let lowest_digit = mask.trim().chars().next_back()?.to_digit(16)?;
    Some(lowest_digit & 1 == 1)
}

/// For systems without `/proc`, such as macOS. A child inherits an ignored signal, and so survives it.
fn is_hangup_ignored_in_child() -> Option<bool> {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", "kill -HUP $$"]).env_clear().stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    Some(shell.status().ok()?.success())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_child_shows_the_same_as_proc() {
        assert_eq!(is_hangup_ignored_in_child().unwrap(), is_hangup_ignored_in_proc().unwrap());
    }

    #[test]
    fn a_child_shows_the_same_as_proc_under_nohup() {
        let mut nohup = Command::new("nohup");
        nohup.arg(std::env::current_exe().unwrap());
        nohup.args(["--exact", "cli::signals::tests::a_child_shows_the_same_as_proc"]);
        let report = String::from_utf8(nohup.output().unwrap().stdout).unwrap();
        assert!(report.contains("ok. 1 passed"), "{report}");
    }
}
