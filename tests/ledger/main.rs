//! Chaos from the producers to a consumer's ledger (P10): `make chaos-inbox`.
//!
//! Producers, `outbox run`, a FIFO queue, three `outbox receive` and a handler run under
//! overlapping faults and the handler's own mistakes. The consumer's ledger must end up equal to the producers'.
//! With `DESTINATION=inbox`, there is no queue: two `outbox run` store directly in that inbox and
//! in two others, which fall behind and catch up (P12).
//! With `DESTINATION=kafka`, two `outbox run` send to a topic on three brokers.
//! With `DESTINATION=once`, there is no inbox: three `outbox run` call the handler, in the producers' database.
//! With `HANDLER=service`, replicas of a Rust `Service` replace the program and the webhook.
//! `make chaos-service` runs those through the queue and with `handle_own`, side by side. Their queue
//! also loses messages, which an operator's repair brings back.
//! With `SHARING=1`, their functions share transactions.

mod application;
mod chain;
mod checks;
mod consumers;
mod database;
mod direct;
mod entries;
mod faults;
mod handler;
mod kafka;
mod losses;
mod mistakes;
mod once;
mod operator;
mod pooler;
mod process;
mod producer;
mod provider;
mod proxy;
mod replica;
mod restore;
mod service;
mod system;
mod tap;

use std::time::Duration;

use futures::future::join_all;
use mistakes::Mistake;
use service::Failure;
use system::System;
use tap::Point;

/// An empty variable, as make passes it, counts as unset.
fn setting(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is {text:?}: use a whole number")))
}

/// What applies the messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Handler {
    /// An HTTP endpoint, which the program `outbox` calls.
    Webhook,
    /// The functions of a Rust `Service`, which also moves the messages.
    Service,
}

