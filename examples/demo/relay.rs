//! A TCP relay between each dispatcher and the queue. It tells the demo when a request is in flight,
//! which lasts too briefly to be found by looking.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context as _, Result};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use url::Url;

/// In the headers of each request that sends messages.
const SEND: &[u8] = b"AmazonSQS.SendMessage";

/// In the link of a message that shares its request with its predecessor.
const RUN: &[u8] = b" run ";

/// The relays end with this value.
pub(crate) struct Relays {
    /// What each dispatcher uses as `AWS_ENDPOINT_URL`.
    pub(crate) endpoints: Vec<String>,
    watch: Arc<Watch>,
    _listeners: JoinSet<()>,
}

/// What the relays share.
#[derive(Default)]
struct Watch {
    /// Whoever waits for the next request.
    catcher: Mutex<Option<oneshot::Sender<CaughtRequest>>>,
    runs: AtomicU64,
}

/// A request that has left its dispatcher. It continues to the queue when this is dropped.
pub(crate) struct CaughtRequest {
    /// The index of its endpoint.
    pub(crate) relay: usize,
    _release: oneshot::Sender<()>,
}

impl Relays {
    pub(crate) async fn start(queue_endpoint: &str, count: usize) -> Result<Self> {
        let url = Url::parse(queue_endpoint).context("AWS_ENDPOINT_URL is not a URL")?;
        let host_and_port = url.host_str().zip(url.port_or_known_default()).context("AWS_ENDPOINT_URL has no host")?;
        let queue = format!("{}:{}", host_and_port.0, host_and_port.1);

        let watch = Arc::default();
        let mut endpoints = Vec::new();
        let mut listeners = JoinSet::new();
        for relay in 0..count {
            let listener = TcpListener::bind("127.0.0.1:0").await.context("no port is free")?;
            endpoints.push(format!("http://{}", listener.local_addr()?));
            listeners.spawn(accept(listener, relay, queue.clone(), Arc::clone(&watch)));
        }

        Ok(Self { endpoints, watch, _listeners: listeners })
    }

    /// How many requests have had a run.
    pub(crate) fn runs(&self) -> u64 {
        self.watch.runs.load(Ordering::Relaxed)
    }

    /// Waits until any dispatcher sends messages.
    pub(crate) async fn catch_request(&self) -> Result<CaughtRequest> {
        let (catcher, caught) = oneshot::channel();
        *self.watch.catcher.lock().unwrap_or_else(PoisonError::into_inner) = Some(catcher);
        caught.await.context("the relays have ended")
    }
}

async fn accept(listener: TcpListener, relay: usize, queue: String, watch: Arc<Watch>) {
    // A connection's error only closes it, which the dispatcher reports.
    let mut connections = JoinSet::new();
    while let Ok((dispatcher, _)) = listener.accept().await {
        connections.spawn(forward(dispatcher, relay, queue.clone(), Arc::clone(&watch)));
    }
}

/// Copies both directions until either side closes.
async fn forward(mut dispatcher: TcpStream, relay: usize, queue: String, watch: Arc<Watch>) -> std::io::Result<()> {
    let mut queue = TcpStream::connect(queue).await?;
    queue.set_nodelay(true)?;
    dispatcher.set_nodelay(true)?;
    let (mut from_dispatcher, mut to_dispatcher) = dispatcher.split();
    let (mut from_queue, mut to_queue) = queue.split();

    let requests = async {
        let mut bytes = Vec::with_capacity(16 << 10);
        while from_dispatcher.read_buf(&mut bytes).await? > 0 {
            if bytes.windows(SEND.len()).any(|window| window == SEND) {
                offer(relay, &watch).await;
            }
            watch.runs.fetch_add(bytes.windows(RUN.len()).any(|window| window == RUN).into(), Ordering::Relaxed);
            to_queue.write_all(&bytes).await?;
            bytes.clear();
        }
        Ok(())
    };

    tokio::select! {
        ended = requests => ended,
        ended = tokio::io::copy(&mut from_queue, &mut to_dispatcher) => ended.map(drop),
    }
}

/// If somebody waits for a request, this gives it to them, and returns when they have dropped it.
async fn offer(relay: usize, watch: &Watch) {
    let Some(catcher) = watch.catcher.lock().unwrap_or_else(PoisonError::into_inner).take() else { return };

    let (release, released) = oneshot::channel();
    drop(catcher.send(CaughtRequest { relay, _release: release }));
    let _dropped = released.await;
}
