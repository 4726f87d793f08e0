//! The boundaries between the features in `src/`.

use std::path::Path;

use super::circles::{code, paths};
use super::sources;

/// The modules of the architecture page's table. Each may use only those before it.
fn features() -> Vec<String> {
    let page = std::fs::read_to_string("docs/internals/architecture.md").unwrap();
    let rows = page.lines().skip_while(|line| !line.starts_with("| module |")).skip(2);
    let cells = rows.map_while(|row| row.split('|').nth(1));
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).chain(["lib"]).map(str::to_owned).collect()
}

/// Lines of code that hold `word`, outside these modules and their parts.
fn offenders(word: &str, except: &[&str]) -> Vec<String> {
    sources(Path::new("src"))
        .into_iter()
        .filter(|(path, _)| !except.iter().any(|allowed| path.with_extension("").starts_with(allowed)))
        .flat_map(|(path, text)| {
            text.lines()
                .enumerate()
                .filter(|(_, line)| !line.trim_start().starts_with("//") && line.contains(word))
                .map(|(number, line)| format!("{}:{}: {}", path.display(), number + 1, line.trim()))
                .collect::<Vec<_>>()
        })
        .collect()
}

#[test]
fn a_feature_uses_only_earlier_ones() {
    let features = features();
    // A part of a module can have a row of its own.
    let rank = |path: &[String]| {
        (1..=path.len().min(2)).rev().find_map(|parts| features.iter().position(|it| *it == path[..parts].join("::")))
    };
    for (path, text) in sources(Path::new("src")).into_iter().filter(|(path, _)| !path.ends_with("main.rs")) {
        let module: Vec<_> = path.with_extension("").iter().skip(1).map(|it| it.to_str().unwrap().to_owned()).collect();
        let own = rank(&module).unwrap_or_else(|| panic!("add {} to the architecture page", module[0]));
        let code = code(&text);
        for used in code.split("crate::").skip(1).flat_map(paths).filter(|path| !path[0].is_empty()) {
            assert!(rank(&used).is_some_and(|used| used <= own), "{} uses {}", path.display(), used.join("::"));
        }
    }
}

#[test]
fn only_the_policy_asks_for_the_kind_of_destination() {
    let allowed = ["src/dispatcher/destination/policy", "src/publisher", "src/transport/client"];
    assert_eq!(offenders(".is_handler(", &allowed), [""; 0]);
}

#[test]
fn front_ends_and_publishers_have_no_sql() {
    let without_sql = ["display", "config", "console", "cli", "publisher"].map(|feature| format!("src/{feature}"));
    for word in ["sqlx::query(", "query_file"] {
        let mut found = offenders(word, &["src/publisher/link"]);
        found.retain(|line| without_sql.iter().any(|folder| line.starts_with(folder)));
        assert_eq!(found, [""; 0]);
    }
}

#[test]
fn only_its_transport_uses_a_brokers_client() {
    assert_eq!(offenders("aws_sdk_sqs::", &["src/transport/aws", "src/transport/sqs"]), [""; 0]);
    assert_eq!(offenders("aws_sdk_sns::", &["src/transport/sns"]), [""; 0]);
    assert_eq!(offenders("aws_config::", &["src/transport"]), [""; 0]);
    assert_eq!(offenders("rdkafka::", &["src/transport/kafka", "src/internals"]), [""; 0]);
}

/// A loop that `Loops` did not start could die while `/healthz` stays green.
#[test]
fn every_background_task_is_watched() {
    let allowed = [
        "src/dispatcher/tasks",
        // These await each request's task, and so notice its panic.
        "src/dispatcher/publish",
        "src/transport/sqs/receiver/pipeline",
        // One token, whose absence fails a connection; and the closing of a client.
        "src/transport/kafka/client",
        "src/transport/kafka/receiver",
        // One load of credentials. The next request starts another if it fails.
        "src/transport/aws/background_load",
        // One task for each connection, and the tests of `Health`.
        "src/runtime/monitor",
        "src/telemetry/health",
        // It only closes surplus connections.
        "src/store/growth",
        "src/cli/signals",
        // A thread for each outbox and inbox, whose result is awaited.
        "src/cli/commands/service",
        "src/cli/commands/console",
        "src/console",
        // A process, whose end stops `outbox dev`.
        "src/cli/commands/dev/postgres",
    ];
    let mut found = offenders("spawn(", &allowed);
    found.extend(offenders("spawn(", &[]).into_iter().filter(|line| line.starts_with("src/dispatcher/tasks/")));
    assert_eq!(found, [""; 0]);
}

#[test]
fn check_runs_every_statement_that_writes() {
    let probes = std::fs::read_to_string("src/inspect/check/probes.rs").unwrap();
    let probes: String = probes.split_whitespace().collect();
    let folders = sources(Path::new("src")).into_iter().map(|(path, _)| path.with_extension("").join("sql"));
    let folders = folders.filter_map(|folder| std::fs::read_dir(folder).ok());
    let mut writing = 0;
    for path in folders.flatten().map(|entry| entry.unwrap().path()) {
        let (sql, name) = (std::fs::read_to_string(&path).unwrap(), path.file_stem().unwrap().to_str().unwrap());
        let writes =
            ["INSERT INTO outbox", "UPDATE outbox", "DELETE FROM outbox"].iter().any(|verb| sql.contains(verb));
        // No role of `migrate --roles` may run these.
        let is_for_owner = path.starts_with("src/without_inbox")
            || [
                "roles_give_up",
                "source_inherit",
                "source_set",
                "source_share",
                "subscribe",
                "subscription_add",
                "service_remove",
            ]
            .contains(&name);
        if writes && !is_for_owner {
            let is_probed = probes.contains(path.to_str().unwrap()) || probes.contains(&format!("statement!({name},"));
            assert!(is_probed, "{}", path.display());
            writing += 1;
        }
    }
    assert!(writing > 40, "{writing}");
}

#[test]
fn anyhow_stays_in_the_front_ends() {
    assert_eq!(offenders("anyhow", &["src/cli", "src/console", "src/display", "src/config"]), [""; 0]);
}
