//! Whether any inbox of a direct route may be behind or held.
//!
//! Every claim reads that beside its messages, so a healthy route needs no statement of its own. A
//! claim sees the debts of all messages before its own, except those that this dispatcher has
//! recorded since. Recording them therefore raises the flag, and an older claim cannot lower it (P12).

use tokio::sync::watch;

/// Clones share the flag.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lag(watch::Sender<Flag>);

#[derive(Clone, Copy, Debug, Default)]
struct Flag {
    is_raised: bool,
    raises: u64,
}

/// A claim that has begun.
#[derive(Debug)]
pub(super) struct Reading<'l> {
    lag: &'l Lag,
    raises: u64,
}

impl Lag {
    pub(super) fn is_raised(&self) -> bool {
        self.0.borrow().is_raised
    }

    pub(super) fn raise(&self) {
        self.0.send_modify(|flag| *flag = Flag { is_raised: true, raises: flag.raises + 1 });
    }

    pub(super) async fn wait_until_raised(&self) {
        // The sender is ours, so the channel cannot close.
        let _raised = self.0.subscribe().wait_for(|flag| flag.is_raised).await.is_ok();
    }

    /// Call it before the claim is sent.
    pub(super) fn reading(&self) -> Reading<'_> {
        Reading { lag: self, raises: self.0.borrow().raises }
    }
}

impl Reading<'_> {
    /// `None`: the statement has returned no row, and so says nothing.
    pub(super) fn saw(self, is_any_behind: Option<bool>) {
        match is_any_behind {
            Some(true) => self.lag.raise(),
            Some(false) => {
                self.lag.0.send_if_modified(|flag| flag.raises == self.raises && std::mem::take(&mut flag.is_raised));
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_that_sees_no_debt_lowers_the_flag() {
        let lag = Lag::default();
        lag.raise();
        lag.reading().saw(Some(false));
        assert!(!lag.is_raised());
    }

    #[test]
    fn a_claim_that_began_before_the_debts_does_not_lower_it() {
        let lag = Lag::default();
        let reading = lag.reading();
        lag.raise();
        reading.saw(Some(false));
        assert!(lag.is_raised());
    }
}
