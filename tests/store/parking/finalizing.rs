//! A parker, a finalizer, a claim, a release, a reaper and a purge on the rows of one aggregate at the same moment.

use std::time::Duration;

use ordered_outbox::Store;
use ordered_outbox::internals::{self, Finalized, Settlement, Verdict};
use ordered_outbox::operator::Action;
use sqlx::Connection as _;
use test_support::{Postgres, execute, expire_leases, ids, replacement, rows, seed};

use super::statement::{Statement, claimed_ids, only_ids, purged, rows_parked};
use super::{claim, claim_runs, claimed, connect, done, finalize, kill_heads, outbox, park, parked, sweep};

const NONE: [i64; 0] = [];

#[tokio::test]
async fn a_finalize_is_busy_while_its_successor_is_parked() {
    for (postgres, _) in Postgres::all() {
        let (database, store) = outbox(postgres, &["a", "a"]).await;
        let mut parker = connect(&database).await;
        let mut parking = parker.begin().await.unwrap();
        assert_eq!(rows_parked(&Statement::park().run(&mut parking).await), 1);
        let a1 = &claim(&store).await[0];
        assert_eq!(finalize(&store, done(a1)).await, Finalized::Busy);
        assert_eq!(rows(&store).await[0].1, "processing", "it is not written without the row behind it");
        parking.commit().await.unwrap();
        assert_eq!((parked(&store).await, a1.id), (vec![2], 1));
        assert_eq!(finalize(&store, done(a1)).await, Finalized::Finalized);
        assert_eq!((parked(&store).await, sweep(&store).await), (vec![], vec![]));
        assert_eq!(claimed(&store).await, [2]);
    }
}

/// What a crash could take back is a success alone: it is repeated under the same id. A failure would be repeated without its backoff.
#[tokio::test]
async fn a_success_does_not_wait_for_the_disk_and_everything_else_does() {
    for (postgres, major) in Postgres::all() {
        let (database, store) = outbox(postgres, &["a", "b"]).await;
        let claimed = claim(&store).await;
        let mut finalizer = connect(&database).await;
        for (verdict, waits) in [("done", "off"), ("backoff", "on")] {
            let mut finalizing = finalizer.begin().await.unwrap();
            let finalize = Statement::done(&claimed[0])
                .changed("$3::text[]", &format!("array_replace($3::text[], 'done', '{verdict}')"));
            assert_eq!(only_ids(&finalize.run(&mut finalizing).await), [1]);
            let setting: String =
                sqlx::query_scalar("SHOW synchronous_commit").fetch_one(&mut *finalizing).await.unwrap();
            assert_eq!(setting, waits, "PostgreSQL {major}: {verdict}");
            finalizing.rollback().await.unwrap();
        }
        let setting: String = sqlx::query_scalar("SHOW synchronous_commit").fetch_one(&mut finalizer).await.unwrap();
        assert_eq!(setting, "on", "PostgreSQL {major}: it is for one transaction");
    }
}

#[tokio::test]
async fn a_parker_passes_over_a_row_that_a_finalize_is_making_ready() {
    for (postgres, _) in Postgres::all() {
        let (database, store) = outbox(postgres, &["a", "a"]).await;
        // it sees a1 pending
        let parker = Statement::park().hold_up(&database, &store).await;
        let a1 = &claim(&store).await[0];
        let mut finalizer = connect(&database).await;
        let mut finalizing = finalizer.begin().await.unwrap();
        assert_eq!(only_ids(&Statement::done(a1).run(&mut finalizing).await), [1]);
        assert_eq!(rows_parked(&parker.go_on().await), 0);
        finalizing.commit().await.unwrap();
        assert_eq!((parked(&store).await, claimed(&store).await), (vec![], vec![2]));
    }
}

