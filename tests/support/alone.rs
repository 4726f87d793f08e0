//! Lets a test have the machine to itself.
//!
//! Cargo runs one test program at a time, and each test on a thread of its own. A test holds a
//! lock until its thread ends: exclusively if it runs alone, and otherwise shared, from its first
//! database, queue or process on.

use std::any::Any;
use std::cell::OnceCell;
use std::sync::{PoisonError, RwLock};

static MACHINE: RwLock<()> = RwLock::new(());

thread_local! {
    static GUARD: OnceCell<Box<dyn Any>> = const { OnceCell::new() };
}

/// Waits until the program's other tests have ended, and lets none start until this one has.
///
/// It is the first statement of a test that measures the machine, or that has a timeout of under
/// a second. `.ci/test` runs programs side by side, so it looks for this call and runs those
/// tests last.
pub fn run_alone() {
    assert!(GUARD.with(|guard| guard.get().is_none()), "call `run_alone` first in the test");
    GUARD.with(|guard| {
        guard.get_or_init(|| Box::new(MACHINE.write().unwrap_or_else(PoisonError::into_inner)));
    });
}

/// Waits while another test runs alone.
pub(crate) fn share_machine() {
    // A thread that a test has started must not wait for that test.
    let thread = std::thread::current();
    if thread.name().is_none_or(|name| name == "main" || name.starts_with("tokio-")) {
        return;
    }

    GUARD.with(|guard| {
        guard.get_or_init(|| Box::new(MACHINE.read().unwrap_or_else(PoisonError::into_inner)));
    });
}
