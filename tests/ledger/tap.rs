//! Records each step of each message, and stalls one on request.
//!
//! A fault catches a message at an exact step and waits for the effect, so it does not depend on
//! the speed of the machine.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::routing::post;
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::entries::Entry;
use crate::mistakes::Mistake;

/// After this wait, a fault counts as having had no effect.
const WAIT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Point {
    /// The queue has accepted it, and the sender does not know yet.
    Sent,
    /// The queue has delivered it, and the receiver does not have it yet.
    Received,
    /// The receiver has stored it, and the queue has not seen the delete yet.
    Deleting,
    /// It is next in a request that has handled its predecessor.
    Joined,
    /// The handler has not called `outbox_apply` yet. A Rust function begins here, after that call.
    Requested,
    /// `outbox_apply` returned true, and the transaction is open.
    Applying,
    /// The handler has committed, and has not responded yet.
    Committed,
    /// `outbox_apply` returned false.
    Fenced,
    /// The handler has made a mistake, and has not responded yet.
    Mistaken,
    /// The handler's transaction failed.
    Failed,
    /// The handler was told to reject it.
    Rejected,
    /// The provider has charged it, now or earlier, and has not responded yet.
    Charged,
    /// The provider is down.
    ChargeRefused,
}

#[derive(Default)]
pub(crate) struct Tap {
    events: Mutex<Vec<(Point, Entry)>>,
    traps: Mutex<Vec<(Point, oneshot::Sender<Caught>)>>,
    /// For the next request that is the first of its entry.
    next_mistake: Mutex<Option<Mistake>>,
    mistakes: Mutex<HashMap<Entry, Mistake>>,
}

/// A stalled step. It continues when this is dropped.
pub(crate) struct Caught {
    pub(crate) entry: Entry,
    /// The receiver or the replica of a service, if the step is one of theirs.
    pub(crate) receiver: Option<usize>,
    /// The value of [`Tap::mark`] just after the step.
    pub(crate) mark: usize,
    cancel: oneshot::Sender<()>,
}

impl Caught {
    /// Makes [`Tap::pass`] return false.
    pub(crate) fn cancel(self) {
        let _disconnected = self.cancel.send(());
    }
}

impl Tap {
    /// Reports a step, and returns whether to continue with it.
    pub(crate) async fn pass(&self, point: Point, receiver: Option<usize>, entries: &[Entry]) -> bool {
        let Some(&entry) = entries.first() else { return true };
        self.events.lock().unwrap().extend(entries.iter().map(|entry| (point, *entry)));
        // A trap whose fault has given up must not take the step from one that still waits.
        self.traps.lock().unwrap().retain(|(_, trap)| !trap.is_closed());
        let trap = self.traps.lock().unwrap().extract_if(.., |(wanted, _)| *wanted == point).next();
        let Some((_, trap)) = trap else { return true };
        let (cancel, cancelled) = oneshot::channel();
        drop(trap.send(Caught { entry, receiver, mark: self.mark(), cancel }));
        cancelled.await.is_err()
    }

    /// Stalls the next message that reaches this point.
    pub(crate) async fn catch(&self, point: Point) -> Option<Caught> {
        let (trap, caught) = oneshot::channel();
        self.traps.lock().unwrap().push((point, trap));
        timeout(WAIT, caught).await.ok()?.ok()
    }

    /// Has the handler make this mistake with a new message, and returns that once it has.
    pub(crate) async fn mislead(&self, mistake: Mistake) -> Option<(Entry, usize)> {
        let mark = self.mark();
        *self.next_mistake.lock().unwrap() = Some(mistake);
        let is_made = |point, entry| point == Point::Mistaken && self.mistake_with(entry) == Some(mistake);
        let found = timeout(WAIT / 5, self.find_step(mark, is_made)).await.ok().flatten();
        self.next_mistake.lock().unwrap().take();
        Some((found?.1, mark))
    }