/// The parker gets the lock, and sees by the row's version that it was made ready meanwhile.
#[tokio::test]
async fn a_delayed_parker_leaves_a_new_head() {
    for (postgres, _) in Postgres::all() {
        let (database, store) = outbox(postgres, &["a", "a", "b", "b", "b"]).await;
        let parker = Statement::park().hold_up(&database, &store).await;
        for message in claim(&store).await {
            assert_eq!(finalize(&store, done(&message)).await, Finalized::Finalized);
        }
        assert_eq!(rows_parked(&parker.go_on().await), 1);
        assert_eq!(parked(&store).await, [5], "b5 was and is behind b4; a2 and b4 were made ready");
        assert_eq!(claimed(&store).await, [2, 4]);
    }
}

#[tokio::test]
async fn a_delayed_parker_strands_nothing_behind_a_finished_run() {
    for (postgres, _) in Postgres::all() {
        let (database, store) = outbox(postgres, &["a", "a"]).await;
        seed(&store, &[("a", "e"); 3]).await;
        execute(&store, "UPDATE outbox SET available_at = now() + interval '1 hour' WHERE id = 4").await;
        let parker = Statement::park().hold_up(&database, &store).await;
        let run = claim_runs(&store).await;
        assert_eq!(ids(&run), [1, 2, 3]);
        let in_lane = |message| done(message).ending_lane(false);
        let verdicts = [in_lane(&run[0]), in_lane(&run[1]), done(&run[2])];
        assert_eq!(internals::finalize(&store, &verdicts).await.unwrap(), [Finalized::Finalized; 3]);
        assert_eq!(rows_parked(&parker.go_on().await), 1);
        assert_eq!(parked(&store).await, [5], "behind a4, which is not due yet");
        assert_eq!(sweep(&store).await, NONE);
        execute(&store, "UPDATE outbox SET available_at = now() WHERE id = 4").await;
        assert_eq!(super::deliver(&store).await, [4, 5]);
    }
}

/// Its snapshot was taken before the next row was there, so it cannot unpark it: it must not be parked.
#[tokio::test]
async fn a_commit_during_a_finalize_is_not_parked() {
    for (postgres, _) in Postgres::all() {
        let (database, store) = outbox(postgres, &["a"]).await;
        let a1 = &claim(&store).await[0];
        let finalizer = Statement::done(a1).hold_up(&database, &store).await;
        seed(&store, &[("a", "e")]).await;
        assert_eq!(park(&store).await, 0);
        assert_eq!(only_ids(&finalizer.go_on().await), [1]);
        assert_eq!((parked(&store).await, claimed(&store).await), (vec![], vec![2]));
    }
}

/// Why: the same with a parker that does park behind a row that is processing.
#[tokio::test]
async fn parking_behind_a_row_that_is_processing_would_strand_the_next_one() {
    let (database, store) = outbox(Postgres::Latest, &["a"]).await;
    let a1 = &claim(&store).await[0];
    let finalizer = Statement::done(a1).hold_up(&database, &store).await;
    seed(&store, &[("a", "e")]).await;
    let careless = Statement::park()
        .changed("nearest.status IN ('pending', 'dead')", "nearest.status IN ('pending', 'processing', 'dead')")
        .changed("b.status = 'pending' OR", "b.status <> 'dead' OR");
    let mut parker = connect(&database).await;
    assert_eq!(rows_parked(&careless.run(&mut parker).await), 1);
    assert_eq!(only_ids(&finalizer.go_on().await), [1]);
    assert_eq!((parked(&store).await, claimed(&store).await), (vec![2], vec![]));
    assert_eq!((sweep(&store).await, claimed(&store).await), (vec![2], vec![2]));
}

/// Why: the same with a parker that does not check the version of the row.
#[tokio::test]
async fn parking_a_row_that_was_made_ready_since_the_snapshot_would_strand_it() {
    let (database, store) = outbox(Postgres::Latest, &["a", "a"]).await;
    let careless = Statement::park().changed("AND own.version = b.version", "");
    let parker = careless.hold_up(&database, &store).await;
    let a1 = &claim(&store).await[0];
    assert_eq!(finalize(&store, done(a1)).await, Finalized::Finalized);
    assert_eq!(rows_parked(&parker.go_on().await), 1);
    assert_eq!((claimed(&store).await, sweep(&store).await), (vec![], vec![2]));
}

