//! Whether any inbox of a direct route may be behind or held.
//!
//! Every claim reads that beside its messages, so a healthy route needs no statement of its own. A
//! claim sees the debts of all messages before its own, except those that this dispatcher has
//! recorded since. Recording them therefore raises the flag, and an older claim cannot lower it (P12).
//! A failover can lose debts, so a lowered flag counts only for claims from the same server.
//!
//! The claim that lowers it also supplies the inboxes' server keys. An inbox is behind from its
//! suspension until it has all that it lost, so such a key lets no message overtake a lost one (P13).

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;

use crate::model::server::{ServerKey, ServerStart};

/// The accepted server of each inbox that has one, by its name.
pub(super) type ServerKeys = BTreeMap<String, ServerKey>;

/// Clones share the flag.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lag(watch::Sender<LagFlag>);

#[derive(Clone, Debug, Default)]
struct LagFlag {
    is_raised: bool,
    raises: u64,
    lowered_on: Option<ServerStart>,
    keys: Arc<ServerKeys>,
}

/// What a statement of a claim has read beside its messages.
#[derive(Clone, Debug)]
pub(super) struct LagSighting {
    pub(super) is_any_behind: bool,
    pub(super) server: ServerStart,
    /// A JSON array with the name, the former name and the key of each inbox.
    pub(super) keys: Option<String>,
}

impl LagSighting {
    fn keys(&self) -> serde_json::Result<ServerKeys> {
        let inboxes: Vec<(String, Option<String>, Option<String>)> =
            serde_json::from_str(self.keys.as_deref().unwrap_or("[]"))?;
        // During a rename, dispatchers with either name can run. A present name replaces a former one.
        let former = inboxes.iter().filter_map(|(_, former_name, key)| Some((former_name.as_ref()?, key)));
        let by_name: BTreeMap<_, _> = former.chain(inboxes.iter().map(|(name, _, key)| (name, key))).collect();
        Ok(by_name.into_iter().filter_map(|(name, key)| Some((name.clone(), ServerKey(key.clone()?)))).collect())
    }
}

/// A claim that has begun.
#[derive(Debug)]
pub(super) struct LagReading<'l> {
    lag: &'l Lag,
    raises: u64,
}

impl Lag {
    pub(super) fn is_raised(&self) -> bool {
        self.0.borrow().is_raised
    }

    /// The server keys, if no debt can be ahead of the messages that were claimed on this server.
    pub(super) fn lowered_on(&self, server: ServerStart) -> Option<Arc<ServerKeys>> {
        let flag = self.0.borrow();
        (flag.lowered_on == Some(server)).then(|| Arc::clone(&flag.keys))
    }

    pub(super) fn raise(&self) {
        self.0.send_modify(|flag| *flag = LagFlag { is_raised: true, raises: flag.raises + 1, ..LagFlag::default() });
    }

    pub(super) async fn wait_until_raised(&self) {
        // The sender is ours, so the channel cannot close.
        let _raised = self.0.subscribe().wait_for(|flag| flag.is_raised).await.is_ok();
    }

    /// Call it before the claim is sent.
    pub(super) fn reading(&self) -> LagReading<'_> {
        LagReading { lag: self, raises: self.0.borrow().raises }
    }
}

impl LagReading<'_> {
    /// `None`: the statement has returned no row, and so says nothing.
    pub(super) fn saw(self, sighting: Option<LagSighting>) {
        let Some(sighting) = sighting else { return };
        let Some(keys) = sighting.keys().ok().filter(|_| !sighting.is_any_behind) else { return self.lag.raise() };
        self.lag.0.send_if_modified(|flag| {
            if flag.raises != self.raises {
                return false;
            }
            flag.lowered_on = Some(sighting.server);
            flag.keys = Arc::new(keys);
            std::mem::take(&mut flag.is_raised)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_DEBT: LagSighting = LagSighting { is_any_behind: false, server: ServerStart::UNIX_EPOCH, keys: None };

    #[test]
    fn the_flag_is_lowered_only_for_claims_from_the_same_server() {
        let lag = Lag::default();
        lag.reading().saw(Some(NO_DEBT));
        assert!(lag.lowered_on(NO_DEBT.server).is_some());
        assert!(lag.lowered_on(ServerStart::MIN_UTC).is_none());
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
