//! The faults, and the effect that each must have on the message that it catches.

use std::time::Duration;

use futures::future::join_all;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use test_support::server::Server;
use tokio::time::{Instant, sleep};

use crate::consumers::Mirror;
use crate::direct::Direct;
use crate::entries::Entry;
use crate::kafka::Kafka;
use crate::losses::Loss;
use crate::mistakes::Mistake;
use crate::once::Dispatcher;
use crate::provider::Call;
use crate::replica;
use crate::service::{self, Failure, Replica};
use crate::system::System;
use crate::tap::{Caught, Point, Tap};

/// How long a run is extended for faults that have had no effect yet.
const OVERTIME: Duration = Duration::from_mins(4);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    ReceiverKilledBeforeStore,
    ReceiverKilledBeforeDelete,
    ReceiverFrozen,
    DeleteLost,
    HandlerKilledBeforeCommit,
    HandlerKilledAfterCommit,
    HandlerStalledBeforeApply,
    HandlerStalledAfterApply,
    HandlerRejects,
    HandlerRejectsInRun,
    HandlerKilledInRun,
    SenderKilled,
    OutboxDatabaseCrashed,
    HandlerDatabaseCrashed,
    Careless(Mistake),
    Storing(Direct),
    Mirror(Mirror),
    Kafka(Kafka),
    Dispatcher(Dispatcher),
    Replica(Replica),
    Call(Call),
    Loss(Loss),
}

