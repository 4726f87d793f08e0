//! `--help`: units, defaults and exit codes, as people read them.

use std::os::unix::process::CommandExt as _;

use test_support::program::Outbox;

#[test]
fn the_help_of_every_subcommand_is_as_recorded() {
    for command in [
        "",
        "dev",
        "migrate",
        "adopt",
        "check",
        "run",
        "receive",
        "enqueue",
        "status",
        "blocked",
        "show",
        "history",
        "retry",
        "replace",
        "skip",
        "stop-waiting",
        "hold",
        "unhold",
        "holds",
        "audit",
        "verify",
        "purge",
        "erase",
        "recover",
        "restore",
        "source",
        "reconcile",
        "console",
        "repartition",
        "acknowledge",
    ] {
        let mut args: Vec<_> = command.split_whitespace().collect();
        args.push("--help");
        let ran = Outbox::new().run(&args);
        let name = format!("help_{}", if command.is_empty() { "outbox" } else { command });
        insta::assert_snapshot!(name, ran.to_string());
    }
}

#[test]
fn the_help_of_the_consumer_commands_is_as_recorded() {
    let helps = ["--help", "late", "admit", "dismiss", "erase", "assign", "retention", "audit"].map(|command| {
        let help = Outbox::new().run(&["consumer", command, "--help"]).stdout;
        let shared = if command == "--help" { "Options:" } else { "Global options" };
        help.split_once(shared).unwrap().0.to_owned()
    });
    insta::assert_snapshot!("help_consumer", helps.concat());
}

#[test]
fn the_help_of_the_resend_commands_is_as_recorded() {
    let helps = ["--help", "missing", "again", "list", "resume", "cancel"].map(|command| {
        let help = Outbox::new().run(&["resend", command, "--help"]).stdout;
        help.split_once("Global options").unwrap().0.to_owned()
    });
    insta::assert_snapshot!("help_resend", helps.concat());
}

#[test]
fn the_help_of_the_move_commands_is_as_recorded() {
    let helps = ["--help", "start"].map(|command| {
        let help = Outbox::new().run(&["move", command, "--help"]).stdout;
        help.split_once("Global options").unwrap().0.to_owned()
    });
    insta::assert_snapshot!("help_move", helps.concat());
}

#[test]
fn the_values_of_the_environment_are_not_shown() {
    let ran = Outbox::new().env("OUTBOX_OWNER", "hunter2").env("DATABASE_URL_FILE", "hunter2").run(&["run", "--help"]);
    assert!(!ran.stdout.contains("hunter2"), "{ran}");
}

#[test]
fn a_renamed_binary_points_to_its_own_help() {
    for subcommand in ["", " status", " consumer late"] {
        let mut command = test_support::program::command();
        command.env_clear().arg0("/opt/bin/relay").args(subcommand.split_whitespace()).arg("--jsno");
        let stderr = String::from_utf8(command.output().unwrap().stderr).unwrap();
        assert!(stderr.ends_with(&format!("; see `relay{subcommand} --help`\n")), "{stderr}");
    }
}

#[test]
fn an_invalid_value_is_quoted_verbatim() {
    let ran = Outbox::new().run(&["show", "a  tip: b"]);
    assert!(ran.stderr.contains("invalid value 'a  tip: b'"), "{ran}");
}

#[test]
fn the_version_is_the_packages() {
    let ran = Outbox::new().run(&["--version"]);
    assert_eq!(ran.to_string(), format!("outbox {}\nexit 0", env!("CARGO_PKG_VERSION")));
}

#[test]
fn a_command_line_that_is_not_understood_is_bad_usage() {
    let refused = |args: &[&str]| Outbox::new().run(args).to_string();
    insta::assert_snapshot!(
        [refused(&[]), refused(&["stauts"]), refused(&["status", "--jsno"]), refused(&["skip", "7", "--json"])].join("\n"),
        @r#"
    stderr: outbox: 'outbox' requires a subcommand [subcommands: dev, migrate, adopt, check, run, receive, enqueue, status, console, blocked, show, history, retry, replace, skip, unskip, stop-waiting, hold, unhold, holds, audit, verify, reconcile, resend, acknowledge, restore, move, repartition, purge, erase, recover, source, consumer, help]; see `outbox --help`
    exit 2
    stderr: outbox: unrecognized subcommand 'stauts'; a similar subcommand exists: 'status'; see `outbox --help`
    exit 2
    stderr: outbox: unexpected argument '--jsno' found; a similar argument exists: '--json'; see `outbox status --help`
    exit 2
    stderr: {"error":"the following required arguments were not provided: --reason <TEXT>; see `outbox skip --help`"}
    exit 2
    "#
    );
}

#[test]
fn a_subcommand_is_suggested_only_for_a_slip_of_the_fingers() {
    for (typed, meant) in
        [("reorder", None), ("replay", None), ("remove", None), ("retyr", Some("retry")), ("recon", Some("reconcile"))]
    {
        let suggestion = meant.map_or_default(|name| format!("a similar subcommand exists: '{name}'; "));
        let expected = format!("outbox: unrecognized subcommand '{typed}'; {suggestion}see `outbox --help`\n");
        assert_eq!(Outbox::new().run(&[typed]).stderr, expected);
    }
}

#[test]
fn a_value_that_begins_with_a_hyphen_is_refused_with_a_remedy_that_works() {
    let refused = |args: &[&str]| Outbox::new().run(args).to_string();
    insta::assert_snapshot!(
        [
            refused(&["skip", "7", "--reason", "- refunded"]),
            refused(&["blocked", "--older-than", "-5s"]),
            refused(&["skip", "7", "--reason=- refunded"]),
            refused(&["skip", "7", "--raeson", "x"]),
        ]
        .join("\n"),
        @"
    stderr: outbox: unexpected argument '- ' found; to pass a value that starts with a hyphen, use =, for example --reason='- x'; see `outbox skip --help`
    exit 2
    stderr: outbox: unexpected argument '-5' found; to pass a value that starts with a hyphen, use =, for example --reason='- x'; see `outbox blocked --help`
    exit 2
    stderr: outbox: DATABASE_URL is not set: set it to postgres://user:password@host:5432/database, or use --database-url-file
    exit 2
    stderr: outbox: unexpected argument '--raeson' found; a similar argument exists: '--reason'; see `outbox skip --help`
    exit 2
    "
    );
}

#[test]
fn a_password_given_where_it_does_not_belong_is_not_repeated() {
    for args in [
        ["status", "postgres://outbox:hunter2@host/db"],
        ["run", "--queue-url=postgres://outbox:hunter2@host/db"],
        ["status", "--database-url-file=postgres://outbox:hunter2@host/db"],
    ] {
        let ran = Outbox::new().run(&args);
        assert_eq!(ran.code, 2, "{ran}");
        assert!(ran.stderr.contains("host/db") && !ran.stderr.contains("hunter2"), "{ran}");
    }
}

#[test]
fn the_short_help_fits_a_screen() {
    let help = |words: &str| Outbox::new().run(&words.split_whitespace().collect::<Vec<_>>()).stdout;
    let all = help("--help");
    let listed = all.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let commands = listed.filter(|name| name.starts_with(char::is_alphabetic));
    for command in commands.chain(["", "resend missing", "resend again", "move start"]) {
        let short = help(&format!("{command} -h"));
        assert!(short.lines().count() <= 32 && short.contains("--help` lists all"), "{command}: {short}");
    }
    assert!(help("run -h").contains("Example:\n  outbox run"));
}
