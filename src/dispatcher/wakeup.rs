//! Wakes an idle claimer.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

use rand::RngExt as _;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// The poll delay right after a claim that found messages.
const FIRST_POLL: Duration = Duration::from_millis(10);

/// Why the claimer checks again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum WakeReason {
    /// The poll interval is over.
    Poll,
    /// A lane has ended or is about to, and its aggregate may have more messages.
    LaneEnding,
    /// A destination is available again.
    BreakerClosed,
    /// The pause of a breaker is over.
    ProbeDue,
    /// A stranded head was made ready.
    Unparked,
    /// There are new messages.
    Enqueued,
    /// An operator has resolved a gate, or released a hold.
    Resolved,
    /// A receiver in this process has stored messages.
    Received,
}

impl WakeReason {
    const ALL: [Self; 8] = [
        Self::Poll,
        Self::LaneEnding,
        Self::BreakerClosed,
        Self::ProbeDue,
        Self::Unparked,
        Self::Enqueued,
        Self::Resolved,
        Self::Received,
    ];

    /// The metric label.
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::Poll => "poll",
            Self::LaneEnding => "lane_ended",
            Self::BreakerClosed => "breaker_closed",
            Self::ProbeDue => "probe_due",
            Self::Unparked => "unparked",
            Self::Enqueued => "enqueued",
            Self::Resolved => "answered",
            Self::Received => "received",
        }
    }
}

/// Wake-ups are coalesced, and one that precedes the wait is not lost.
#[derive(Debug)]
pub(super) struct Wakeup {
    notify: Notify,
    /// Of the last wake-up.
    reason: AtomicU8,
    /// Whether the listener is connected.
    is_listening: AtomicBool,
    poll_interval: Duration,
}

impl Wakeup {
    pub(super) fn new(poll_interval: Duration) -> Self {
        Self {
            notify: Notify::new(),
            reason: AtomicU8::new(WakeReason::Poll as u8),
            is_listening: AtomicBool::new(false),
            poll_interval,
        }
    }

    pub(super) fn set_listening(&self, is_listening: bool) {
        self.is_listening.store(is_listening, Ordering::Relaxed);
    }

    pub(super) fn is_listening(&self) -> bool {
        self.is_listening.load(Ordering::Relaxed)
    }

    /// There may be something to claim.
    pub(super) fn wake(&self, reason: WakeReason) {
        self.reason.store(reason as u8, Ordering::Relaxed);
        self.notify.notify_one();
    }

    /// Waits for a wake-up or the next poll. The delay doubles with each empty scan, up to the poll
    /// interval, so a short gap between messages stays cheap. Jitter keeps dispatchers apart.
    pub(super) async fn wait(&self, idle_scans: u32) -> WakeReason {
        let wait = self.delay(idle_scans).mul_f64(rand::rng().random_range(0.5..=1.0));
        self.wait_until(Instant::now() + wait).await
    }

    /// Like [`wait`](Self::wait), but also ends when a receiver has stored messages. Only this wait
    /// does, so that steady traffic still [gathers](Self::gather).
    pub(super) async fn wait_or_arrival(&self, idle_scans: u32, arrivals: &mut watch::Receiver<()>) -> WakeReason {
        tokio::select! {
            Ok(()) = arrivals.changed() => WakeReason::Received,
            reason = self.wait(idle_scans) => reason,
        }
    }

    /// Lets new messages gather for this long, or for the poll interval if that is shorter.
    pub(super) async fn gather(&self, delay: Duration) -> WakeReason {
        let wait = delay.min(self.poll_interval).mul_f64(rand::rng().random_range(0.9..=1.0));
        self.pause(wait).await
    }

    pub(super) async fn pause(&self, max: Duration) -> WakeReason {
        self.wait_until(Instant::now() + max).await
    }

    pub(super) async fn wait_until(&self, until: Instant) -> WakeReason {
        match tokio::time::timeout_at(until, self.notify.notified()).await {
            Ok(()) => WakeReason::ALL[usize::from(self.reason.load(Ordering::Relaxed))],
            Err(_elapsed) => WakeReason::Poll,
        }
    }

    fn delay(&self, idle_scans: u32) -> Duration {
        FIRST_POLL.saturating_mul(2_u32.saturating_pow(idle_scans)).min(self.poll_interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_poll_delay_doubles_up_to_the_interval() {
        let wakeup = Wakeup::new(Duration::from_millis(100));
        assert_eq!([0, 1, 2, 3, 4, u32::MAX].map(|scans| wakeup.delay(scans).as_millis()), [10, 20, 40, 80, 100, 100]);
        assert_eq!(Wakeup::new(Duration::from_millis(5)).delay(0), Duration::from_millis(5));
    }

    #[tokio::test(start_paused = true)]
    async fn an_arrival_ends_one_wait() {
        let wakeup = Wakeup::new(Duration::from_secs(1));
        let (receiver, mut arrivals) = watch::channel(());

        receiver.send_replace(());
        assert_eq!(wakeup.wait_or_arrival(0, &mut arrivals).await, WakeReason::Received);
        assert_eq!(wakeup.wait_or_arrival(0, &mut arrivals).await, WakeReason::Poll);

        drop(receiver);
        assert_eq!(wakeup.wait_or_arrival(0, &mut arrivals).await, WakeReason::Poll);
    }

    #[tokio::test]
    async fn a_wait_returns_its_reason() {
        let wakeup = Wakeup::new(Duration::from_millis(1));
        assert_eq!(wakeup.wait(0).await, WakeReason::Poll);
        for reason in WakeReason::ALL {
            wakeup.wake(reason);
            assert_eq!(wakeup.pause(Duration::from_hours(1)).await, reason);
        }
    }
}
