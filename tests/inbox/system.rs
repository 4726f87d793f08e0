//! Commands on the services of `outbox.toml`.

use test_support::handler::Handler;
use test_support::program::{Outbox, Ran, TempFile};
use test_support::{Database, eventually, seed};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use crate::fixture::{Inbox, assert_has};

mod advice;
mod consumers;
mod discards;
mod inputs;
mod logins;
mod unused_keys;
mod wait_setting;

const FILE: &str = r#"
listen = "off"

[service.shop.outbox]
route.order = "inbox:ledger@bank"

[service.bank.outbox]
route.invoice = "inbox:ledger"

[service.bank.inbox.ledger]
webhook = "${HANDLER}"
require-apply = false
"#;

struct System {
    shop: Database,
    bank: Inbox,
    handler: Handler,
    file: TempFile,
}

impl System {
    /// `more` continues the inbox's table.
    async fn new(more: &str) -> Self {
        let (shop, bank) = tokio::join!(Database::new(), Inbox::new());
        let outbox = shop.store().await;
        test_support::execute(&outbox, "UPDATE outbox_identity SET source = 'shop'").await;
        seed(&outbox, &[("a", "Placed"), ("a", "Paid")]).await;
        Self { shop, bank, handler: Handler::start(), file: TempFile::new(format!("{FILE}{more}")) }
    }

