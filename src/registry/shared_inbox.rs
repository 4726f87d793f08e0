//! Detects two consumers that share an inbox.
//!
//! Any dispatcher of an inbox delivers any of its messages, whichever queue it came from. Several
//! queues are legitimate, and so are several URLs of one handler. Both together are usually a
//! mistake, but not always, so this only warns.

use std::collections::BTreeMap;

use super::identity::identity;
use super::lease;
use super::lease::{Consumer, RouteLease, destination};
use crate::model::check::{Check, State};
use crate::publisher::Destination;
use crate::store::{Store, StoreError};
use crate::transport::Kind;

const MAX_WARNINGS: usize = 10;

/// Two queues, in sorted order.
type Queues<'a> = [&'a str; 2];

/// A warning for each pair of queues, if one of `these` and one of `others` read them and send an
/// aggregate type to different webhooks.
pub(crate) fn warnings<'a>(these: &'a [RouteLease], others: &'a [RouteLease]) -> BTreeMap<Queues<'a>, String> {
    let mut found = BTreeMap::new();
    let pairs = these.iter().flat_map(|this| others.iter().map(move |other| (this, other)));
    for (queues, warning) in pairs.filter_map(|(this, other)| compare(this, other)) {
        found.entry(queues).or_insert(warning);
        if found.len() == MAX_WARNINGS {
            break;
        }
    }
    found
}

fn compare<'a>(this: &'a RouteLease, other: &'a RouteLease) -> Option<(Queues<'a>, String)> {
    let (ours, theirs) = (this.consumer.as_ref()?, other.consumer.as_ref()?);
    if ours.queue == theirs.queue {
        return None;
    }
    let (aggregate_type, our_webhook, their_webhook) =
        ours.webhooks.keys().chain(theirs.webhooks.keys()).find_map(|name| {
            let (ours, theirs) = (destination(&ours.webhooks, name)?, destination(&theirs.webhooks, name)?);
            (ours != theirs).then_some((name, ours, theirs))
        })?;
    let what = match aggregate_type.as_str() {
        "" => "every aggregate type".to_owned(),
        name => format!("aggregate type `{name}`"),
    };
    let warning = format!(
        "receiver {} reads {} and sends {what} to {our_webhook}, but receiver {} reads {} and sends it to \
         {their_webhook}, so a message of either queue can go to either webhook: give each consumer its own inbox, in \
         another schema",
        this.dispatcher, ours.queue, other.dispatcher, theirs.queue
    );
    let mut queues = [ours.queue.as_str(), theirs.queue.as_str()];
    queues.sort_unstable();
    Some((queues, warning))
}

pub(crate) fn as_check(warning: String) -> Check {
    Check::new("shared inbox", State::Warning, warning)
}

/// Warnings of running receivers that read different queues and send to different webhooks.
pub(crate) async fn shared_inbox(store: &Store) -> Result<Vec<String>, StoreError> {
    let leases = lease::route_leases(store).await?;
    Ok(warnings(&leases, &leases).into_values().collect())
}

/// Warns if a receiver of this queue with these routes would share its inbox with another consumer.
/// Omits what [`Store::checks`] reports of the running ones. Read-only.
pub(crate) async fn check_shared_inbox(
    store: &Store,
    queue_url: &str,
    routes: &[(Option<String>, Destination)],
) -> Vec<Check> {
    // `check_route_conflicts` reports a failure to read them.
    let running = lease::route_leases(store).await.unwrap_or_default();
    let consumer = Some(consumer(&Destination::new(queue_url), routes));
    let own = [RouteLease { dispatcher: "(this one)".to_owned(), consumer, ..RouteLease::default() }];
    let reported = warnings(&running, &running);
    let mut warnings = warnings(&own, &running);
    warnings.retain(|queues, _| !reported.contains_key(queues));
    warnings.into_values().map(as_check).collect()
}

pub(crate) fn consumer(queue: &Destination, routes: &[(Option<String>, Destination)]) -> Consumer {
    let webhooks = routes.iter().filter(|(_, to)| Kind::Webhook.matches(to.label()));
    let webhooks = webhooks.map(|(name, to)| (name.clone().unwrap_or_default(), Some(to.label().to_owned())));
    Consumer { queue: identity(queue), webhooks: webhooks.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::lease::Consumer;

    fn receiver(queue: &str, routes: &[(&str, &str)]) -> RouteLease {
        let webhooks = routes.iter().map(|(name, to)| ((*name).to_owned(), Some((*to).to_owned()))).collect();
        RouteLease { consumer: Some(Consumer { queue: queue.to_owned(), webhooks }), ..RouteLease::default() }
    }

    fn count(leases: &[RouteLease]) -> usize {
        warnings(leases, leases).len()
    }

    #[test]
    fn one_queue_may_have_several_webhooks() {
        assert_eq!(count(&[receiver("q", &[("", "a")]), receiver("q", &[("", "b")])]), 0);
    }

    #[test]
    fn one_webhook_may_have_several_queues() {
        assert_eq!(count(&[receiver("q", &[("", "a")]), receiver("r", &[("", "a")])]), 0);
    }

    #[test]
    fn separate_types_do_not_mix() {
        assert_eq!(count(&[receiver("q", &[("order", "a")]), receiver("r", &[("refund", "b")])]), 0);
    }

    #[test]
    fn a_default_route_covers_every_type() {
        let (all, one) = ([receiver("q", &[("", "a")])], [receiver("r", &[("refund", "b")])]);
        assert_eq!([warnings(&all, &one).len(), warnings(&one, &all).len()], [1, 1]);
    }

    #[test]
    fn replicas_get_one_warning() {
        let replicas = ["a", "b", "c", "d"].into_iter().zip(["q", "q", "r", "r"]);
        assert_eq!(count(&replicas.map(|(to, queue)| receiver(queue, &[("", to)])).collect::<Vec<_>>()), 1);
    }
}
