//! Every operation of the store at the same moment as every other, in every order of their steps.
//!
//! Each operation is the store's own. Triggers stop it when it has its snapshot, and when everything is written and not yet
//! committed (`gates.sql`); `schedule.rs` has the orders in which these steps can follow each other.

mod operation;
mod schedule;
mod situation;
mod stage;

use operation::Operation;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use situation::Situation;
use stage::Stage;

use test_support::{Database, Postgres, execute, transitions};

/// P1 to P4 for each pair of operations: one after the other, either way round; and if each has something to write then, in every order
/// of their steps.
async fn every_pair(situation: Situation) {
    let mut stage = Stage::new(Postgres::Latest, 2).await;
    let (in_turn, at_once): (Vec<_>, Vec<_>) = schedule::all(2).into_iter().partition(schedule::is_in_turn);
    for one in Operation::ALL {
        for other in Operation::ALL.into_iter().filter(|other| *other >= one && Operation::can_meet(&[one, *other])) {
            let mut writes = [false; 2];
            for schedule in &in_turn {
                for (writes, wrote) in writes.iter_mut().zip(stage.play(situation, &[one, other], schedule).await) {
                    *writes |= wrote;
                }
            }
            for schedule in at_once.iter().filter(|_| writes == [true; 2]) {
                stage.play(situation, &[one, other], schedule).await;
            }
        }
    }
}

macro_rules! pairs {
    ($($name:ident: $situation:ident,)*) => {
        $(#[tokio::test]
        async fn $name() {
            every_pair(Situation::$situation).await;
        })*
    };
}

pairs! {
    pairs_race_while_all_wait: Waiting,
    pairs_race_for_a_lone_message: Lone,
    pairs_race_while_successors_are_parked: Parked,
    pairs_race_while_two_are_leased: Leased,
    pairs_race_while_the_head_alone_is_leased: LeasedAlone,
    pairs_race_after_a_lease_expired: Expired,
    pairs_race_after_the_last_lease_expired: Spent,
    pairs_race_at_a_gate: Gated,
    pairs_race_at_a_gate_with_parked_successors: GatedParked,
    pairs_race_under_a_hold: Held,
    pairs_race_under_a_hold_with_a_lease: HeldLeased,
}

#[tokio::test]
async fn every_transition_is_an_operation() {
    let database = Database::new().await;
    let store = database.store().await;
    sqlx::raw_sql(include_str!("interleavings/seen.sql")).execute(store.pool()).await.unwrap();
    let mut seen: Vec<String> = Vec::new();
    for situation in
        [Situation::Waiting, Situation::Lone, Situation::Leased, Situation::Expired, Situation::Spent, Situation::Gated]
    {
        for operation in Operation::ALL {
            let subject = situation.bring_about(&store, &format!("{situation:?}-{operation:?}")).await;
            execute(&store, "DELETE FROM seen").await;
            operation.run(&store, &subject).await;
            seen.extend(sqlx::query_scalar::<_, String>("TABLE seen").fetch_all(store.pool()).await.unwrap());
            execute(&store, "DELETE FROM outbox").await;
        }
    }
    transitions::assert_all(|transition| seen.iter().any(|sql| transition.is(sql)));
}

/// P1 to P4. Another seed each time; `INTERLEAVINGS_SEED` repeats one, `INTERLEAVINGS` says how many schedules to try.
#[tokio::test]
async fn random_triples_keep_every_promise() {
    let number = |name| std::env::var(name).ok().map(|value| value.parse::<u64>().expect("a number"));
    let seed = number("INTERLEAVINGS_SEED").unwrap_or_else(|| rand::random::<u32>().into());
    println!("INTERLEAVINGS_SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let schedules = schedule::all(3);
    for (postgres, _) in Postgres::all() {
        let mut stage = Stage::new(postgres, 3).await;
        for _ in 0..number("INTERLEAVINGS").unwrap_or(150) {
            let situation = *Situation::ALL.choose(&mut random).unwrap();
            let operations = loop {
                let operations = [(); 3].map(|()| *Operation::ALL.choose(&mut random).unwrap());
                if Operation::can_meet(&operations) {
                    break operations;
                }
            };
            let schedule = schedules.choose(&mut random).unwrap();
            stage.play(situation, &operations, schedule).await;
        }
    }
}
