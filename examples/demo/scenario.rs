//! The course of events, from an empty database to the last check.

use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow};
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use crate::board::Board;
use crate::count::Count;
use crate::fleet::Fleet;
use crate::outbox::Outbox;
use crate::producers::Shop;
use crate::prometheus::Prometheus;
use crate::queue::Queue;
use crate::report::{Report, Side};
use crate::{gate, handler, producers, verify};

/// For the producers and the checks, and as many for the handler.
const CONNECTIONS: u32 = 10;

pub(crate) async fn run(
    run: String,
    options: PgConnectOptions,
    outbox: Outbox,
    queue: Queue,
    board: Arc<Board>,
    prometheus: Option<Prometheus>,
) -> Result<Report> {
    let inbox = outbox.inbox();
    outbox.output(&["migrate"]).await?;
    inbox.output(&["migrate", "--inbox", "--require-apply"]).await?;
    // No ping before each transaction: the server is near, and an error ends the demo anyway.
    let pools = PgPoolOptions::new().max_connections(CONNECTIONS).test_before_acquire(false);
    let handler_pool = pools.clone().connect_with(options.clone()).await?;
    let pool = pools.connect_with(options).await?;
    sqlx::raw_sql(include_str!("schema.sql")).execute(&pool).await.context("cannot create the demo's tables")?;
    let logs = std::env::temp_dir().join(&run);
    std::fs::create_dir(&logs).with_context(|| format!("cannot create {}", logs.display()))?;
    board.say(&format!("logs: {}", logs.display()));

    let listener = TcpListener::bind("127.0.0.1:0").await.context("no port is free for the handler")?;
    let webhook = format!("http://{}/events", listener.local_addr()?);
    let targets = prometheus.as_ref().map(Prometheus::scrape).transpose()?.unwrap_or_default();
    if let Some(prometheus) = &prometheus {
        board.say(&format!("Prometheus: {}", prometheus.url));
    }
    let mut dispatchers = Fleet::dispatchers(&outbox, &queue, &logs, &targets.outbox)?;
    let mut receivers = Fleet::receivers(&inbox, &queue, &webhook, &logs, &targets.inbox)?;

    let (dispatcher_killed, dispatcher_kill) = oneshot::channel();
    let (receiver_killed, receiver_kill) = oneshot::channel();
    let half_claimed = async { verify::until_claimed(&pool, board.expected() / 2).await.map(|()| None) };
    let stalled = async { Ok(Some(board.until_stalled().await)) };
    let course = async {
        let ((), skipped, retried) = tokio::try_join!(
            producers::run(Shop { pool: pool.clone(), board: Arc::clone(&board) }),
            gate::skip_unsendable(&outbox, &board),
            gate::retry_rejected(&inbox, &pool, &board),
        )?;
        let kills = (dispatcher_kill.await?, receiver_kill.await?);
        verify::until_all_done(&pool, &outbox).await?;
        queue.until_empty().await?;
        verify::until_all_done(&pool, &inbox).await?;
        if let Some(prometheus) = &prometheus {
            board.say("waiting for the final scrape");
            prometheus.sees().await;
        }
        anyhow::Ok((kills, skipped, retried))
    };
    let (kills, skipped, retried) = tokio::select! {
        // The processes come first: their error is the cause of all others.
        biased;
        Err(error) = dispatchers.lose_one(half_claimed, &pool, &board, dispatcher_killed) => Err(error),
        Err(error) = receivers.lose_one(stalled, &pool, &board, receiver_killed) => Err(error),
        Err(error) = handler::serve(listener, &handler_pool, &board) => Err(error),
        () = board.show() => Err(anyhow!("the progress display ended")),
        ended = Box::pin(course) => ended,
    }?;
    let scrape = dispatchers.scrape().await?;
    let sending = Side { kill: kills.0, gate: skipped, dispatchers: dispatchers.stop().await? };
    let receiving = Side { kill: kills.1, gate: retried, dispatchers: receivers.stop().await? };

    for table in [&outbox, &inbox] {
        let verified = table.output(&["verify"]).await?;
        board.say(&format!("{}: {}", table.quoted("verify"), verified.trim_end()));
    }
    let (rows, ledger) = tokio::try_join!(verify::rows(&pool), verify::ledger(&pool))?;
    let count = Count::new(&rows, &board.tracker());
    tokio::join!(pool.close(), handler_pool.close());
    let report = Report::new(&board, count, ledger, sending, receiving, scrape, prometheus.map(|it| it.url));
    if report.problems.is_empty() {
        std::fs::remove_dir_all(&logs).with_context(|| format!("cannot remove {}", logs.display()))?;
    }
    Ok(report)
}
