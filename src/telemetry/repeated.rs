//! Rate-limits repeated log lines: the first is logged immediately, later ones periodically with a
//! count of those suppressed.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// How long a line is left out after it was reported.
const PAUSE: Duration = Duration::from_secs(10);

/// Logs a repeated line only at intervals, whatever its fields. A suppressed line is still logged at `debug`.
#[derive(Debug)]
pub(crate) struct LogRateLimiter(Mutex<State>);

#[derive(Debug)]
struct State {
    logged: Option<Instant>,
    left_out: u64,
}

impl Default for LogRateLimiter {
    fn default() -> Self {
        Self::new()
    }
}

/// What to do with the line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// Report it, and how many were left out since the last one that was reported, if any were.
    Told(Option<u64>),
    LeftOut,
}

impl LogRateLimiter {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(State { logged: None, left_out: 0 }))
    }

    pub(crate) fn next(&self) -> Turn {
        let now = Instant::now();
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if state.logged.is_some_and(|logged| now - logged < PAUSE) {
            state.left_out += 1;
            return Turn::LeftOut;
        }
        state.logged = Some(now);
        Turn::Told(Some(std::mem::take(&mut state.left_out)).filter(|left_out| *left_out > 0))
    }
}

/// Reports a line that repeats: `repeated!(self.lost_leases, warn, message.id = id, "lost lease")`.
macro_rules! repeated {
    ($repeated:expr, $level:ident, $($line:tt)+) => {
        match $crate::telemetry::repeated::LogRateLimiter::next(&$repeated) {
            $crate::telemetry::repeated::Turn::Told(left_out) => tracing::$level!(left_out, $($line)+),
            $crate::telemetry::repeated::Turn::LeftOut => tracing::debug!($($line)+),
        }
    };
}
pub(crate) use repeated;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_line_that_repeats_is_logged_once_a_pause_and_then_says_how_many_were_left_out() {
        let line = LogRateLimiter::default();
        assert_eq!(line.next(), Turn::Told(None));
        assert_eq!(line.next(), Turn::LeftOut);
        tokio::time::advance(PAUSE / 2).await;
        assert_eq!(line.next(), Turn::LeftOut);
        tokio::time::advance(PAUSE / 2).await;
        assert_eq!(line.next(), Turn::Told(Some(2)));
        assert_eq!(line.next(), Turn::LeftOut);
        tokio::time::advance(PAUSE).await;
        assert_eq!(line.next(), Turn::Told(Some(1)));
        tokio::time::advance(PAUSE).await;
        assert_eq!(line.next(), Turn::Told(None));
    }
}