/// A raw INSERT commits between the two while the parker is held up.
#[tokio::test]
async fn a_late_commit_goes_first_and_unparks_its_successor() {
    let (database, store) = outbox(Postgres::Latest, &["a"]).await;
    let mut producer = connect(&database).await;
    let mut late = producer.begin().await.unwrap();
    test_support::insert_unguarded(&mut late, "a").await;
    seed(&store, &[("a", "e")]).await;
    let parker = Statement::park().hold_up(&database, &store).await;
    late.commit().await.unwrap();
    let a1 = &claim(&store).await[0];
    assert_eq!(finalize(&store, done(a1)).await, Finalized::Finalized);
    assert_eq!(rows_parked(&parker.go_on().await), 1);
    assert_eq!((parked(&store).await, sweep(&store).await), (vec![3], vec![]), "a3 waits behind a2 now");
    assert_eq!(super::deliver(&store).await, [2, 3]);
}

#[tokio::test]
async fn a_claim_and_a_parker_share_no_row_whoever_comes_first() {
    for (postgres, _) in Postgres::all() {
        let (database, store) = outbox(postgres, &["a", "a", "a"]).await;
        let mut first = connect(&database).await;
        let mut parking = first.begin().await.unwrap();
        assert_eq!(rows_parked(&Statement::park().run(&mut parking).await), 2);
        let run = claim_runs(&store).await;
        assert_eq!(ids(&run), [1], "a2 is locked, and a3 behind it");
        parking.commit().await.unwrap();
        assert_eq!(
            internals::release(&store, &[test_support::untried(1, run[0].lease_version)]).await.unwrap(),
            [Finalized::Finalized]
        );
        execute(&store, "UPDATE outbox SET parked = false").await;

        let mut claiming = first.begin().await.unwrap();
        assert_eq!(claimed_ids(&Statement::claim().run(&mut claiming).await), [1, 2, 3]);
        assert_eq!(park(&store).await, 0);
        claiming.commit().await.unwrap();
        assert_eq!(park(&store).await, 0);
    }
}

/// A claim takes parked rows along behind their head; they are parked no more when they are handed back.
#[tokio::test]
async fn a_released_row_of_a_run_is_not_parked() {
    let (_database, store) = outbox(Postgres::Latest, &["a", "a", "a"]).await;
    assert_eq!(park(&store).await, 2);
    let run = claim_runs(&store).await;
    assert_eq!(ids(&run), [1, 2, 3]);
    let untried = [Settlement::untried(&run[1]), Settlement::untried(&run[2])];
    assert_eq!(internals::release(&store, &untried).await.unwrap(), [Finalized::Finalized; 2]);
    let in_lane = done(&run[0]).ending_lane(false);
    assert_eq!(finalize(&store, in_lane).await, Finalized::Finalized);
    assert_eq!((parked(&store).await, super::deliver(&store).await), (vec![], vec![2, 3]));
}

#[tokio::test]
async fn claims_and_parkers_skip_a_release_in_flight() {
    for (postgres, _) in Postgres::all() {
        let (database, store) = outbox(postgres, &["a", "a"]).await;
        let a1 = &claim(&store).await[0];
        let mut releaser = connect(&database).await;
        let mut releasing = releaser.begin().await.unwrap();
        assert_eq!(only_ids(&Statement::release(a1).run(&mut releasing).await), [1]);
        assert_eq!((claimed(&store).await, park(&store).await), (vec![], 0));
        assert_eq!(finalize(&store, done(a1)).await, Finalized::Busy);
        releasing.commit().await.unwrap();
        assert_eq!(finalize(&store, done(a1)).await, Finalized::LeaseLost);
        assert_eq!(park(&store).await, 1);
        assert_eq!(super::deliver(&store).await, [1, 2]);
    }
}

