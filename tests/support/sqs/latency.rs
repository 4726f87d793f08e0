//! A fixed delay. It has its own thread, because the runtime's timer is late by up to a millisecond.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

pub(super) struct Latency(mpsc::Sender<(Instant, oneshot::Sender<()>)>);

impl Latency {
    pub(super) fn new(latency: Duration) -> Self {
        let (sender, timers) = mpsc::channel::<(Instant, oneshot::Sender<()>)>();
        std::thread::spawn(move || {
            for (started, elapsed) in timers {
                std::thread::sleep(latency.saturating_sub(started.elapsed()));
                let _disconnected = elapsed.send(());
            }
        });
        Self(sender)
    }

    pub(super) fn start(&self) -> oneshot::Receiver<()> {
        let (sender, elapsed) = oneshot::channel();
        self.0.send((Instant::now(), sender)).unwrap();
        elapsed
    }
}
