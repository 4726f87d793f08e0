//! Whether any inbox of a direct route may be behind or held.
//!
//! Every claim reads that beside its messages, so a healthy route needs no statement of its own. A
//! claim sees the debts of all messages before its own, except those that this dispatcher has
//! recorded since. Recording them therefore raises the flag, and an older claim cannot lower it (P12).
//! A failover can lose debts, so a lowered flag counts only for claims from the same server.

use tokio::sync::watch;

use crate::model::server::ServerStart;

/// Clones share the flag.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lag(watch::Sender<Flag>);

#[derive(Clone, Copy, Debug, Default)]
struct Flag {
    is_raised: bool,
    raises: u64,
    lowered_on: Option<ServerStart>,
}

/// What a statement of a claim has read beside its messages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sighting {
    pub(super) is_any_behind: bool,
    pub(super) server: ServerStart,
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

    /// Whether no debt can be ahead of the messages that were claimed on this server.
    pub(super) fn is_lowered_on(&self, server: ServerStart) -> bool {
        self.0.borrow().lowered_on == Some(server)
    }

    pub(super) fn raise(&self) {
        self.0.send_modify(|flag| *flag = Flag { is_raised: true, raises: flag.raises + 1, lowered_on: None });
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
    pub(super) fn saw(self, sighting: Option<Sighting>) {
        let Some(Sighting { is_any_behind, server }) = sighting else { return };
        if is_any_behind {
            return self.lag.raise();
        }
        self.lag.0.send_if_modified(|flag| {
            if flag.raises != self.raises {
                return false;
            }
            flag.lowered_on = Some(server);
            std::mem::take(&mut flag.is_raised)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_DEBT: Sighting = Sighting { is_any_behind: false, server: ServerStart::UNIX_EPOCH };

    #[test]
    fn the_flag_is_lowered_only_for_claims_from_the_same_server() {
        let lag = Lag::default();
        lag.reading().saw(Some(NO_DEBT));
        assert!(lag.is_lowered_on(NO_DEBT.server));
        assert!(!lag.is_lowered_on(ServerStart::MIN_UTC));
    }

    #[test]
    fn a_claim_that_sees_no_debt_lowers_the_flag() {
        let lag = Lag::default();
        lag.raise();
        lag.reading().saw(Some(NO_DEBT));
        assert!(!lag.is_raised());
    }

    #[test]
    fn a_claim_that_began_before_the_debts_does_not_lower_it() {
        let lag = Lag::default();
        let reading = lag.reading();
        lag.raise();
        reading.saw(Some(NO_DEBT));
        assert!(lag.is_raised());
    }
}