/// The value of this variable, or else the first choice.
fn choice(name: &str, choices: &[&'static str]) -> &'static str {
    let Some(value) = std::env::var(name).ok().filter(|value| !value.is_empty()) else { return choices[0] };
    let known = choices.iter().find(|choice| **choice == value);
    known.unwrap_or_else(|| panic!("{name} is {value:?}: use one of {choices:?}"))
}

/// What the make target was given.
struct Run {
    duration: Duration,
    seed: u64,
    handler: Handler,
    destination: &'static str,
    command: String,
}

impl Run {
    /// Takes the destinations that the target supports with each handler. The first is the default.
    fn of(target: &str, with_webhook: &[&'static str], with_service: &[&'static str]) -> Self {
        let seconds = setting("CHAOS_SECONDS").unwrap_or(180);
        let seed = setting("CHAOS_SEED").unwrap_or_else(|| rand::random::<u32>().into());
        let handler_name =
            choice("HANDLER", if with_webhook.is_empty() { &["service"] } else { &["webhook", "service"] });
        let (handler, destinations) = match handler_name {
            "service" => (Handler::Service, with_service),
            _ => (Handler::Webhook, with_webhook),
        };
        let destination = choice("DESTINATION", destinations);
        let sharing = if replica::shares_transactions() { " SHARING=1" } else { "" };
        let command = format!(
            "make {target} SECONDS={seconds} SEED={seed} HANDLER={handler_name} DESTINATION={destination}{sharing}"
        );
        println!("{command}");
        Self { duration: Duration::from_secs(seconds), seed, handler, destination, command }
    }

    fn assert_none(&self, violations: &[String]) {
        let (command, logs) = (&self.command, process::logs());
        let violations = violations.join("\n");
        assert!(violations.is_empty(), "{violations}\nRepeat with `{command}`. Logs are in {}.", logs.display());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: `make chaos-inbox`"]
async fn the_ledger_survives_chaos() {
    let run = Run::of("chaos-inbox", &["queue", "inbox", "kafka", "once"], &["queue", "once"]);
    let system = Box::pin(System::start(run.seed, run.destination, run.handler)).await;
    run.assert_none(&Box::pin(endure(&run, &system)).await);
}

/// The faults mostly wait for leases, so both ways together take no longer than one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: `make chaos-service`"]
async fn a_service_survives_chaos_both_ways() {
    let run = Run::of("chaos-service", &[], &["both"]);
    let behind_queue = Box::pin(System::start(run.seed, "queue", run.handler)).await;
    let handling_own = Box::pin(System::start(run.seed, "once", run.handler)).await;
    let violations = join_all([&behind_queue, &handling_own].map(|system| endure(&run, system))).await;
    run.assert_none(&violations.concat());
}

/// Injects the faults, drains the system, prints a report, and returns the violations.
async fn endure(run: &Run, system: &System) -> Vec<String> {
    if system.has_service() {
        let idle = service::idle_replicas(system).await;
        assert!(idle.is_empty(), "the replicas {idle:?} have not started: see {}", process::logs().display());
    }

    if system.loses_messages() {
        // A repair asks the operator about what was sent before the inbox first read the queue.
        assert!(system.is_stored_up_to_now().await, "the first messages have not arrived");
    }

    let mut gates = operator::Gates::new();
    let faults = Box::pin(async {
        let joining = consumers::add_newcomer(system, run.duration / 3);
        let (tallies, ()) = tokio::join!(faults::inject(system, run.seed, run.duration), joining);
        (tallies, service::recovery_violations(system).await, system.drain().await)
    });
    let (tallies, unrecovered, undrained) = tokio::select! {
        result = faults => result,
        never = operator::resolve_gates(system, &mut gates) => match never {},
        never = losses::repair(system) => match never {},
        never = consumers::purge(system) => match never {},
    };

    let (produced, applied) = (system.outbox.ledger().await, system.inbox.ledger().await);
    let findings = checks::compare(&produced, &applied);
    let dead_letters = system.sqs.kept(system::DEAD_LETTERS).len();
    let mut violations = findings.violations();
    violations.extend(checks::gates_on_arrival(gates.values().flatten().map(|(_, cause)| cause)));
    let at_handler = gates.iter().filter(|(id, _)| id.starts_with(system.inbox.schema)).flat_map(|(_, seen)| seen);
    // A service rolls back each mistake of a function, unless that has ended the transaction itself.
    let needs_operator =
        |mistake| !system.has_service() || matches!(mistake, Mistake::InFunction(Failure::Rollback | Failure::Commit));
    let is_excused = |entry| system.tap.mistake_with(entry).is_some_and(needs_operator);
    violations.extend(checks::false_gates(at_handler, is_excused));
    violations.extend((dead_letters > 0).then(|| format!("{dead_letters} messages in the dead-letter queue")));
    // P7: only outages happen to the senders.
    violations.extend(gates.keys().filter(|id| !id.starts_with(system.inbox.schema)).map(|id| format!("gate {id}")));
    if system.cluster.is_some() {
        let spent = "SELECT count(*) FROM outbox WHERE attempts > 1 AND lease_expired_at IS NULL";
        let spent: i64 = sqlx::query_scalar(spent).fetch_one(&system.outbox.pool).await.unwrap();
        println!("{spent} messages spent an attempt without an expired lease");
        violations.extend((spent > 0).then(|| "an outage has spent attempts".to_owned()));
    }
    if let Some(annex) = &system.annex {
        violations.extend(annex.violations(&produced).await);
        let purged = consumers::purged(&system.outbox).await;
        println!("{purged} messages were purged");
        violations.extend((purged == 0).then(|| "the purge has deleted nothing".to_owned()));
    }
    if system.has_service() {
        violations.extend(system.provider.violations(&produced, &system.tap));
        violations.extend(service::total_violation(system).await);
        violations.extend(replica::sharing_violation(&system.inbox).await);
    }
    if system.loses_messages() {
        violations.extend(system.losses.violations(&system.proxy.refused()));
    }
    violations.extend(unrecovered);
    violations.extend(undrained);
    violations.extend(system.crashes());
    for (database, _) in system.databases() {
        violations.extend(database.run(&["verify"]).await.err());
    }

    println!("\n{:<44}injected  with effect", format!("fault with DESTINATION={}", system.destination));
    for faults::Tally { fault, injected, effective } in tallies {
        println!("{:<44}{injected:>8}{effective:>13}", format!("{fault:?}"));
        violations.extend((effective == 0).then(|| format!("{fault:?} had no effect in {injected} attempts")));
    }
    println!("\n{} gates", gates.len());
    for (id, seen) in &gates {
        for (entry, cause) in seen {
            println!("  {id}, mistake {:?}: {cause}", system.tap.mistake_with(*entry));
        }
    }
    for entry in findings.lost.iter().take(5) {
        println!("lost {entry:?}, mistake {:?}", system.tap.mistake_with(*entry));
    }
    let [received, fenced] = [Point::Received, Point::Fenced].map(|point| system.tap.counts(point));
    println!(
        "{} redeliveries (highest receive count {})",
        received.iter().sum::<usize>() - received.len(),
        received.iter().max().unwrap_or(&0),
    );
    // The function of a service sees neither.
    if !system.has_service() {
        println!("{} repeats fenced by outbox_apply", fenced.iter().sum::<usize>());
        println!("{} messages followed their predecessor in one request", system.tap.counts(Point::Joined).len());
    }
    println!("{} requests to the queue had a run, and every other one failed in part", system.proxy.runs());
    println!("{} committed, {} applied: {findings}, {dead_letters} dead letters", produced.len(), applied.len());
    violations.iter().map(|violation| format!("{}: {violation}", system.destination)).collect()
}
