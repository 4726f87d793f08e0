//! Troubles: what keeps messages from going, as this dispatcher finds it, until it is written down in the database for people to see.
//!
//! Who finds something leaves it here and continues: neither a claim nor a request waits for that.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use crate::model::outcome::Trouble;
use crate::model::target::HoldKind;

/// Most names remembered. Further ones are not reported: an aggregate type may be anything.
const MOST: usize = 1_000;

/// What was not found for so long is over. It is tried far more often.
const OVER_AFTER: Duration = Duration::from_mins(5);

/// What lasts is reported again when it is found so long after it was reported.
pub(crate) const REPORT_EVERY: Duration = Duration::from_secs(15);

/// A queue or an aggregate type.
pub(crate) type Name = (HoldKind, String);

/// What was found, and has to be reported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) trouble: Trouble,
    pub(crate) error: String,
    pub(crate) since: Instant,
}

#[derive(Debug)]
struct Entry {
    /// `None`: it is over.
    found: Option<Found>,
    found_at: Instant,
    /// Not reported yet, or found again long after it was.
    is_news: bool,
    reported_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub(crate) struct Troubles {
    by_name: Mutex<BTreeMap<Name, Entry>>,
    news: Notify,
}

impl Troubles {
    /// Nothing goes there, or of this type. Whether that is new.
    pub(crate) fn found(&self, kind: HoldKind, name: &str, found: Found) -> bool {
        let now = Instant::now();
        let is_over = |entry: &Entry| now - entry.found_at >= OVER_AFTER || entry.found.is_none();
        let name = (kind, name.to_owned());
        let mut by_name = self.lock();
        if let Some(entry) = by_name.get_mut(&name).filter(|entry| !is_over(entry)) {
            let since = entry.found.as_ref().map_or(found.since, |found| found.since);
            entry.found = Some(Found { since, ..found });
            entry.found_at = now;
            entry.is_news |= entry.reported_at.is_some_and(|reported_at| now - reported_at >= REPORT_EVERY);
            if entry.is_news {
                self.news.notify_one();
            }
            return false;
        }
        if by_name.len() >= MOST {
            by_name.retain(|_, entry| !is_over(entry));
        }
        if by_name.len() >= MOST {
            return false;
        }
        by_name.insert(name, Entry { found: Some(found), found_at: now, is_news: true, reported_at: None });
        self.news.notify_one();
        true
    }

    /// Messages go there again.
    pub(crate) fn over(&self, kind: HoldKind, name: &str) {
        if let Some(entry) = self.lock().get_mut(&(kind, name.to_owned())) {
            (entry.found, entry.is_news) = (None, true);
            self.news.notify_one();
        }
    }

    /// Waits until there is something to report.
    pub(crate) async fn wait(&self) {
        self.news.notified().await;
    }

    /// What has to be reported now; `None`: that it is over.
    pub(crate) fn news(&self) -> Vec<(Name, Option<Found>)> {
        let by_name = self.lock();
        let news = by_name.iter().filter(|(_, entry)| entry.is_news);
        news.map(|(name, entry)| (name.clone(), entry.found.clone())).collect()
    }

    /// It is written down. What has changed meanwhile is still to be reported.
    pub(crate) fn reported(&self, name: &Name, reported: Option<&Found>) {
        if let Some(entry) = self.lock().get_mut(name)
            && entry.found.as_ref() == reported
        {
            (entry.is_news, entry.reported_at) = (false, Some(Instant::now()));
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Name, Entry>> {
        // nothing is left half done by a panic: every change is one of plain values
        self.by_name.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(troubles: &Troubles, name: &str) -> bool {
        let found = Found { trouble: Trouble::Route, error: "no route".into(), since: Instant::now() };
        troubles.found(HoldKind::AggregateType, name, found)
    }

    /// Of all that has to be reported; `None`: it is over.
    fn begins(troubles: &Troubles) -> Vec<Option<Instant>> {
        troubles.news().into_iter().map(|(_, found)| found.map(|found| found.since)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn an_end_that_comes_while_the_begin_is_written_down_is_reported_after_it() {
        let troubles = Troubles::default();
        find(&troubles, "payment");
        let news = troubles.news();
        troubles.over(HoldKind::AggregateType, "payment");
        troubles.reported(&news[0].0, news[0].1.as_ref());
        assert_eq!(begins(&troubles), [None]);
        troubles.reported(&news[0].0, None);
        assert!(troubles.news().is_empty());
        tokio::time::advance(REPORT_EVERY).await;
        assert!(find(&troubles, "payment"), "it begins anew");
        assert_eq!(begins(&troubles), [Some(Instant::now())]);
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_found_again_and_again_is_reported_once_in_a_while_with_its_begin() {
        let (troubles, begin) = (Troubles::default(), Instant::now());
        assert!(find(&troubles, "payment"));
        let news = troubles.news();
        assert_eq!(news.len(), 1);
        troubles.reported(&news[0].0, news[0].1.as_ref());
        tokio::time::advance(REPORT_EVERY / 2).await;
        assert!(!find(&troubles, "payment") && troubles.news().is_empty());
        tokio::time::advance(REPORT_EVERY / 2).await;
        assert!(troubles.news().is_empty(), "nobody has found it since");
        assert!(!find(&troubles, "payment"));
        assert_eq!(begins(&troubles), [Some(begin)]);
        tokio::time::advance(OVER_AFTER).await;
        assert!(find(&troubles, "payment"), "it was over");
        assert_eq!(begins(&troubles), [Some(Instant::now())]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_thousand_names_are_remembered_and_no_more_until_some_are_over() {
        let troubles = Troubles::default();
        assert!((0..MOST).all(|name| find(&troubles, &name.to_string())));
        assert!(!find(&troubles, "one more"));
        assert_eq!(troubles.news().len(), MOST);
        tokio::time::advance(OVER_AFTER).await;
        assert!(find(&troubles, "one more"));
    }
}