/// Tracks run concurrently, each one fault at a time, with this maximum pause in milliseconds.
type Track = (u64, &'static [Fault]);

const TRACKS: [Track; 5] = [
    (
        1_000,
        &[
            Fault::ReceiverKilledBeforeStore,
            Fault::ReceiverKilledBeforeDelete,
            Fault::ReceiverFrozen,
            Fault::DeleteLost,
        ],
    ),
    (
        1_000,
        &[
            Fault::HandlerKilledBeforeCommit,
            Fault::HandlerKilledAfterCommit,
            Fault::HandlerStalledBeforeApply,
            Fault::HandlerStalledAfterApply,
            Fault::HandlerRejects,
            Fault::HandlerRejectsInRun,
            Fault::HandlerKilledInRun,
        ],
    ),
    (8_000, &[Fault::SenderKilled, Fault::OutboxDatabaseCrashed, Fault::HandlerDatabaseCrashed]),
    (
        1_000,
        &[
            Fault::Careless(Mistake::SignInPage),
            Fault::Careless(Mistake::AppliesInUpdate),
            Fault::Careless(Mistake::SwallowsError),
            Fault::Careless(Mistake::CommitsLate),
            Fault::Careless(Mistake::LateCommitFails),
            Fault::Careless(Mistake::FailsAfterCommit),
        ],
    ),
    (
        4_000,
        &[
            Fault::Careless(Mistake::RecordsAndRejects),
            Fault::Careless(Mistake::RecordsAndDefers),
            Fault::Careless(Mistake::RecordsAndFails),
            Fault::Careless(Mistake::FailsAndRecordsLate),
        ],
    ),
];

/// Without a queue, these replace the first and the third track.
const DIRECT_TRACKS: [Track; 2] = [
    (
        2_000,
        &[
            Fault::Storing(Direct::StoreArrivesLate),
            Fault::Storing(Direct::SenderKilled),
            Fault::Storing(Direct::OutboxCrashed),
            Fault::Storing(Direct::InboxesUnreachable),
        ],
    ),
    (20_000, &[Fault::HandlerDatabaseCrashed]),
];

/// Without a queue, this is a further track.
const MIRROR_TRACK: Track = (
    2_000,
    &[
        Fault::Mirror(Mirror::CutOff),
        Fault::Mirror(Mirror::Hangs),
        Fault::Mirror(Mirror::Slow),
        Fault::Mirror(Mirror::Held),
    ],
);

/// With Kafka, these replace the first and the third track.
const KAFKA_TRACKS: [Track; 2] = [
    (6_000, &[Fault::Kafka(Kafka::LeaderKilled), Fault::Kafka(Kafka::LeaderPaused), Fault::Kafka(Kafka::ReplicasLost)]),
    (
        4_000,
        &[
            Fault::Kafka(Kafka::ReceiverKilled),
            Fault::Kafka(Kafka::ReceiverFrozen),
            Fault::Kafka(Kafka::SenderKilled),
            Fault::HandlerDatabaseCrashed,
        ],
    ),
];

/// If messages are stored once, these replace the first and the third track.
const ONCE_TRACKS: [Track; 2] = [
    (
        2_000,
        &[
            Fault::Dispatcher(Dispatcher::KilledBeforeCommit),
            Fault::Dispatcher(Dispatcher::KilledAfterCommit),
            Fault::Dispatcher(Dispatcher::Frozen),
        ],
    ),
    (20_000, &[Fault::HandlerDatabaseCrashed]),
];

/// A Rust service has these instead.
const SERVICE_TRACKS: [Track; 4] = [
    (
        1_000,
        &[
            Fault::Replica(Replica::KilledBeforeCommit),
            Fault::Replica(Replica::KilledAfterCommit),
            Fault::Replica(Replica::Frozen),
            Fault::Call(Call::ReplicaKilled),
            Fault::Call(Call::ReplicaFrozen),
        ],
    ),
    (10_000, &[Fault::Call(Call::ProviderDown), Fault::Call(Call::ProviderSlow)]),
    (
        1_000,
        &[
            Fault::HandlerRejects,
            Fault::Replica(Replica::FunctionHangs),
            Fault::Careless(Mistake::InFunction(Failure::Error)),
            Fault::Careless(Mistake::InFunction(Failure::Deferral)),
            Fault::Careless(Mistake::InFunction(Failure::Panic)),
            Fault::Careless(Mistake::InFunction(Failure::IgnoredSqlError)),
            Fault::Careless(Mistake::InFunction(Failure::Rollback)),
        ],
    ),
    (15_000, &[Fault::HandlerDatabaseCrashed, Fault::Replica(Replica::SwitchedToStandby)]),
];

/// Behind a queue, a service also has these.
const SERVICE_QUEUE_TRACKS: [Track; 3] = [
    TRACKS[0],
    (15_000, &[Fault::SenderKilled, Fault::OutboxDatabaseCrashed]),
    (8_000, &[Fault::Loss(Loss::QueuePurged), Fault::Loss(Loss::SecondReader)]),
];

/// If its functions share transactions, it also has this.
const SHARING_TRACK: Track = (3_000, &[Fault::Careless(Mistake::InFunction(Failure::Commit))]);

fn tracks(system: &System) -> Vec<Track> {
    if system.has_service() {
        let behind_queue: &[Track] = if system.stores_once { &[] } else { &SERVICE_QUEUE_TRACKS };
        let with_sharing: &[Track] = if replica::shares_transactions() { &[SHARING_TRACK] } else { &[] };
        return [&SERVICE_TRACKS, behind_queue, with_sharing].concat();
    }
    let mut tracks = TRACKS.to_vec();
    if !system.links.is_empty() {
        [tracks[0], tracks[2]] = DIRECT_TRACKS;
        tracks.push(MIRROR_TRACK);
    } else if system.cluster.is_some() {
        [tracks[0], tracks[2]] = KAFKA_TRACKS;
    } else if system.stores_once {
        [tracks[0], tracks[2]] = ONCE_TRACKS;
    }
    tracks
}

pub(crate) struct Tally {
    pub(crate) fault: Fault,
    pub(crate) injected: usize,
    pub(crate) effective: usize,
}

/// Injects faults for this long, and then until each has had its effect. One fault can cancel the
/// effect of another, as when the database crashes under a stalled handler.
pub(crate) async fn inject(system: &System, seed: u64, duration: Duration) -> Vec<Tally> {
    let (start, mut seeds) = (Instant::now(), StdRng::seed_from_u64(seed));
    let tracks = tracks(system).into_iter().map(|(pause, faults)| {
        let mut random = StdRng::seed_from_u64(seeds.random());
        let mut tallies: Vec<_> = faults.iter().map(|&fault| Tally { fault, injected: 0, effective: 0 }).collect();
        let is_due =
            move |tally: &Tally| start.elapsed() < if tally.effective == 0 { duration + OVERTIME } else { duration };
        async move {
            while tallies.iter().any(is_due) {
                let mut round: Vec<_> = tallies.iter_mut().collect();
                round.shuffle(&mut random);
                for tally in round.into_iter().filter(|tally| is_due(tally)) {
                    let [pause, outage] =
                        [0..pause, 500..5_000].map(|range| Duration::from_millis(random.random_range(range)));
                    sleep(pause).await;
                    let began = start.elapsed();
                    let is_effective = tally.fault.inject(system, outage).await.is_some();
                    tally.injected += 1;
                    tally.effective += usize::from(is_effective);
                    let note = if is_effective { "" } else { " (no effect seen)" };
                    println!(
                        "{} {began:>8.1?} to {:>6.1?}  {:?}{note}",
                        system.destination,
                        start.elapsed(),
                        tally.fault
                    );
                }
            }
            tallies
        }
    });
    join_all(tracks).await.into_iter().flatten().collect()
}

impl Fault {
    const fn point(self) -> Point {
        match self {
            Self::SenderKilled
            | Self::OutboxDatabaseCrashed
            | Self::Storing(_)
            | Self::Mirror(_)
            | Self::Kafka(_)
            | Self::Loss(_) => Point::Sent,
            Self::ReceiverKilledBeforeStore | Self::ReceiverFrozen => Point::Received,
            Self::ReceiverKilledBeforeDelete | Self::DeleteLost => Point::Deleting,
            Self::HandlerStalledBeforeApply | Self::HandlerRejects => Point::Requested,
            Self::HandlerKilledBeforeCommit
            | Self::HandlerStalledAfterApply
            | Self::HandlerDatabaseCrashed
            | Self::Replica(_) => Point::Applying,
            Self::HandlerKilledAfterCommit => Point::Committed,
            Self::HandlerRejectsInRun | Self::HandlerKilledInRun => Point::Joined,
            Self::Careless(_) => Point::Mistaken,
            Self::Call(_) => Point::Charged,
            Self::Dispatcher(fault) => fault.point(),
        }
    }

    /// Returns `Some` if the effect was seen. Either way, everything is running again.
    async fn inject(self, system: &System, outage: Duration) -> Option<()> {
        match self {
            Self::Careless(mistake) => mislead(system, mistake).await,
            Self::Storing(fault) => fault.inject(system, outage).await,
            Self::Mirror(fault) => fault.inject(system, outage).await,
            Self::Kafka(fault) => fault.inject(system, outage).await,
            Self::Dispatcher(fault) => fault.inject(system).await,
            Self::Replica(fault) => fault.inject(system, outage).await,
            Self::Call(fault) => fault.inject(system, outage).await,
            Self::Loss(fault) => fault.inject(system, outage).await,
            _ => self.inject_at_caught_message(system, outage).await,
        }
    }

    /// For a fault that strikes when a message reaches its point.
    async fn inject_at_caught_message(self, system: &System, outage: Duration) -> Option<()> {
        let tap = &system.tap;
        let takes_responses = matches!(
            self,
            Self::ReceiverKilledBeforeStore
                | Self::ReceiverKilledBeforeDelete
                | Self::ReceiverFrozen
                | Self::HandlerKilledBeforeCommit
                | Self::HandlerKilledAfterCommit
                | Self::HandlerKilledInRun
                | Self::HandlerDatabaseCrashed
        );
        let disrupting = if takes_responses { Some(system.responses.read().await) } else { None };
        let caught = tap.catch(self.point()).await?;
        let Caught { entry, receiver, mark, .. } = caught;
        let reaches = |point| tap.reaches(mark, entry, point);
        match self {
            Self::ReceiverKilledBeforeStore | Self::ReceiverKilledBeforeDelete => {
                system.receivers[receiver?].restart();
                caught.cancel();
                drop(disrupting);
                reaches(Point::Received).await
            }
            Self::ReceiverFrozen => {
                let receiver = &system.receivers[receiver?];
                receiver.signal("-STOP");
                drop(caught);
                // Another receiver stores the message. Then this one wakes with its stale copy.
                let taken_over = reaches(Point::Deleting).await;
                let thawed = tap.mark();
                receiver.signal("-CONT");
                drop(disrupting);
                taken_over?;
                tap.reaches(thawed, entry, Point::Deleting).await
            }
            Self::DeleteLost => {
                caught.cancel();
                reaches(Point::Received).await
            }
            Self::HandlerKilledBeforeCommit | Self::HandlerKilledAfterCommit | Self::HandlerKilledInRun => {
                let webhook = system.webhook.as_ref()?;
                webhook.kill();
                sleep(outage / 4).await;
                webhook.restart();
                drop(disrupting);
                reaches(if self.point() == Point::Committed { Point::Fenced } else { Point::Committed }).await
            }
            Self::HandlerStalledBeforeApply => {
                // It continues after its retry and the account's next message.
                let is_later = |other: Entry| other.account == entry.account && other.sequence > entry.sequence;
                tap.find(mark, |point, other| point == Point::Committed && is_later(other)).await?;
                expect_fenced(tap, caught).await
            }
            Self::HandlerStalledAfterApply => {
                // It times out, and its retry has to wait in `outbox_apply`.
                reaches(Point::Requested).await?;
                sleep(outage / 4).await;
                expect_fenced(tap, caught).await
            }
            Self::HandlerRejects | Self::HandlerRejectsInRun => {
                caught.cancel();
                reaches(Point::Requested).await
            }
            Self::SenderKilled => {
                system.senders[0].restart();
                reaches(Point::Sent).await
            }
            Self::OutboxDatabaseCrashed => {
                // The sender gets no confirmation, and has to resend from the recovered database.
                system.outbox.control(Server::stop).await;
                sleep(outage).await;
                system.outbox.control(Server::start).await;
                reaches(Point::Sent).await
            }
            Self::HandlerDatabaseCrashed => {
                system.inbox.control(Server::stop).await;
                drop(caught);
                sleep(outage).await;
                system.inbox.control(Server::start).await;
                drop(disrupting);
                // The crash rolled back its mark, so `outbox_apply` returns true again.
                reaches(Point::Applying).await
            }
            Self::Careless(_)
            | Self::Storing(_)
            | Self::Mirror(_)
            | Self::Kafka(_)
            | Self::Dispatcher(_)
            | Self::Replica(_)
            | Self::Call(_)
            | Self::Loss(_) => {
                unreachable!("it catches no message")
            }
        }
    }
}

/// Has the handler make a mistake, and waits until the message is applied after all.
async fn mislead(system: &System, mistake: Mistake) -> Option<()> {
    let mut alone = None;
    if mistake.loses_effect() {
        alone = Some(system.responses.write().await);
        // The last requests of a killed receiver are still on their way.
        sleep(Duration::from_millis(300)).await;
    }
    let made = system.tap.mislead(mistake).await;
    if alone.is_some() {
        // Until the dispatcher has compared the response with the record.
        let is_noted = "SELECT EXISTS (SELECT FROM billing.outbox_response AS s JOIN billing.outbox AS o
                        ON o.id = s.message_id WHERE (o.payload #>> '{}')::jsonb = $1)";
        let deadline = Instant::now() + Duration::from_secs(5);
        let entry = made.map(|(entry, _)| serde_json::json!(entry));
        while Instant::now() < deadline
            && !sqlx::query_scalar(is_noted).bind(&entry).fetch_one(&system.inbox.pool).await.unwrap_or(false)
        {
            sleep(Duration::from_millis(20)).await;
        }
    }
    drop(alone);
    let (entry, mark) = made?;
    match mistake {
        Mistake::AppliesInUpdate | Mistake::CommitsLate | Mistake::FailsAfterCommit => Some(()),
        Mistake::InFunction(_) => service::is_done(system, entry).await,
        _ => system.tap.reaches(mark, entry, Point::Committed).await,
    }
}

/// Ends a stall, and waits for a request for the same entry to be fenced or to fail.
pub(crate) async fn expect_fenced(tap: &Tap, caught: Caught) -> Option<()> {
    let (entry, mark) = (caught.entry, tap.mark());
    drop(caught);
    let point = tap.find(mark, |point, other| other == entry && matches!(point, Point::Fenced | Point::Failed)).await?;
    (point == Point::Fenced).then_some(())
}
