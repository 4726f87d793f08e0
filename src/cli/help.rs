//! `-h`: what most people need of a command, on one screen. `--help` has all options.

use clap::{Arg, Command};

/// The commands that have too many options for a screen: those to show, and an example.
const SHORT: [(&str, &[&str], &str); 14] = [
    (
        "run",
        &["queue-url", "route", "webhook", "retention", "listen"],
        "outbox run --route order=inbox:billing --retention 7d",
    ),
    (
        "receive",
        &["queue-url", "kafka-topic", "kafka-brokers", "webhook", "webhook-secret-file"],
        "outbox receive --schema inbox --queue-url \"$QUEUE_URL\" --webhook http://127.0.0.1:8000/events",
    ),
    ("check", &["queue-url", "route", "webhook"], "outbox check --route order=inbox:billing"),
    ("console", &["listen", "connect"], "outbox console --connect orders --connect billing,schema=inbox"),
    ("migrate", &["inbox", "require-apply", "roles", "print"], "outbox migrate --inbox --schema inbox"),
    (
        "adopt",
        &["dry-run", "aggregate-type", "aggregate-id", "event-type", "payload", "unsent", "mark"],
        "outbox adopt outbox_events --dry-run",
    ),
    (
        "enqueue",
        &["aggregate-type", "aggregate-id", "event-type", "payload", "stdin"],
        "outbox enqueue --aggregate-type order --aggregate-id order-42 --event-type Paid --payload '{}'",
    ),
    ("retry", &["wait", "aggregate", "cause", "dry-run", "yes"], "outbox retry --aggregate order-42"),
    (
        "replace",
        &["payload-file", "remove-header", "reason", "wait"],
        "outbox replace \"$ID\" --payload-file corrected.json --reason \"wrong currency\"",
    ),
    ("skip", &["reason", "aggregate", "cause", "dry-run", "yes"], "outbox skip \"$ID\" --reason \"a test order\""),
    (
        "restore",
        &["producer", "consumer", "backup-time", "reason", "dry-run"],
        "outbox restore --service billing --backup-time 2027-01-31T08:00:00Z --dry-run",
    ),
    (
        "reconcile",
        &["consumer-database-url-file", "consumer-schema", "aggregate", "since", "repair", "reason"],
        "CONSUMER_DATABASE_URL=\"$BILLING_URL\" outbox reconcile --consumer-schema inbox --since 7d",
    ),
    (
        "resend missing",
        &["destination", "from", "aggregate", "since", "reason", "dry-run"],
        "outbox resend missing --destination \"$QUEUE_URL\" --since 2h --reason \"the queue was purged\"",
    ),
    (
        "resend again",
        &["aggregate", "event-type", "since", "reason", "dry-run"],
        "outbox resend again --aggregate order-42 --reason \"the handler had a bug\"",
    ),
];

/// The commands that `outbox -h` lists.
pub(super) const COMMON: [(&str, &[&str]); 2] = [
    ("Set up and deliver", &["dev", "migrate", "check", "run", "receive"]),
    ("Find and resolve what is stuck", &["status", "console", "blocked", "show", "retry", "skip"]),
];

const GLOBAL: [&str; 2] = ["service", "schema"];

pub(super) fn shortened(program: Command) -> Command {
    let more = "Start with `outbox dev`. Other commands need DATABASE_URL or an outbox.toml.\n\
                `outbox --help` lists all commands and options.";
    only(program, &GLOBAL).after_help(more).mut_subcommands(|command| short(command, ""))
}

/// `parents` is empty, or ends with a space.
fn short(command: Command, parents: &str) -> Command {
    let path = format!("{parents}{}", command.get_name());
    let more = format!("`outbox {path} --help` lists all options.");
    match SHORT.iter().find(|(name, ..)| *name == path) {
        Some((_, shown, example)) => only(command, shown).after_help(format!("Example:\n  {example}\n\n{more}")),
        None => command.after_help(more).mut_subcommands(|inner| short(inner, &format!("{path} "))),
    }
}

fn only(command: Command, shown: &[&str]) -> Command {
    command.mut_args(|option: Arg| {
        let is_shown = option.get_long().is_none_or(|name| shown.contains(&name));
        option.hide(!is_shown).hide_env(true).help_heading(None::<&str>)
    })
}
