//! Other work on the same machine.

use std::sync::Arc;
use std::thread;

/// Keeps half of the cores busy until it is dropped.
pub(crate) struct Competitor {
    _running: Arc<()>,
}

impl Competitor {
    pub(crate) fn start() -> Self {
        let running = Arc::new(());
        for _ in 0..thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2)) {
            let running = Arc::downgrade(&running);
            thread::spawn(move || {
                while running.strong_count() > 0 {
                    std::hint::black_box((0..100_000_u64).fold(0, |sum, n| std::hint::black_box(sum ^ n)));
                }
            });
        }
        Self { _running: running }
    }
}