#[tokio::test]
async fn a_release_that_was_held_up_while_its_lease_was_taken_over_changes_nothing() {
    let (database, store) = outbox(Postgres::Latest, &["a"]).await;
    let old = &claim(&store).await[0];
    let release = Statement::release(old).hold_up(&database, &store).await;
    expire_leases(&store).await;
    let new = &claim(&store).await[0];
    assert_eq!(only_ids(&release.go_on().await), NONE);
    assert_eq!(rows(&store).await, [(1, "processing".to_owned(), 2)]);
    assert_eq!(finalize(&store, done(new)).await, Finalized::Finalized);
}

#[tokio::test]
async fn a_finalize_that_was_held_up_while_its_lease_was_taken_over_changes_nothing() {
    let (database, store) = outbox(Postgres::Latest, &["a", "a"]).await;
    assert_eq!(park(&store).await, 1);
    let old = &claim(&store).await[0];
    let finalizer = Statement::done(old).hold_up(&database, &store).await;
    expire_leases(&store).await;
    assert_eq!(claimed(&store).await, [1]);
    assert_eq!(only_ids(&finalizer.go_on().await), NONE);
    assert_eq!((rows(&store).await[0].1.as_str(), parked(&store).await), ("processing", vec![2]));
}

#[tokio::test]
async fn parking_behind_a_released_row_keeps_the_order() {
    let (database, store) = outbox(Postgres::Latest, &["a", "a"]).await;
    let parker = Statement::park().hold_up(&database, &store).await;
    let a1 = &claim(&store).await[0];
    assert_eq!(
        internals::release(&store, &[test_support::untried(1, a1.lease_version)]).await.unwrap(),
        [Finalized::Finalized]
    );
    assert_eq!(rows_parked(&parker.go_on().await), 1);
    assert_eq!(super::deliver(&store).await, [1, 2]);
}

#[tokio::test]
async fn a_finalize_and_a_reaper_never_both_write_a_row() {
    for (postgres, _) in Postgres::all() {
        let (database, store) = outbox(postgres, &["a", "a", "b", "b", "c", "c"]).await;
        let [a, b, c] = &claim(&store).await[..] else { panic!() };
        expire_leases(&store).await;
        let mut other = connect(&database).await;

        // the finalize comes first
        let mut finalizing = other.begin().await.unwrap();
        assert_eq!(only_ids(&Statement::done(a).run(&mut finalizing).await), [1]);
        execute(&store, "UPDATE outbox SET attempts = 0 WHERE id IN (3, 5)").await;
        assert_eq!(internals::reap(&store, 1, 100).await.unwrap(), NONE);
        finalizing.commit().await.unwrap();

        // the reaper comes first
        execute(&store, "UPDATE outbox SET attempts = 1 WHERE id = 3").await;
        let mut reaping = other.begin().await.unwrap();
        assert_eq!(only_ids(&Statement::reap().run(&mut reaping).await), [3]);
        assert_eq!(finalize(&store, done(b)).await, Finalized::Busy);
        reaping.commit().await.unwrap();
        assert_eq!(finalize(&store, done(b)).await, Finalized::LeaseLost);

        // the reaper has seen the row, and is held up
        execute(&store, "UPDATE outbox SET attempts = 1 WHERE id = 5").await;
        let reaper = Statement::reap().hold_up(&database, &store).await;
        assert_eq!(finalize(&store, done(c)).await, Finalized::Finalized);
        assert_eq!(only_ids(&reaper.go_on().await), NONE);

        assert_eq!(park(&store).await, 1, "b4 waits behind b3, which is dead");
        assert_eq!(claimed(&store).await, [2, 6]);
        Action::skip("ann", "not needed").apply(&store, 3).await.unwrap();
        assert_eq!(claimed(&store).await, [4], "at once");
    }
}