    /// The mistake that the handler was told to make with this entry.
    pub(crate) fn mistake_with(&self, entry: Entry) -> Option<Mistake> {
        self.mistakes.lock().unwrap().get(&entry).copied()
    }

    fn assign_mistake(&self, entry: Entry, is_in_group: bool) -> Option<Mistake> {
        let requests = self.events.lock().unwrap().iter().filter(|step| **step == (Point::Requested, entry)).count();
        let mistake =
            self.next_mistake.lock().unwrap().take_if(|it| requests == 1 && (is_in_group || !it.needs_group()))?;
        self.mistakes.lock().unwrap().insert(entry, mistake);
        Some(mistake)
    }

    /// The current position in the record.
    pub(crate) fn mark(&self) -> usize {
        self.events.lock().unwrap().len()
    }

    /// Waits for the first matching step after the mark.
    pub(crate) async fn find(&self, mark: usize, matches: impl Fn(Point, Entry) -> bool) -> Option<Point> {
        Some(self.find_step(mark, matches).await?.0)
    }

    async fn find_step(&self, mark: usize, matches: impl Fn(Point, Entry) -> bool) -> Option<(Point, Entry)> {
        let first = || self.events.lock().unwrap()[mark..].iter().copied().find(|step| matches(step.0, step.1));
        let polling = async {
            loop {
                if let Some(step) = first() {
                    return step;
                }
                sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(WAIT, polling).await.ok()
    }

    /// Waits until the entry reaches this point after the mark.
    pub(crate) async fn reaches(&self, mark: usize, entry: Entry, point: Point) -> Option<()> {
        self.find(mark, |at, other| (at, other) == (point, entry)).await.map(drop)
    }

    /// For each entry that reached this point, how often it did.
    pub(crate) fn counts(&self, point: Point) -> Vec<usize> {
        let mut counts = HashMap::new();
        for (_, entry) in self.events.lock().unwrap().iter().filter(|(at, _)| *at == point) {
            *counts.entry(*entry).or_default() += 1;
        }
        counts.into_values().collect()
    }

    /// Returns the URL for a [`Remote`].
    pub(crate) async fn listen(self: Arc<Self>) -> String {
        let tap = Arc::clone(&self);
        let mistake = async move |body: String| {
            let (entry, is_in_group) = serde_json::from_str(&body).unwrap();
            serde_json::to_string(&tap.assign_mistake(entry, is_in_group)).unwrap()
        };
        let pass = move |body: String| async move {
            let (point, replica, entry) = serde_json::from_str(&body).unwrap();
            self.pass(point, replica, &[entry]).await.to_string()
        };
        serve(Router::new().route("/", post(pass)).route("/mistake", post(mistake))).await
    }
}

/// The tap, as another process sees it.
#[derive(Clone)]
pub(crate) struct Remote {
    client: reqwest::Client,
    url: String,
    replica: Option<usize>,
}

impl Remote {
    pub(crate) fn new(url: String, replica: Option<usize>) -> Self {
        Self { client: client(), url, replica }
    }

    /// The mistake to make with this entry.
    pub(crate) async fn mistake(&self, entry: Entry, is_in_group: bool) -> Option<Mistake> {
        let body = serde_json::to_string(&(entry, is_in_group)).unwrap();
        let request = self.client.post(format!("{}/mistake", self.url)).body(body);
        serde_json::from_str(&request.send().await.unwrap().text().await.unwrap()).unwrap()
    }

    pub(crate) async fn pass(&self, point: Point, entry: Entry) -> bool {
        let request = self.client.post(&self.url).body(serde_json::to_string(&(point, self.replica, entry)).unwrap());
        request.send().await.unwrap().text().await.unwrap().parse().unwrap()
    }
}

pub(crate) fn client() -> reqwest::Client {
    reqwest::Client::builder().no_proxy().build().unwrap()
}

/// Serves on a free loopback port, and returns the URL.
pub(crate) async fn serve(router: Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, router).into_future());
    url
}
