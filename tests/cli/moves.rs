//! `outbox move`

use ordered_outbox::internals::NewSource;
use ordered_outbox::store::HoldKind;
use ordered_outbox::{MessageId, Store, internals};
use serde_json::{Value, json};

use crate::logins::Logins;
use test_support::program::{Outbox, Ran, die, publish_heads};
use test_support::{Database, Postgres, execute, ids, insert, request, seed};

mod load;

/// Sources `old` and `new`, whose dispatchers send to one queue. The old one has sent order-1.
struct Shards {
    old: Store,
    new: Store,
    urls: [String; 2],
    _databases: Vec<Database>,
}

/// Names the outbox, and gives it the route lease of a running dispatcher.
async fn shard(database: &Database, source: &str) -> Store {
    let store = database.store().await;
    store.set_source(NewSource::Named(source), "test", "test").await.unwrap();
    let lease = r#"INSERT INTO outbox_destination (kind, name, reported_by, routes, routes_until)
        VALUES ('dispatcher', 'd', 'd', '{"": "orders.fifo"}', now() + interval '1 hour')"#;
    execute(&store, lease).await;
    store
}

impl Shards {
    async fn new() -> Self {
        let databases = vec![Database::new().await, Database::new().await];
        let (old, new) = (shard(&databases[0], "old").await, shard(&databases[1], "new").await);
        seed(&old, &[("order-1", "a")]).await;
        publish_heads(&old).await;
        Self { old, new, urls: [0, 1].map(|n| databases[n].url().to_owned()), _databases: databases }
    }

    async fn started() -> Self {
        let shards = Self::new().await;
        shards.succeeds("start");
        shards
    }

    fn reversed(mut self) -> Self {
        self.urls.reverse();
        Self { old: self.new, new: self.old, ..self }
    }

    fn program(&self) -> Outbox {
        Outbox::new().env("DATABASE_URL", &self.urls[0]).env("TO_DATABASE_URL", &self.urls[1])
    }

    /// Runs a step for order-1.
    fn run(&self, step: &str) -> Ran {
        let line = format!("move {step} --aggregate order-1 --reason rebalance --by ann --wait 0s");
        self.program().run(&line.split(' ').collect::<Vec<_>>())
    }

    fn succeeds(&self, step: &str) {
        let ran = self.run(step);
        assert_eq!(ran.code, 0, "{step}: {ran}");
    }

    /// The only obstacle.
    fn obstacle(&self, step: &str) -> Value {
        let ran = self.run(&format!("{step} --json"));
        assert_eq!((ran.code, ran.json()["blocked"].as_array().unwrap().len()), (1, 1), "{step}: {ran}");
        ran.json()["blocked"][0]["obstacle"].clone()
    }
}

async fn claimable(store: &Store) -> Vec<MessageId> {
    ids(&internals::claim(store, &request("w", 10)).await.unwrap().messages)
}

async fn held(store: &Store) -> Vec<String> {
    store.holds(None, 10).await.unwrap().into_iter().map(|hold| format!("{} {}", hold.name, hold.reason)).collect()
}