/// Deletes what is done, from the front; returns how many rows.
async fn purge(store: &Store, limit: u32) -> u64 {
    store.purge(None, limit, Duration::ZERO).await.unwrap().rows
}

#[tokio::test]
async fn a_purge_leaves_a_finalize_in_flight_alone() {
    for (postgres, _) in Postgres::all() {
        let (database, store) = outbox(postgres, &["a", "a", "a"]).await;
        assert_eq!(park(&store).await, 2);
        let a1 = &claim(&store).await[0];
        let mut other = connect(&database).await;
        let mut finalizing = other.begin().await.unwrap();
        assert_eq!(only_ids(&Statement::done(a1).run(&mut finalizing).await), [1]);
        assert_eq!(purge(&store, 100).await, 0);
        finalizing.commit().await.unwrap();

        let a2 = &claim(&store).await[0];
        let held_up = Statement::purge(100).hold_up(&database, &store).await;
        assert_eq!(finalize(&store, done(a2)).await, Finalized::Finalized);
        assert_eq!(purged(&held_up.go_on().await), [1], "a2 was not done when it began");

        let mut purging = other.begin().await.unwrap();
        assert_eq!(purged(&Statement::purge(100).run(&mut purging).await), [2]);
        assert_eq!(finalize(&store, done(a2)).await, Finalized::LeaseLost);
        let a3 = &claim(&store).await[0];
        assert_eq!(finalize(&store, done(a3)).await, Finalized::Finalized);
        purging.commit().await.unwrap();
        assert_eq!(rows(&store).await, [(3, "done".to_owned(), 1)]);
    }
}

/// A person's forgotten transaction on the next row must not keep a sent message unfinished for ever.
#[tokio::test]
async fn a_forced_finalize_leaves_its_successor_to_a_sweep() {
    for (postgres, _) in Postgres::all() {
        let (database, store) = outbox(postgres, &["a", "a"]).await;
        assert_eq!(park(&store).await, 1);
        let a1 = &claim(&store).await[0];
        let mut person = connect(&database).await;
        let mut forgotten = person.begin().await.unwrap();
        sqlx::query("SELECT FROM outbox WHERE id = 2 FOR UPDATE").execute(&mut *forgotten).await.unwrap();
        assert_eq!(finalize(&store, done(a1)).await, Finalized::Busy);
        let in_lane = done(a1).ending_lane(false);
        assert_eq!(finalize(&store, in_lane.with_lease_version(0)).await, Finalized::LeaseLost);
        let insists = done(a1).forced(true);
        assert_eq!(finalize(&store, insists).await, Finalized::Finalized);
        assert_eq!(sweep(&store).await, NONE, "it waits for nobody");
        forgotten.rollback().await.unwrap();
        assert_eq!((parked(&store).await, claimed(&store).await), (vec![2], vec![]));
        assert_eq!((sweep(&store).await, claimed(&store).await), (vec![2], vec![2]));
    }
}

#[tokio::test]
async fn only_the_verdict_done_on_the_last_of_a_lane_needs_the_next_row() {
    let (database, store) = outbox(Postgres::Latest, &["a", "a", "b", "b", "c", "c"]).await;
    let [a, b, c] = &claim(&store).await[..] else { panic!() };
    let mut person = connect(&database).await;
    let mut forgotten = person.begin().await.unwrap();
    sqlx::query("SELECT FROM outbox WHERE id IN (2, 4, 6) FOR UPDATE").execute(&mut *forgotten).await.unwrap();
    let backoff = ordered_outbox::internals::Verdict::Backoff { delay: Duration::ZERO, error: "x".into() };
    let dead = ordered_outbox::internals::Verdict::Dead { error: "x".into() };
    let verdicts = [done(a).ending_lane(false), Settlement::tried(b, backoff), Settlement::tried(c, dead)];
    assert_eq!(internals::finalize(&store, &verdicts).await.unwrap(), [Finalized::Finalized; 3]);
    forgotten.rollback().await.unwrap();
    assert_eq!(claimed(&store).await, [2, 3]);
}

