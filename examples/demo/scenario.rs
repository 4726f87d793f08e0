//! The course of events, from an empty database to the last check.

use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow};
use sqlx::PgPool;
use sqlx::postgres::{PgConnectOptions, PgListener, PgPoolOptions};

use crate::board::Board;
use crate::count::Count;
use crate::fleet::{DISPATCHERS, Fleet, Kill};
use crate::gate::Story;
use crate::loss::Loss;
use crate::outbox::Outbox;
use crate::pause::Pause;
use crate::producers::{Pace, Shop};
use crate::prometheus::Prometheus;
use crate::queue::Queue;
use crate::relay::Relays;
use crate::report::{Incidents, Report, Side};
use crate::scrape::Scraper;
use crate::{crashes, gate, journal, loss, pause, producers, verify};

/// For the producers, the crashes and the checks.
const CONNECTIONS: u32 = 12;

pub(crate) async fn run(
    run: String,
    options: PgConnectOptions,
    outbox: Outbox,
    queue: Queue,
    board: Arc<Board>,
    pace: Pace,
    prometheus: Option<Prometheus>,
) -> Result<Report> {
    let inbox = outbox.inbox();
    outbox.output(&["migrate"]).await?;
    inbox.output(&["migrate", "--inbox", "--require-apply"]).await?;
    // No ping before each transaction: the server is near, and an error ends the demo anyway.
    let pool =
        PgPoolOptions::new().max_connections(CONNECTIONS).test_before_acquire(false).connect_with(options).await?;
    sqlx::raw_sql(include_str!("schema.sql")).execute(&pool).await.context("cannot create the demo's tables")?;

    let mut ledger = PgListener::connect_with(&pool).await?;
    ledger.listen("ledger").await?;
    let lock = crashes::lock_account(&pool).await?;

    let log_folder = std::env::temp_dir().join(&run);
    std::fs::create_dir(&log_folder).with_context(|| format!("cannot create {}", log_folder.display()))?;
    let targets = prometheus.as_ref().map(Prometheus::scrape).transpose()?.unwrap_or_default();
    if let Some(prometheus) = &prometheus {
        board.say(&format!("Prometheus: {}", prometheus.url));
    }

    let relays = Relays::start(&queue.endpoint, DISPATCHERS).await?;
    let scraper = Scraper::default();
    // The consumers come first, so that the dispatchers' schedule finds them at its first look.
    let consumers = Fleet::consumers(&inbox, &queue, &log_folder, &targets.inbox).await?;
    verify::until_receiving(&pool).await?;
    let dispatchers = Fleet::dispatchers(&outbox, &queue, &relays, &log_folder, &targets.outbox).await?;
    board.say(&format!("three dispatchers and two consumers run; their logs are in {}", log_folder.display()));

    let course = async {
        let ((), skipped, (retried, loss), (pause, dispatcher_kill), consumer_kill) = tokio::try_join!(
            producers::run(Shop { pool: pool.clone(), board: Arc::clone(&board) }, pace),
            gate::skip_unsendable(&outbox, &scraper, &board),
            disturb_inbox(&outbox, &inbox, &queue, &pool, &board),
            disturb_dispatchers(&dispatchers, &relays, &scraper, &pool, &board),
            crashes::of_consumer(&consumers, lock, &pool, &board),
        )?;

        verify::until_all_done(&pool, &outbox).await?;
        queue.until_empty().await?;
        verify::until_all_done(&pool, &inbox).await?;

        // The last notifications may still be on their way.
        let booked = verify::ledger(&pool).await?.messages as u64;
        board.until(|_, delivered| delivered.total() >= booked).await;

        if let Some(prometheus) = &prometheus {
            board.say("waiting for the final scrape");
            prometheus.sees().await;
        }
        anyhow::Ok((skipped, retried, loss, pause, dispatcher_kill, consumer_kill))
    };
    let (skipped, retried, loss, pause, dispatcher_kill, consumer_kill) = tokio::select! {
        // The processes come first: their error is the cause of all others.
        biased;
        error = dispatchers.unexpected_end() => Err(error),
        error = consumers.unexpected_end() => Err(error),
        Err(error) = journal::follow(ledger, |entry| board.record(entry)) => Err(error),
        () = board.show() => Err(anyhow!("the progress display ended")),
        () = scraper.follow(&dispatchers) => Err(anyhow!("the scrapes ended")),
        ended = Box::pin(course) => ended,
    }?;

    board.say(&format!("{} requests to the queue had several messages of one aggregate", relays.runs()));
    let peaks = scraper.scrape(&dispatchers).await?;
    let sending = Side { kill: dispatcher_kill, gate: skipped, dispatchers: dispatchers.stop().await? };
    let receiving = Side { kill: consumer_kill, gate: retried, dispatchers: consumers.stop().await? };

    for table in [&outbox, &inbox] {
        let verified = table.output(&["verify"]).await?;
        board.say(&format!("{}: {}", table.quoted("verify"), verified.trim_end()));
    }
    let (rows, ledger) = tokio::try_join!(verify::rows(&pool), verify::ledger(&pool))?;
    let count = Count::new(&rows, &board.tracker());
    pool.close().await;

    let incidents = Incidents { outbox: sending, inbox: receiving, loss, pause };
    let report = Report::new(&board, count, ledger, incidents, peaks, prometheus.map(|it| it.url));
    if report.problems.is_empty() {
        std::fs::remove_dir_all(&log_folder).with_context(|| format!("cannot remove {}", log_folder.display()))?;
    }
    Ok(report)
}

/// Loses one event, while the consumer rejects another. The repair comes last, since it would report that gate.
async fn disturb_inbox(
    outbox: &Outbox,
    inbox: &Outbox,
    queue: &Queue,
    pool: &PgPool,
    board: &Board,
) -> Result<(Story, Loss)> {
    let (retried, waiting) =
        tokio::try_join!(gate::retry_rejected(inbox, pool, board), loss::cause(queue, inbox, pool, board))?;
    Ok((retried, loss::repair(waiting, outbox, board).await?))
}

/// Shortly before half of the messages are sent, pauses one dispatcher and kills another.
async fn disturb_dispatchers(
    dispatchers: &Fleet,
    relays: &Relays,
    scraper: &Scraper,
    pool: &PgPool,
    board: &Board,
) -> Result<(Pause, Kill)> {
    verify::until_claimed(pool, board.expected() * 2 / 5).await?;

    let paused = pause::begin(dispatchers, relays, pool, board).await?;
    let kill = crashes::of_dispatcher(dispatchers, pool, board).await?;
    Ok((pause::end(paused, dispatchers, scraper, pool, board).await?, kill))
}
