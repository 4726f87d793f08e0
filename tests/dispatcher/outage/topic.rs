//! A topic with several queues behind it, while requests fail in every way. P1, P2, P9

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use ordered_outbox::publisher::SnsPublisher;
use ordered_outbox::publisher::sns::Routes;
use ordered_outbox::{Dispatcher, DispatcherConfig};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tokio_util::sync::CancellationToken;

use super::{Outbox, quick};
use test_support::sqs::{Entry, EntryFault, Fault, Loss};
use test_support::{eventually_within, execute, expire_leases};

const QUEUES: [&str; 3] = ["billing.fifo", "search.fifo", "shipping.fifo"];

/// Messages of an aggregate.
const EACH: usize = 20;

const ENTRY_FAULTS: [EntryFault; 6] = [
    EntryFault::Refused("InternalError", false),
    EntryFault::Refused("Throttled", true),
    EntryFault::AcceptedUnmentioned,
    EntryFault::Forgotten,
    EntryFault::Misnamed,
    EntryFault::Contradicted,
];

/// One request in four goes wrong.
fn fault(random: &mut StdRng, entries: usize) -> Option<Fault> {
    Some(match random.random_range(0..28) {
        0 => Fault::Refused(500, "InternalError"),
        1 => Fault::Refused(429, "Throttled"),
        2 => Fault::Reset,
        3 => Fault::LosesReply(Loss::Reset),
        4..7 => {
            let one = random.random_range(0..entries);
            let fault = *ENTRY_FAULTS.choose(random).unwrap();
            Fault::Entries((0..entries).map(|place| (place == one).then_some(fault)).collect())
        }
        _ => return None,
    })
}

/// `TOPIC_MESSAGES` says how many; a dispatcher is lost on the way, with what it held.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn behind_a_topic_each_queue_gets_every_message_once_and_in_order_whatever_fails_on_the_way() {
    let count = std::env::var("TOPIC_MESSAGES").map_or(2_000, |count| count.parse().expect("a number"));
    let outbox = Outbox::new().await;
    for queue in QUEUES {
        outbox.sqs.create(queue, &[]);
    }
    let topic = outbox.sqs.create_topic("orders.fifo", &QUEUES);
    let mut random = StdRng::seed_from_u64(36);
    outbox.sqs.script(move |request| if request.offers() { fault(&mut random, request.entries.len()) } else { None });
    for _ in 0..EACH {
        outbox.seed(count / EACH, 1).await;
    }

    let (mut dispatchers, endpoint) = (Vec::new(), outbox.sqs.endpoint());
    let stop = CancellationToken::new();
    for owner in ["lost", "second", "third"] {
        let (routes, config) = (Routes::All(topic.clone()), DispatcherConfig { owner: owner.to_owned(), ..quick() });
        let publisher = SnsPublisher::connect_at(&endpoint, routes, "test", config.publish_timeout);
        let dispatcher = Dispatcher::new(outbox.store.clone(), publisher.await.unwrap(), config).unwrap();
        dispatchers.push(tokio::spawn(dispatcher.run(stop.clone())));
    }
    let limit = Duration::from_secs(30 + count as u64 / 100);
    eventually_within(limit, "a third is accepted", || async { outbox.sqs.accepted().len() > count / 3 }).await;
    dispatchers.remove(0).abort();
    expire_leases(&outbox.store).await;
    eventually_within(limit, "all done", || async {
        // A claim that was sent just before the abort still commits, with a lease that outlasts this wait.
        let late_claims = "UPDATE outbox SET lease_until = now() \
                           WHERE status = 'processing' AND lease_owner LIKE 'lost%' AND lease_until > now()";
        execute(&outbox.store, late_claims).await;
        outbox.all_done().await
    })
    .await;
    stop.cancel();
    for dispatcher in dispatchers {
        dispatcher.await.unwrap().unwrap();
    }

    let mut deduplication_ids = HashMap::new();
    let accepted = outbox.sqs.accepted();
    for accepted in &accepted {
        let first = deduplication_ids.entry(accepted.outbox_id).or_insert(&accepted.deduplication_id);
        assert_eq!(*first, &accepted.deduplication_id, "{accepted:?}");
    }
    for queue in QUEUES {
        let kept = outbox.sqs.kept(queue);
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for entry in &kept {
            groups.entry(&entry.group).or_default().push(Entry::outbox_id(entry));
        }
        assert_eq!((kept.len(), groups.len()), (count, count / EACH), "{queue}");
        let unordered = groups.iter().find(|(_, ids)| !ids.is_sorted_by(|one, next| one < next));
        assert_eq!(unordered, None, "{queue}");
    }
    println!(
        "{count} messages, {} copies sent; each of {} queues got each message once and in order",
        accepted.len() - count,
        QUEUES.len()
    );
}
