//! Outages and missing routes are buffered here, and stored asynchronously by the reporter.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use crate::model::outcome::Trouble;
use crate::model::target::HoldKind;

/// Further names are not reported: producers can invent any number of aggregate types.
const MAX_NAMES: usize = 1_000;

/// An outage that was not observed for this long has ended. Probes are far more frequent.
const EXPIRE_AFTER: Duration = Duration::from_mins(5);

/// An outage that continues is reported again after this long.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(15);

/// A queue or an aggregate type.
pub(crate) type Name = (HoldKind, String);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Outage {
    pub(crate) trouble: Trouble,
    pub(crate) error: String,
    pub(crate) since: Instant,
}

#[derive(Debug)]
struct OutageEntry {
    /// `None`: it has ended.
    outage: Option<Outage>,
    observed_at: Instant,
    is_unreported: bool,
    reported_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub(crate) struct Outages {
    by_name: Mutex<BTreeMap<Name, OutageEntry>>,
    changed: Notify,
}

impl Outages {
    /// Returns whether the outage is new.
    pub(crate) fn observe(&self, kind: HoldKind, name: &str, outage: Outage) -> bool {
        let now = Instant::now();
        let has_ended = |entry: &OutageEntry| now - entry.observed_at >= EXPIRE_AFTER || entry.outage.is_none();
        let name = (kind, name.to_owned());

        let mut by_name = self.lock();
        if let Some(entry) = by_name.get_mut(&name).filter(|entry| !has_ended(entry)) {
            let since = entry.outage.as_ref().map_or(outage.since, |outage| outage.since);
            entry.outage = Some(Outage { since, ..outage });
            entry.observed_at = now;
            entry.is_unreported |= entry.reported_at.is_some_and(|reported_at| now - reported_at >= REPORT_INTERVAL);
            if entry.is_unreported {
                self.changed.notify_one();
            }
            return false;
        }

        if by_name.len() >= MAX_NAMES {
            by_name.retain(|_, entry| !has_ended(entry));
        }
        if by_name.len() >= MAX_NAMES {
            return false;
        }

        by_name.insert(
            name,
            OutageEntry { outage: Some(outage), observed_at: now, is_unreported: true, reported_at: None },
        );
        self.changed.notify_one();
        true
    }

    pub(crate) fn end(&self, kind: HoldKind, name: &str) {
        if let Some(entry) = self.lock().get_mut(&(kind, name.to_owned())) {
            entry.outage = None;
            entry.is_unreported = true;
            self.changed.notify_one();
        }
    }

    /// Waits until there is something to report.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// `None` reports an end.
    pub(crate) fn unreported(&self) -> Vec<(Name, Option<Outage>)> {
        let by_name = self.lock();
        let unreported = by_name.iter().filter(|(_, entry)| entry.is_unreported);
        unreported.map(|(name, entry)| (name.clone(), entry.outage.clone())).collect()
    }

    /// A change since [`unreported`](Self::unreported) is still to be reported.
    pub(crate) fn reported(&self, name: &Name, reported: Option<&Outage>) {
        if let Some(entry) = self.lock().get_mut(name)
            && entry.outage.as_ref() == reported
        {
            entry.is_unreported = false;
            entry.reported_at = Some(Instant::now());
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Name, OutageEntry>> {
        // No panic can leave these values half changed.
        self.by_name.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(outages: &Outages, name: &str) -> bool {
        let outage = Outage { trouble: Trouble::Route, error: "no route".into(), since: Instant::now() };
        outages.observe(HoldKind::AggregateType, name, outage)
    }

    /// The start of each unreported outage; `None` if it has ended.
    fn begins(outages: &Outages) -> Vec<Option<Instant>> {
        outages.unreported().into_iter().map(|(_, outage)| outage.map(|outage| outage.since)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn an_end_during_a_report_is_reported_next() {
        let outages = Outages::default();
        find(&outages, "payment");
        let unreported = outages.unreported();
        outages.end(HoldKind::AggregateType, "payment");
        outages.reported(&unreported[0].0, unreported[0].1.as_ref());
        assert_eq!(begins(&outages), [None]);
        outages.reported(&unreported[0].0, None);
        assert!(outages.unreported().is_empty());
        tokio::time::advance(REPORT_INTERVAL).await;
        assert!(find(&outages, "payment"), "it begins anew");
        assert_eq!(begins(&outages), [Some(Instant::now())]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_lasting_outage_is_reported_periodically() {
        let (outages, begin) = (Outages::default(), Instant::now());
        assert!(find(&outages, "payment"));
        let unreported = outages.unreported();
        assert_eq!(unreported.len(), 1);
        outages.reported(&unreported[0].0, unreported[0].1.as_ref());
        tokio::time::advance(REPORT_INTERVAL / 2).await;
        assert!(!find(&outages, "payment") && outages.unreported().is_empty());
        tokio::time::advance(REPORT_INTERVAL / 2).await;
        assert!(outages.unreported().is_empty(), "nobody has found it since");
        assert!(!find(&outages, "payment"));
        assert_eq!(begins(&outages), [Some(begin)]);
        tokio::time::advance(EXPIRE_AFTER).await;
        assert!(find(&outages, "payment"), "it was over");
        assert_eq!(begins(&outages), [Some(Instant::now())]);
    }

    #[tokio::test(start_paused = true)]
    async fn names_are_capped_until_some_expire() {
        let outages = Outages::default();
        assert!((0..MAX_NAMES).all(|name| find(&outages, &name.to_string())));
        assert!(!find(&outages, "one more"));
        assert_eq!(outages.unreported().len(), MAX_NAMES);
        tokio::time::advance(EXPIRE_AFTER).await;
        assert!(find(&outages, "one more"));
    }
}