/// A parker never parks a head, and no row twice.
#[tokio::test]
async fn a_parker_parks_what_waits_behind_pending_and_dead_rows_and_nothing_else() {
    for (postgres, _) in Postgres::all() {
        let (_database, store) = outbox(postgres, &["dead"]).await;
        kill_heads(&store).await;
        seed(&store, &["dead", "dead", "alone", "two", "two", "busy"].map(|aggregate| (aggregate, "e"))).await;
        execute(&store, "UPDATE outbox SET available_at = now() + interval '1 hour' WHERE aggregate_id <> 'busy'")
            .await;
        assert_eq!(claimed(&store).await, [7]);
        seed(&store, &[("busy", "e"), ("busy", "e"), ("two", "e")]).await;
        execute(&store, "UPDATE outbox SET available_at = now() WHERE id <> 5 AND status = 'pending'").await;
        // dead: 1 | 2 3   alone: 4   two: (5 later) 6 10   busy: 7 | 8 9
        assert_eq!(park(&store).await, 5);
        assert_eq!(parked(&store).await, [2, 3, 6, 9, 10], "4 is a head, 8 is next after a row that is processing");
        assert_eq!((park(&store).await, sweep(&store).await), (0, vec![]));
    }
}

#[tokio::test]
async fn a_finalize_before_a_gate_unparks_nothing() {
    for (postgres, _) in Postgres::all() {
        let (_database, store) = outbox(postgres, &["a", "a", "a"]).await;
        let messages = claim_runs(&store).await;
        let dead = Settlement::tried(&messages[1], Verdict::Dead { error: "broken".into() });
        assert_eq!(finalize(&store, dead).await, Finalized::Finalized);
        internals::release(&store, &[Settlement::untried(&messages[2])]).await.unwrap();
        assert_eq!((park(&store).await, parked(&store).await), (1, vec![3]));
        let behind = "SELECT string_agg(o::text, ',' ORDER BY id) FROM outbox AS o WHERE id > 1";
        let before: String = sqlx::query_scalar(behind).fetch_one(store.pool()).await.unwrap();
        assert_eq!(finalize(&store, done(&messages[0])).await, Finalized::Finalized);
        assert_eq!(sqlx::query_scalar::<_, String>(behind).fetch_one(store.pool()).await.unwrap(), before);
    }
}

#[tokio::test]
async fn nothing_is_parked_behind_a_processing_row() {
    for (postgres, _) in Postgres::all() {
        let (_database, store) = outbox(postgres, &["a", "a", "a"]).await;
        let messages = claim_runs(&store).await;
        internals::release(&store, &[Settlement::untried(&messages[0]), Settlement::untried(&messages[2])])
            .await
            .unwrap();
        assert_eq!((park(&store).await, parked(&store).await), (0, vec![]));
    }
}

/// P2: a message that was sent too early is what refuses a retry of the one it overtook.
#[tokio::test]
async fn a_purge_goes_past_what_overtook_an_unfinished_message_in_whichever_state_that_is() {
    for (postgres, _) in Postgres::all() {
        let (_database, store) = outbox(postgres, &["a", "a"]).await;
        let messages = claim_runs(&store).await;
        assert_eq!(finalize(&store, done(&messages[1])).await, Finalized::Finalized);
        assert_eq!(purge(&store, 9).await, 0, "processing");
        internals::release(&store, &[Settlement::untried(&messages[0])]).await.unwrap();
        assert_eq!(purge(&store, 9).await, 0, "pending");
        kill_heads(&store).await;
        seed(&store, &[("b", "e")]).await;
        assert_eq!(finalize(&store, done(&claim(&store).await[0])).await, Finalized::Finalized);
        let first = store.purge(None, 1, Duration::ZERO).await.unwrap();
        assert_eq!(first.rows, 0, "dead");
        assert_eq!(store.purge(Some(first.reached), 1, Duration::ZERO).await.unwrap().rows, 1);
    }
}