    fn variables(&self) -> [(&'static str, String); 4] {
        [
            ("OUTBOX_CONFIG", self.file.path().to_owned()),
            ("SHOP_DATABASE_URL", self.shop.url().to_owned()),
            ("BANK_DATABASE_URL", self.bank.database.url().to_owned()),
            ("HANDLER", self.handler.url()),
        ]
    }

    fn program(&self) -> Outbox {
        self.variables().iter().fold(Outbox::new(), |outbox, (name, value)| outbox.env(name, value))
    }

    fn run(&self, command: &str) -> Ran {
        self.program().run(&command.split(' ').collect::<Vec<_>>())
    }

    #[track_caller]
    fn ok(&self, command: &str) -> Ran {
        let ran = self.run(command);
        assert_has(&ran, "exit 0");
        ran
    }

    fn handled(&self) -> Vec<serde_json::Value> {
        self.handler.requests().iter().map(|request| request.json()["type"].take()).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_file_leads_from_producer_to_handler() {
    let system = System::new("event-type = 'Paid'").await;
    assert_has(&system.run("check"), "bank.ledger takes other event types than the file says");
    system.ok("migrate");
    assert_has(&system.ok("check"), "no inbox takes Placed of shop.public");
    system.ok("run --service=shop --drain");
    system.ok("run --service=bank --drain");
    assert_eq!(system.handled(), ["Paid"]);
    system.ok("reconcile --service=shop --older-than=0s");
    let name = |line| serde_json::from_str::<serde_json::Value>(line).unwrap()["name"].take();
    let status = system.ok("status --json").stdout;
    assert_eq!(status.lines().map(name).collect::<Vec<_>>(), ["shop.public", "bank.public", "bank.ledger"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn options_and_variables_take_precedence() {
    let system = System::new("batch-size = 7").await;
    for (variable, option, size) in [("", "--log=info", 7), ("8", "--log=info", 8), ("8", "--batch-size=9", 9)] {
        let program = system.program().env("OUTBOX_BATCH_SIZE", variable);
        assert_has(&program.run(&["check", "--schema=ledger", option]), &format!("{size} rows per claim"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ambiguous_command_is_rejected() {
    let system = System::new("").await;
    for (command, remedy) in [
        ("run", "add --service with one of shop, bank"),
        ("run --service=bnak", "no such service"),
        ("run --service=bank --webhook=http://127.0.0.1:1", "fits only one outbox or inbox"),
        ("retry 1 --service=bank", "--service=bank --schema=ledger"),
    ] {
        let ran = system.run(command);
        assert_eq!(ran.code, 2, "{ran}");
        assert_has(&ran, remedy);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_cover_the_whole_system() {
    let system = System::new("").await;
    for list in ["blocked", "holds", "audit", "verify"] {
        assert_eq!(names(&system.ok(&format!("{list} --json"))), ["shop.public", "bank.public", "bank.ledger"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_version_reaches_the_handler() {
    let system = System::new("event-type = 'Paid.v2'").await;
    seed(&system.shop.store().await, &[("a", "Paid.v10"), ("a", "Paid.voided"), ("a", "Paid.v")]).await;
    for command in ["migrate", "run --service=shop --drain", "run --service=bank --drain"] {
        system.ok(command);
    }
    assert_eq!(system.handled(), ["Paid", "Paid.v10"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn reconcile_expects_a_new_version() {
    let system = System::new("event-type = 'Sent'").await;
    seed(&system.shop.store().await, &[("a", "Sent.v2")]).await;
    system.bank.ok("migrate --inbox --event-type=Other");
    system.ok("run --service=shop --drain");
    system.ok("migrate");
    assert_has(&system.run("reconcile --service=shop --older-than=0s"), "differ in 1 message");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_option_removes_an_event_type() {
    let system = System::new("event-type = 'Paid'").await;
    system.bank.ok("migrate --inbox --event-type=Placed");
    assert_has(&system.ok("migrate"), "it still takes Placed");
    assert_has(&system.ok("status"), "all event types but Paid, Placed\n");
    assert_has(&system.ok("check"), "bank.ledger also takes Placed");
    assert_has(&system.ok("migrate --schema=ledger --inbox --event-type=Paid"), "it no longer takes Placed");
    assert_has(&system.ok("status"), "all event types but Paid\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn check_finds_a_misspelled_event_type() {
    let system = System::new("event-type = ['Paid', 'plaecd']").await;
    system.ok("migrate");
    assert_has(&system.ok("check"), "bank.ledger discards Placed, but lists plaecd");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_printed_script_sets_the_event_types() {
    let system = System::new("event-type = ['Paid', \"it's$$\"]").await;
    let script = sqlx::AssertSqlSafe(system.ok("migrate --schema=ledger --print").stdout);
    sqlx::raw_sql(script).execute(system.bank.database.store().await.pool()).await.unwrap();
    assert_has(&system.ok("status"), "all event types but Paid, it's$$\n");
}

#[test]
fn check_finds_what_only_the_whole_shows() {
    let file = TempFile::new(
        "[service.a]
         outbox.route = { order = 'kafka:orders', cart = 'kafka:carts', user = 'inbox:typo' }
         inbox.one = { kafka-topic = 'orders', kafka-group = 'g' }
         [service.b]
         inbox.one.queue-url = 'http://127.0.0.1:1/1/q.fifo'
         inbox.two.queue-url = 'http://127.0.0.1:1/1/q.fifo/'",
    );
    let ran = Outbox::new().with_aws().run(&["check", "--json", "--config", file.path()]);
    for finding in [
        "no inbox in the file reads kafka:carts",
        "sends to inbox:typo, which the file lacks",
        "a.one receives its service's own events",
        "b.one shares its queue with b.two",
    ] {
        assert_has(&ran.stdout, finding);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_finds_the_producers() {
    let system = System::new("").await;
    system.ok("run --service=shop --drain");
    system
        .bank
        .sql("DELETE FROM outbox WHERE event_type = 'Paid'; DELETE FROM outbox_received WHERE outbox_id = 2")
        .await;
    let ran = system.run("restore --service=bank --reason=test --yes");
    assert_eq!(system.bank.each("event_type").await, ["Placed", "Paid"], "{ran}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_part_does_not_stop_the_others() {
    let system = System::new("").await;
    let newer = "INSERT INTO public.outbox_migrations VALUES (99, '', now(), true, '', 0);
                 CREATE OR REPLACE FUNCTION public.outbox_oldest_program() RETURNS integer LANGUAGE sql RETURN 99";
    system.bank.sql(newer).await;
    let mut command = test_support::program::async_command();
    command.args(["run", "--service=bank", "--listen=127.0.0.1:0", "--json"]).envs(system.variables());
    let mut running = command.stderr(std::process::Stdio::piped()).spawn().unwrap();
    let (mut log, mut address, mut has_failed) = (BufReader::new(running.stderr.take().unwrap()).lines(), None, false);
    while address.is_none() || !has_failed {
        let line: serde_json::Value = serde_json::from_str(&log.next_line().await.unwrap().unwrap()).unwrap();
        address = address.or(line["listen"].as_str().map(str::to_owned));
        has_failed |= line["error"].as_str().is_some_and(|error| error.starts_with("bank.public: "));
    }
    system.ok("run --service=shop --drain");
    let (client, address) = (reqwest::Client::builder().no_proxy().build().unwrap(), address.unwrap());
    let get = async |path| client.get(format!("http://{address}/{path}")).send().await.unwrap().text().await.unwrap();
    eventually("both are handled", || async { system.handled() == ["Placed", "Paid"] }).await;
    assert_eq!(get("healthz").await, "ok\n");
    assert_has(&get("readyz").await, "bank.public: ");
    let metrics = get("metrics").await;
    let ours =
        metrics.lines().filter(|line| line.starts_with("outbox_") && !line.starts_with("outbox_guard_wait_info"));
    let (labelled, others): (Vec<_>, Vec<_>) = ours.partition(|line| line.contains(r#"outbox="bank.ledger""#));
    assert!(!labelled.is_empty());
    assert_eq!(others, [r#"outbox_sample_timestamp_seconds{outbox="bank.public"} 0"#]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forgotten_migration_is_reported() {
    let system = System::new("event-type = ['Paid', 'Placed']").await;
    system.bank.ok("migrate --inbox --event-type=Paid");
    for command in ["run --service=bank --drain", "reconcile"] {
        assert_has(&system.run(command).stderr, "bank.ledger discards event types that the file wants");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leftover_variables_hide_nothing() {
    let system = System::new("").await;
    for (name, value, command, shown) in [
        ("OUTBOX_SCHEMA", "public", ["status", "--service=bank"], "== bank.ledger"),
        ("OUTBOX_ROUTES", "order=inbox:ledger@bank", ["check", "--service=shop"], "a variable replaces a route"),
        ("BANK_DATABASE_URL", system.shop.url(), ["migrate", "--service=bank"], "have the same database URL"),
    ] {
        assert_has(&system.program().env(name, value).run(&command), shown);
    }
}

/// The `name` of each line of JSON.
fn names(ran: &Ran) -> Vec<serde_json::Value> {
    ran.stdout.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()["name"].take()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn history_covers_the_parts_that_have_the_aggregate() {
    let system = System::new("").await;
    system.ok("run --service=shop --drain");
    assert_eq!(names(&system.ok("history a --json")), ["shop.public", "bank.ledger"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn show_finds_the_part_that_has_the_message() {
    let system = System::new("").await;
    system.ok("run --service=shop --drain");
    for (id, name) in [("1", "shop.public"), ("101", "bank.ledger"), ("shop/1", "bank.ledger")] {
        assert_eq!(names(&system.ok(&format!("show {id} --json"))), [name]);
    }
    assert_has(&system.run("show 7"), "no outbox or inbox has this message");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreachable_part_is_not_taken_for_empty() {
    let system = System::new("").await;
    let ran = system.program().env("BANK_DATABASE_URL", "postgres://127.0.0.1:1/bank").run(&["history", "a"]);
    assert_has(&ran.stdout, "Placed");
    assert_has(&ran.stderr, "bank.ledger: ");
    assert_eq!(ran.code, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inbox_is_held_at_each_of_its_producers() {
    let system = System::new("").await;
    let held = system.ok("hold --destination=inbox:ledger@bank --reason=restore");
    assert_has(&held, "== shop.public\nqueue inbox:ledger@bank is held");
    assert_has(&held, "== bank.public\nqueue inbox:ledger is held");
    system.ok("unhold --destination=inbox:ledger@bank");
    assert!(!system.ok("holds").stdout.contains("restore"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_selected_inbox_is_held_at_its_producers_and_not_in_itself() {
    let system = System::new("").await;
    for name in ["inbox:ledger@bank", "bank"] {
        system.ok(&format!("hold --service=bank.ledger --destination={name} --in-advance --reason=restore"));
        assert_has(&system.ok("holds --service=shop"), "inbox:ledger@bank");
        assert!(!system.ok("holds --service=bank.ledger").stdout.contains("restore"));
        system.ok(&format!("unhold --destination={name}"));
    }
}

#[test]
fn check_warns_of_a_purge_before_the_reconciliation() {
    for (every, is_too_late) in [("7d", false), ("8d", true)] {
        let file = TempFile::new(format!(
            "reconcile-short-every = 'off'
             service.a.outbox = {{ retention = '1h', reconcile-every = '{every}', route.b = 'inbox:c' }}"
        ));
        let ran = Outbox::new().run(&["check", "--json", "--config", file.path()]);
        let has_warning = ran.stdout.contains("a.public can purge a lost message before it is reconciled");
        assert_eq!(has_warning, is_too_late, "{ran}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn holding_an_unknown_inbox_gets_a_warning() {
    let system = System::new("").await;
    let ran = system.ok("hold --service=shop --destination=inbox:legder@bank --in-advance --reason=restore");
    assert_has(&ran.stderr, "no route of the file leads there");
}

#[tokio::test(flavor = "multi_thread")]
async fn holding_an_applications_handler_gets_no_warning() {
    let system = System::new("").await;
    let ran = system.ok("hold --service=shop --destination=handler --in-advance --reason=restore");
    assert_eq!(ran.stderr, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_route_without_traffic_has_no_difference() {
    let system = System::new("").await;
    system.ok("run --service=shop --drain");
    assert_has(&system.ok("reconcile --older-than=0s"), "nothing was sent on this route");
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_are_all_in_flight_give_no_verdict() {
    let system = System::new("").await;
    system.ok("run --service=shop --drain");
    system.bank.sql("DELETE FROM outbox; DELETE FROM outbox_received").await;
    assert_eq!(system.run("reconcile --service=shop").code, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bare_roles_option_keeps_the_prefix_of_the_file() {
    let system = System::new("roles = 'books'").await;
    assert_has(&system.ok("migrate --service=bank.ledger --roles --print"), "role_prefix text := 'books'");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_uses_the_source_of_the_file() {
    let mut system = System::new("").await;
    system.file = TempFile::new(FILE.replace("route.order", "source = 'store'\nroute.order"));
    system.ok("run --service=shop --drain");
    system.ok("resend missing --service=shop --destination=inbox:ledger@bank --aggregate=a --reason=test --yes");
    assert_eq!(system.bank.each("event_type").await, ["Placed", "Paid"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_reconciles_on_its_schedule() {
    let mut system = System::new("").await;
    system.ok("run --service=shop --drain");
    system.bank.sql("DELETE FROM outbox WHERE id = 102; DELETE FROM outbox_received WHERE outbox_id = 2").await;
    system.file = TempFile::new(format!("reconcile-every = '1h'\nreconcile-older-than = '0s'\n{FILE}"));
    let mut command = test_support::program::async_command();
    command.args(["run", "--service=shop", "--listen=127.0.0.1:0", "--json"]).envs(system.variables());
    command.stdout(std::process::Stdio::null()).stderr(std::process::Stdio::piped());
    let mut running = command.spawn().unwrap();
    let mut log = BufReader::new(running.stderr.take().unwrap()).lines();
    let address = loop {
        let line: serde_json::Value = serde_json::from_str(&log.next_line().await.unwrap().unwrap()).unwrap();
        if let Some(address) = line["listen"].as_str() {
            break address.to_owned();
        }
    };
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let missing = r#"outbox_reconcile_differences{kind="missing",outbox="shop.public",consumer="bank.ledger"} 1"#;
    eventually("the difference is exported", || async {
        let metrics = client.get(format!("http://{address}/metrics")).send().await.unwrap().text().await.unwrap();
        metrics.contains(missing)
    })
    .await;
}

#[test]
fn an_unset_variable_still_links_two_services() {
    let file = TempFile::new("service.a.outbox.route.order = '${QUEUE}'\nservice.b.inbox.queue-url = '${QUEUE}'");
    let ran = Outbox::new().run(&["reconcile", "--config", file.path()]);
    assert_has(&ran, "A_DATABASE_URL is not set");
}

#[tokio::test(flavor = "multi_thread")]
async fn two_outboxes_with_one_source_fail_the_check() {
    let mut system = System::new("").await;
    let with_source = |file: &str, service| {
        file.replace(&format!("[service.{service}.outbox]"), &format!("[service.{service}.outbox]\nsource = 'shop'"))
    };
    let bank = with_source(FILE, "bank");
    // The source of shop is the stored one, and then in the file too.
    for file in [bank.clone(), with_source(&bank, "shop")] {
        system.file = TempFile::new(file);
        let ran = system.run("check --json");
        assert_has(&ran, "bank.public has the same `source` as shop.public");
        assert_eq!(ran.code, 1);
    }
}
