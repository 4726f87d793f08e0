//! What the order guard and the wake-up cost producers, and how soon a message is taken by a dispatcher that slept.

mod idle;
mod producing;

use std::time::Duration;

use ordered_outbox::{Dispatcher, DispatcherConfig};
use tokio_util::sync::CancellationToken;

use bench_support::accepting::{Accepting, Countdown};
use bench_support::database::Database;
use bench_support::report::Report;
use bench_support::samples::Samples;
use bench_support::table::Table;
use bench_support::{progress, quick_or};
use producing::{Way, many, singly, turn_of};

fn main() {
    bench_support::run(async {
        let mut report = Report::new("producers");
        let empty = Database::load(&Table::empty()).await;
        guard(&empty, &mut report).await;
        wake_up(&empty, &mut report).await;
        at_once(&empty, &mut report).await;
        idle::latency(&empty, &mut report).await;
        idle::cost(&empty, &mut report).await;
        report.write();
    });
}

fn time() -> Duration {
    quick_or(Duration::from_millis(700), Duration::from_secs(4))
}

/// Every message is of an aggregate that had none, for which the guard has most to do. The ways take turns of a quarter of a second, so
/// that a disk or a neighbour that is slow for a while is so for all of them.
async fn guard(empty: &Database, report: &mut Report) {
    let turns = quick_or(5, 60);
    for producers in [1, 16, 64] {
        let scenario = format!("{producers} producers, each message of an aggregate of its own");
        let _progress = progress::step(&scenario);
        let database = empty.copy().await;
        let pool = database.plain_pool(producers).await;
        let mut ways = [(Way::Insert, 0.0), (Way::Enqueue, 0.0), (Way::Function, 0.0)];
        for turn in 0..=turns {
            ways.rotate_left(1);
            for (way, rates) in &mut ways {
                let rate = turn_of(&pool, producers, *way, Duration::from_millis(250)).await;
                // the first one makes connections and plans
                *rates += if turn == 0 { 0.0 } else { rate };
            }
        }
        pool.close().await;
        let rate = |of| ways.iter().find(|(way, _)| *way == of).unwrap().1 / f64::from(turns);
        let bare = rate(Way::Insert);
        report.row(&scenario, "plain INSERT", bare, "commits/s");
        report.row(&scenario, "outbox_enqueue / plain INSERT", rate(Way::Function) / bare, "");
        report.at_least(0.85, &scenario, "enqueue with the order guard / plain INSERT", rate(Way::Enqueue) / bare, "");
    }
}

async fn wake_up(empty: &Database, report: &mut Report) {
    let scenario = "64 producers and a dispatcher that keeps up";
    let _progress = progress::step(scenario);
    let (mut ratios, mut rates) = (Samples::default(), Samples::default());
    for round in 0..quick_or(3, 5) {
        // neither is always the first
        let (mut on, mut off) = (0.0, 0.0);
        for wakes in if round % 2 == 0 { [true, false] } else { [false, true] } {
            let database = empty.copy().await;
            let store = database.store(4).await;
            let publisher = Accepting { latency: Duration::ZERO, countdown: Countdown::from(u64::MAX) };
            let config = DispatcherConfig { wake_up: wakes, ..DispatcherConfig::default() };
            let stop = CancellationToken::new();
            let running = tokio::spawn(Dispatcher::new(store.clone(), publisher, config).unwrap().run(stop.clone()));
            let pool = database.plain_pool(64).await;
            turn_of(&pool, 64, Way::Enqueue, Duration::ZERO).await;
            *(if wakes { &mut on } else { &mut off }) = turn_of(&pool, 64, Way::Enqueue, time()).await;
            pool.close().await;
            stop.cancel();
            running.await.unwrap().unwrap();
            store.pool().close().await;
        }
        ratios.push(on / off);
        rates.push(on);
    }
    report.row(scenario, "with wake-up", rates.median(), "commits/s");
    report.at_least(0.97, scenario, "commits with wake-up / without", ratios.median(), "");
}

async fn at_once(empty: &Database, report: &mut Report) {
    let scenario = "1,000 messages";
    let _progress = progress::step(scenario);
    let mut ratios = Samples::default();
    for _ in 0..quick_or(2, 5) {
        let database = empty.copy().await;
        ratios.push(singly(&database, 1_000).await.as_secs_f64() / many(&database, 1_000).await.as_secs_f64());
    }
    report.at_least(20.0, scenario, "a plain INSERT each, committed each / one enqueue_many", ratios.median(), "x");
}