#[tokio::test]
async fn each_step_says_what_comes_next() {
    let shards = Shards::new().await;
    let mut told = vec![shards.run("start")];
    seed(&shards.old, &[("order-1", "b")]).await;
    told.push(shards.run("finish"));
    publish_heads(&shards.old).await;
    told.extend(["finish --dry-run", "finish", "finish --json", "close"].map(|step| shards.run(step)));
    insta::assert_snapshot!(told.iter().map(Ran::to_string).collect::<Vec<_>>().join("\n"), @r#"
    1 aggregate from source old to new: held on the new shard
    switch the application's writes, then run `outbox move finish`
    exit 0
    order-1: message 2 is not sent yet on the old shard: repeat this later, or see `outbox show 2` there
    stderr: outbox: not safe for 1 of 1 aggregate: repeat the command when that is resolved
    exit 1
    1 aggregate from source old to new: this step is safe; nothing was changed
    exit 0
    1 aggregate from source old to new: the new shard is sending
    run `outbox move close` when no producer can write to the old shard any more
    exit 0
    {"ok":true,"dry_run":false,"from":"old","to":"new","aggregates":1,"unknown":0,"blocked":[]}
    exit 0
    1 aggregate from source old to new: no longer held on the old shard
    exit 0
    "#);
    assert_eq!([held(&shards.old).await, held(&shards.new).await], [[""; 0]; 2]);
}

#[tokio::test]
async fn the_new_shard_sends_only_after_the_finish() {
    let shards = Shards::started().await;
    let written = seed(&shards.new, &[("order-1", "b"), ("order-2", "a")]).await;
    shards.succeeds("finish --dry-run");
    assert_eq!(claimable(&shards.new).await, [written[1]]);
    shards.new.park(None, 10, std::time::Duration::ZERO).await.unwrap();
    shards.succeeds("finish");
    assert_eq!(claimable(&shards.new).await, [written[0]]);
}

#[tokio::test]
async fn a_repeated_start_keeps_the_hold_after_the_switch() {
    let shards = Shards::started().await;
    seed(&shards.new, &[("order-1", "b")]).await;
    shards.succeeds("start");
    assert_eq!(held(&shards.new).await, ["order-1 move from source old: rebalance"]);
}

#[tokio::test]
async fn ids_keep_rising_although_the_old_shard_is_ahead_of_the_clock() {
    let shards = Shards::new().await;
    execute(&shards.old, "SELECT setval('outbox_id_seq', 5000000000000000)").await;
    shards.succeeds("start");
    let last = seed(&shards.old, &[("order-1", "b")]).await;
    assert!(seed(&shards.new, &[("order-1", "c")]).await > last);
}

#[tokio::test]
async fn quick_starts_leave_ids_behind_the_clock() {
    let mut shards = Shards::new().await;
    let behind = "SELECT FROM outbox_id_seq WHERE last_value <= date_part('epoch', clock_timestamp()) * 1000000";
    for n in 2..7 {
        let line = format!("move start --aggregate order-{n} --allow unknown --reason rebalance");
        assert_eq!(shards.program().run(&line.split(' ').collect::<Vec<_>>()).code, 0);
        assert_eq!(execute(&shards.new, behind).await, 1, "order-{n}");
        shards = shards.reversed();
    }
}

#[tokio::test]
async fn jumped_ids_need_a_decision_after_a_write() {
    let shards = Shards::started().await;
    execute(&shards.old, "SELECT setval('outbox_id_seq', 5000000000000000)").await;
    let last = seed(&shards.old, &[("order-1", "b")]).await;
    publish_heads(&shards.old).await;
    seed(&shards.new, &[("order-1", "c")]).await;
    assert_eq!(shards.obstacle("finish"), "lower_ids");
    shards.succeeds("finish --allow lower-ids");
    assert!(seed(&shards.new, &[("order-1", "d")]).await > last);
}

#[tokio::test]
async fn a_purge_does_not_hide_ids_that_jumped() {
    let shards = Shards::started().await;
    execute(&shards.old, "SELECT setval('outbox_id_seq', 5000000000000000)").await;
    execute(&shards.old, "DELETE FROM outbox").await;
    seed(&shards.new, &[("order-1", "c")]).await;
    assert_eq!(shards.obstacle("finish"), "lower_ids");
}

#[tokio::test]
async fn a_closed_move_is_remembered() {
    let shards = Shards::started().await;
    for step in ["finish", "close", "finish", "close"] {
        shards.succeeds(step);
    }
    assert_eq!(shards.obstacle("start"), "moved");
}

#[tokio::test]
async fn a_running_resend_on_the_old_shard_blocks_the_finish() {
    let shards = Shards::started().await;
    let resend = "WITH r AS (INSERT INTO outbox_resend (id, state, holds, rate, reason, started_by) \
        VALUES (1, 'running', false, 1, 'x', 'x')) \
        INSERT INTO outbox_resend_item (message_id, resend_id, aggregate_id) VALUES (1, 1, 'order-1')";
    execute(&shards.old, resend).await;
    assert_eq!(shards.obstacle("finish"), "resend");
}

#[tokio::test]
async fn unhold_releases_the_hold_of_a_move_only_if_told_to_abandon_it() {
    let shards = Shards::started().await;
    let on_new = || Outbox::new().env("DATABASE_URL", &shards.urls[1]);
    assert!(on_new().run(&["unhold", "order-1", "--json"]).json_error().contains("--abandon-move"));
    assert_eq!(held(&shards.new).await.len(), 1);
    assert_eq!(on_new().run(&["unhold", "order-1", "--abandon-move", "--reason=lost"]).code, 0);
    assert_eq!(held(&shards.new).await, [""; 0]);
}

#[tokio::test]
async fn a_gate_on_the_old_shard_blocks_only_its_aggregate() {
    let shards = Shards::new().await;
    seed(&shards.old, &[("order-2", "a")]).await;
    die(&shards.old, "boom").await;
    shards.succeeds("start --aggregate order-2");
    assert_eq!(shards.obstacle("finish --aggregate order-2"), "gate");
    assert_eq!(held(&shards.new).await, ["order-2 move from source old: rebalance"]);
}

#[tokio::test]
async fn an_open_transaction_on_the_old_shard_blocks_the_finish() {
    let shards = Shards::started().await;
    let mut tx = shards.old.pool().begin().await.unwrap();
    insert(&mut tx, "order-1").await;
    assert_eq!(shards.obstacle("finish"), "open_transaction");
    tx.commit().await.unwrap();
    assert_eq!(shards.obstacle("finish"), "unsent");
}

#[tokio::test]
async fn a_write_to_the_old_shard_after_the_move_waits_and_is_reported() {
    let shards = Shards::started().await;
    shards.succeeds("finish");
    seed(&shards.old, &[("order-1", "stray")]).await;
    assert_eq!(claimable(&shards.old).await, [0; 0]);
    assert_eq!([shards.obstacle("finish"), shards.obstacle("close")], ["stray"; 2]);
}

#[tokio::test]
async fn an_interrupted_finish_is_completed() {
    let shards = Shards::started().await;
    let half = "INSERT INTO outbox_hold (kind, name, reason, held_by, moved_to) VALUES ('aggregate', 'order-1', 'x', 'x', 'new')";
    execute(&shards.old, half).await;
    assert_eq!([shards.obstacle("close"), shards.obstacle("cancel")], ["not_finished", "moved"]);
    shards.succeeds("finish");
    assert_eq!(held(&shards.new).await, [""; 0]);
}

#[tokio::test]
async fn a_finish_without_a_start_releases_no_other_hold() {
    let shards = Shards::new().await;
    shards.new.hold(HoldKind::Aggregate, "order-1", "bob", "fraud").await.unwrap();
    assert_eq!([shards.obstacle("start"), shards.obstacle("finish")], ["held", "not_started"]);
    assert_eq!([shards.obstacle("cancel"), shards.obstacle("close")], ["not_started"; 2]);
    assert_eq!(held(&shards.new).await, ["order-1 fraud"]);
}

#[tokio::test]
async fn a_move_does_not_carry_an_aggregate_out_of_an_operators_hold() {
    let shards = Shards::started().await;
    shards.old.hold(HoldKind::Aggregate, "order-1", "bob", "fraud").await.unwrap();
    assert_eq!(shards.obstacle("finish"), "held");
}

#[tokio::test]
async fn the_start_names_an_unknown_aggregate_even_if_that_is_allowed() {
    let shards = Shards::new().await;

    for allow in [&[][..], &["--allow=unknown"]] {
        let start = ["move", "start", "--aggregate=order-1", "--aggregate=ordr-2", "--reason=x"];
        let ran = shards.program().run(&[&start, allow].concat());
        assert!(ran.stdout.starts_with("ordr-2: "), "{ran}");
    }
}

#[tokio::test]
async fn one_unknown_aggregate_stops_the_start_for_all() {
    let shards = Shards::new().await;
    assert_eq!(shards.obstacle("start --aggregate ordr-2"), "unknown");
    assert_eq!(held(&shards.new).await, [""; 0]);
    shards.succeeds("start --aggregate ordr-2 --allow unknown");
    assert_eq!(held(&shards.new).await.len(), 2);
}

#[tokio::test]
async fn a_start_after_the_switch_is_rejected() {
    let shards = Shards::new().await;
    seed(&shards.new, &[("order-1", "b")]).await;
    assert_eq!(shards.obstacle("start"), "written_on_new");
    publish_heads(&shards.new).await;
    assert_eq!(shards.obstacle("start"), "written_on_new");
}

#[tokio::test]
async fn swapped_shards_are_rejected() {
    assert_eq!(Shards::new().await.reversed().obstacle("start --allow unknown"), "written_on_new");
}

#[tokio::test]
async fn an_aggregate_moves_back_before_its_move_is_closed() {
    let shards = Shards::started().await;
    seed(&shards.new, &[("order-1", "b")]).await;
    shards.succeeds("finish");
    publish_heads(&shards.new).await;
    let shards = shards.reversed();
    shards.succeeds("start");
    let written = seed(&shards.new, &[("order-1", "c")]).await;
    assert_eq!(claimable(&shards.new).await, [0; 0]);
    shards.succeeds("finish");
    assert_eq!(claimable(&shards.new).await, written);
}

#[tokio::test]
async fn an_aggregate_moves_back_although_it_was_idle_since_its_move() {
    let shards = Shards::started().await;
    shards.succeeds("finish");
    shards.succeeds("close");
    let shards = shards.reversed();
    shards.succeeds("start --allow unknown");
    shards.succeeds("finish");
    shards.succeeds("close");
    shards.reversed().succeeds("start");
}

#[tokio::test]
async fn a_move_can_be_cancelled_until_the_application_switches() {
    let shards = Shards::started().await;
    shards.succeeds("cancel");
    assert_eq!(held(&shards.new).await, [""; 0]);
    shards.succeeds("start");
    seed(&shards.new, &[("order-1", "b")]).await;
    assert_eq!(shards.obstacle("cancel"), "switched");
}

#[tokio::test]
async fn another_destination_needs_a_decision_unless_the_old_one_is_a_handler() {
    let shards = Shards::started().await;
    execute(&shards.new, r#"UPDATE outbox_destination SET routes = routes || '{"order": "other.fifo"}'"#).await;
    assert_eq!(shards.obstacle("finish"), "other_destination");
    shards.succeeds("finish --dry-run --allow other-destination");
    execute(&shards.old, r#"UPDATE outbox_destination SET routes = '{"": "a webhook"}'"#).await;
    shards.succeeds("finish");
}

#[tokio::test]
async fn an_inbox_in_each_shard_is_another_destination() {
    let shards = Shards::started().await;
    for store in [&shards.old, &shards.new] {
        execute(store, r#"UPDATE outbox_destination SET routes = '{"": "inbox:billing"}'"#).await;
    }
    assert_eq!(shards.obstacle("finish"), "other_destination");
    for store in [&shards.old, &shards.new] {
        execute(store, r#"UPDATE outbox_destination SET routes = '{"": "inbox:billing@bank"}'"#).await;
    }
    shards.succeeds("finish");
}

#[tokio::test]
async fn another_destination_for_any_type_needs_a_decision() {
    let shards = Shards::started().await;
    execute(&shards.new, r#"UPDATE outbox_destination SET routes = routes || '{"payment": "other.fifo"}'"#).await;
    assert_eq!(shards.obstacle("finish"), "other_destination");
}

#[tokio::test]
async fn destinations_are_compared_after_a_purge() {
    let shards = Shards::started().await;
    execute(&shards.old, "DELETE FROM outbox").await;
    execute(&shards.new, r#"UPDATE outbox_destination SET routes = '{"": "other.fifo"}'"#).await;
    assert_eq!(shards.obstacle("finish"), "other_destination");
    for shard in [&shards.old, &shards.new] {
        execute(shard, "DELETE FROM outbox_destination").await;
    }
    assert_eq!(shards.obstacle("finish"), "no_dispatcher");
}

#[tokio::test]
async fn a_type_that_neither_shard_sends_is_no_obstacle() {
    let shards = Shards::started().await;
    for shard in [&shards.old, &shards.new] {
        execute(shard, r#"UPDATE outbox_destination SET routes = '{"": null, "order": "orders.fifo"}'"#).await;
    }
    shards.succeeds("finish");
}

#[tokio::test]
async fn a_shard_without_a_dispatcher_blocks_the_start() {
    let shards = Shards::new().await;
    execute(&shards.new, "DELETE FROM outbox_destination").await;
    assert_eq!(shards.obstacle("start"), "no_dispatcher");
}

#[tokio::test]
async fn two_shards_with_one_source_are_rejected() {
    let shards = Shards::new().await;
    execute(&shards.new, "UPDATE outbox_identity SET source = 'old'").await;
    assert!(shards.run("start --json").json_error().starts_with("both shards have the source old"));
}

#[tokio::test]
async fn the_maximum_of_aggregates_moves_in_one_command_and_no_more() {
    let shards = Shards::new().await;
    let list = (2..10_002).map(|n| format!("order-{n}")).collect::<Vec<_>>().join("\n");
    let all = |step| {
        let args = ["move", step, "--aggregates-file=-", "--allow=unknown", "--reason=x", "--json"];
        shards.program().stdin(list.clone()).run(&args).json()
    };
    let done = json!({
        "ok": true, "dry_run": false, "from": "old", "to": "new", "aggregates": 10_000, "unknown": 10_000, "blocked": []
    });
    assert_eq!(all("start"), done);
    assert!(shards.run("start --json").json_error().contains("more than 10000 aggregates"));
    assert_eq!([all("finish"), all("close")], [done.clone(), done]);
    shards.succeeds("start");
}

#[tokio::test]
async fn operators_may_move_and_both_shards_audit_it() {
    for (postgres, _) in Postgres::all() {
        let logins = [Logins::on(postgres).await, Logins::on(postgres).await];
        let (old, new) = (shard(logins[0].database(), "old").await, shard(logins[1].database(), "new").await);
        let shards = Shards { old, new, urls: [0, 1].map(|n| logins[n].url("operator")), _databases: Vec::new() };
        for step in ["start --allow unknown", "finish", "close"] {
            shards.succeeds(step);
        }
        for (store, expected) in [(&shards.old, "hold unhold"), (&shards.new, "recover hold unhold")] {
            let actions = "SELECT string_agg(action, ' ' ORDER BY id) FROM outbox_audit WHERE answered_by = 'ann'";
            assert_eq!(sqlx::query_scalar::<_, String>(actions).fetch_one(store.pool()).await.unwrap(), expected);
        }
    }
}

fn start_from(shards: &Shards, file: &str) -> Ran {
    let args = ["move", "start", "--aggregates-file=-", "--allow=unknown", "--reason=x"];
    shards.program().stdin(file.to_owned()).run(&args)
}

#[tokio::test]
async fn the_id_column_of_a_table_is_moved() {
    let shards = Shards::new().await;
    assert_eq!(start_from(&shards, "aggregate_id,tenant\norder-0,acme\norder-1,acme\n").code, 0);
    let names: Vec<_> = shards.new.holds(None, 10).await.unwrap().into_iter().map(|hold| hold.name).collect();
    assert_eq!(names, ["order-0", "order-1"]);
}

#[tokio::test]
async fn a_row_around_a_known_id_is_rejected() {
    let shards = Shards::new().await;
    for file in ["id,tenant\norder-1,acme", "acme;order-1", r#"["order-1","order-2"]"#, "order-1  # large"] {
        let ran = start_from(&shards, file);
        assert!(ran.code == 2 && ran.stderr.contains("but `order-1` is"), "{ran}");
    }
    assert_eq!(held(&shards.new).await, [""; 0]);
}

#[tokio::test]
async fn an_id_with_a_comma_can_be_moved() {
    let shards = Shards::new().await;
    seed(&shards.old, &[("order-1,a", "e")]).await;
    let ran = start_from(&shards, "order-1,a\n\"order-1,b\"\nnew,c");
    assert!(ran.code == 0 && ran.stderr.contains("look like rows of a table"), "{ran}");
    assert_eq!(held(&shards.new).await.len(), 3);
}