#[tokio::test]
async fn a_purge_does_not_wait_for_who_has_locked_a_replaced_payload() {
    let (database, store) = outbox(Postgres::Latest, &["a"]).await;
    kill_heads(&store).await;
    replacement("{}", "ann", "wrong total").apply(&store, 1).await.unwrap();
    assert_eq!(finalize(&store, done(&claim(&store).await[0])).await, Finalized::Finalized);
    let mut other = connect(&database).await;
    let mut erasing = other.begin().await.unwrap();
    sqlx::query("SELECT FROM outbox_replaced FOR UPDATE").execute(&mut *erasing).await.unwrap();
    assert_eq!(purge(&store, 9).await, 0, "the replaced payload must not outlive its message");
    erasing.rollback().await.unwrap();
    assert_eq!(purge(&store, 9).await, 1);
}

/// Several purges share the work, and a row that a person has locked keeps none of them waiting.
#[tokio::test]
async fn a_purge_passes_over_rows_that_somebody_else_has_locked() {
    for (postgres, _) in Postgres::all() {
        let (database, store) = outbox(postgres, &["a", "b", "c"]).await;
        let messages = claim(&store).await;
        for message in &messages {
            assert_eq!(finalize(&store, done(message)).await, Finalized::Finalized);
        }
        let mut other = connect(&database).await;
        let mut purging = other.begin().await.unwrap();
        assert_eq!(purged(&Statement::purge(2).run(&mut purging).await), [1, 2]);
        // The limit counts the rows that are read, whether they are locked or not.
        assert_eq!(purge(&store, 3).await, 1);
        purging.rollback().await.unwrap();
        assert_eq!(purge(&store, 9).await, 2);
    }
}

#[tokio::test]
async fn maintenance_statements_do_not_wait_for_each_other() {
    for (postgres, _) in Postgres::all() {
        // a1 and b1 are done and old; a2 is in flight, b2 is dead, and behind each one waits
        let (database, store) = outbox(postgres, &["a", "b", "a", "b", "a", "b"]).await;
        for message in &claim(&store).await {
            assert_eq!(finalize(&store, done(message)).await, Finalized::Finalized);
        }
        let [a2, b2] = &claim(&store).await[..] else { panic!() };
        let dead = ordered_outbox::internals::Verdict::Dead { error: "broken".into() };
        assert_eq!(finalize(&store, Settlement::tried(b2, dead)).await, Finalized::Finalized);

        let mut purger = connect(&database).await;
        let mut purging = purger.begin().await.unwrap();
        assert_eq!(purged(&Statement::purge(100).run(&mut purging).await), [1, 2]);
        assert_eq!(finalize(&store, done(a2)).await, Finalized::Finalized);
        Action::retry("ann", None).apply(&store, b2.id).await.unwrap();
        assert_eq!(sweep(&store).await, NONE);
        assert_eq!(purge(&store, 100).await, 1, "a2; the others are being deleted");
        purging.commit().await.unwrap();

        // and the other way round
        let heads = claim(&store).await;
        assert_eq!(ids(&heads), [5, 4], "a3 was ready before b2 was answered");
        for message in &heads {
            assert_eq!(finalize(&store, done(message)).await, Finalized::Finalized);
        }
        let mut person = connect(&database).await;
        let mut looking = person.begin().await.unwrap();
        sqlx::query("SELECT FROM outbox FOR UPDATE").execute(&mut *looking).await.unwrap();
        assert_eq!(purge(&store, 100).await, 0);
        looking.commit().await.unwrap();
        assert_eq!((purge(&store, 100).await, claimed(&store).await), (2, vec![6]));
    }
}
