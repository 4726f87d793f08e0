//! Routes that are missing, conflict, or change.

use serde_json::Value;

use test_support::handler::Handler;
use test_support::program::{Outbox, filtered};
use test_support::queue::{Queue, Received};
use test_support::running::Running;
use test_support::sqs::Sqs;
use test_support::{Database, eventually, execute, rows, seed};

#[tokio::test(flavor = "multi_thread")]
async fn an_aggregate_type_without_a_route_is_shown_by_every_command_and_its_messages_can_be_skipped() {
    test_support::run_alone();
    let (database, sqs) = (Database::new().await, Sqs::start());
    let store = database.store().await;
    seed(&store, &[("payment-1", "a"), ("payment-1", "b"), ("payment-2", "a"), ("refund-1", "a"), ("order-1", "a")])
        .await;
    execute(&store, "UPDATE outbox SET aggregate_type = split_part(aggregate_id, '-', 1)").await;
    let routes = format!("order={}", sqs.create("orders.fifo", &[]));
    let run = |args: &[&str]| {
        let outbox = Outbox::on(&database).with_aws().env("AWS_ENDPOINT_URL", &sqs.endpoint());
        outbox.env("OUTBOX_ROUTES", &routes).env("OUTBOX_OWNER", "w1").env("OUTBOX_BY", "ann").run(args)
    };
    let checked = run(&["check"]);
    let finding = "waiting messages have no route for their aggregate type (`payment`, `refund`): add one with --route 'payment=URL', \
                   or skip them";
    assert!(checked.code == 0 && checked.stdout.contains(finding), "{checked}");

    let ran = run(&["run", "--drain", "--log-format=json"]);
    assert_eq!(ran.code, 0, "{ran}");
    let lines = ran.stderr.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let told = lines.filter(|line| line["message"].as_str().unwrap().starts_with("no route for this aggregate type"));
    let mut told: Vec<_> = told.map(|line| line["aggregate.type"].as_str().unwrap().to_owned()).collect();
    told.sort_unstable();
    assert_eq!(told, ["payment", "refund"], "each is told once");
    assert_eq!(store.sample(std::time::Duration::ZERO).await.unwrap().unrouted_types, 2);

    let status = run(&["status"]).stdout;
    let (_, troubles) = status.split_once("\nfailing").unwrap();
    let mut troubles: Vec<_> = troubles.lines().skip(1).filter(|line| !line.is_empty()).collect();
    troubles.sort_unstable();
    filtered(|| {
        insta::assert_snapshot!(troubles.join("\n"), @"
        aggregate type payment  AGE   w1           route  no route for aggregate type `payment`: add one and restart
        aggregate type refund   AGE   w1           route  no route for aggregate type `refund`: add one and restart
        waiting for a route for `payment`: payment-1, payment-2
        waiting for a route for `refund`: refund-1
        ");
        let told = [
            run(&["history", "payment-1"]),
            run(&["retry", "1"]),
            run(&["skip", "1", "--reason", "written by mistake", "--dry-run"]),
            run(&["skip", "1", "--reason", "written by mistake"]),
            run(&["skip", "3", "--reason", "written by mistake"]),
        ];
        insta::assert_snapshot!(told.map(|ran| ran.to_string()).join("\n"), @r"
        id  created               event  state
        1   TIME  a      waits: no route for its aggregate type `payment`, see `outbox status`
        2   TIME  b      waits behind message 1, which is pending
        exit 0
        stderr: outbox: message 1 is pending, and not a dead, failing or deferred head, or a scheduled one that blocks due messages; `replace` and `skip` also accept a head that is held (`outbox hold`) or has no route; see `outbox show 1`
        exit 1
        message 1 would be skipped
        exit 0
        message 1 is skipped, but its aggregate type `payment` has no route: see `outbox status`
        exit 0
        message 3 is skipped, its aggregate continues
        exit 0
        ");
    });
    let statuses: Vec<_> = rows(&store).await.into_iter().map(|(_, status, _)| status).collect();
    assert_eq!(statuses, ["done", "pending", "done", "pending", "done"]);

    // a dispatcher that has a route says so at once
    let routes = format!("{routes},payment={}", sqs.create("payments.fifo", &[]));
    let outbox = Outbox::on(&database).with_aws().env("AWS_ENDPOINT_URL", &sqs.endpoint());
    assert_eq!(outbox.env("OUTBOX_ROUTES", &routes).run(&["run", "--drain"]).code, 0);
    let troubles = store.troubles().await.unwrap();
    assert_eq!(troubles.iter().map(|known| &known.name).collect::<Vec<_>>(), ["refund"]);
}

const SHORT_DRAIN: [&str; 4] = ["run", "--drain", "--lease=2s", "--publish-timeout=1s"];

/// The steps of "Move to another queue" in the manual.
#[tokio::test(flavor = "multi_thread")]
async fn an_aggregate_moves_to_another_queue_in_order() {
    let (database, old_queue, new_queue) = (Database::new().await, Queue::fifo().await, Queue::fifo().await);
    let store = database.store().await;
    let run = |args: &[&str]| {
        let ran = Outbox::on(&database).run(args);
        assert_eq!(ran.code, 0, "{ran}");
        ran
    };
    let all_done = || async { rows(&store).await.iter().all(|row| row.1 == "done") };
    let received = async |queue: &Queue| queue.receive_all().await.iter().map(Received::outbox_id).collect::<Vec<_>>();
    let old = Running::start(&database, old_queue.url()).await;
    let before = seed(&store, &[("order-1", "e"); 20]).await;
    eventually("the first half is sent", all_done).await;

    run(&["hold", "--aggregate-type", "order", "--reason", "moving"]);
    let after = seed(&store, &[("order-1", "e"); 20]).await;
    let new = Running::start(&database, new_queue.url()).await;
    eventually("the new one waits", || async { new.metrics().await.contains("outbox_route_conflicts 1") }).await;
    assert!(run(&["status"]).stdout.contains("route conflict"));
    std::process::Command::new("kill").arg(old.id().to_string()).status().unwrap();
    eventually("the conflict has ended", || async { !run(&["status"]).stdout.contains("route conflict") }).await;
    assert_eq!(received(&old_queue).await, before);
    run(&["unhold", "--aggregate-type", "order"]);
    eventually("the second half is sent", all_done).await;
    assert_eq!(received(&new_queue).await, after);

    let changes = &run(&["verify", "--json"]).json()["queue_changes"];
    let change = serde_json::json!({
        "aggregate_id": "order-1", "id": 20, "queue": old_queue.name(), "later_id": 21, "later_queue": new_queue.name()
    });
    assert_eq!(*changes, serde_json::json!({ "total": 1, "first": [change] }));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_fails_on_a_lasting_route_conflict() {
    let (database, queue) = (Database::new().await, Queue::fifo().await);
    let _running = Running::start(&database, queue.url()).await;
    let other = Queue::fifo().await;
    let ran = Outbox::on(&database).with_aws().run(&[&SHORT_DRAIN[..], &["--queue-url", other.url()]].concat());
    assert!(ran.code == 1 && ran.stderr.contains("the drain cannot finish: dispatcher "), "{ran}");
}

/// No check at the start finds this: the claim fails only when it matches a row.
#[tokio::test(flavor = "multi_thread")]
async fn a_drain_fails_when_its_claims_keep_being_rejected() {
    let database = Database::new().await;
    let store = database.store().await;
    seed(&store, &[("a", "e")]).await;
    execute(&store, "UPDATE outbox SET lease_version = 9223372036854775807").await;
    let ran = Outbox::on(&database).run(&[&SHORT_DRAIN[..], &["--to=stdout"]].concat());
    assert!(ran.code == 1 && ran.stderr.contains("the drain cannot finish: claim: bigint out of range"), "{ran}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pattern_in_a_route_is_a_warning() {
    let (database, handler) = (Database::new().await, Handler::start());
    execute(&database.store().await, "SELECT outbox_enqueue('sales order', 'a', 'Placed', '{}')").await;
    let names = ["*", "order|payment", "order payment", "order.*", "sales order", "refund"];
    let routes = names.map(|name| format!("{name}=webhook:{}", handler.url())).join(",");
    let ran = Outbox::on(&database).run(&["check", "--json", "--route", &routes]);
    let is_named = names.map(|name| ran.stdout.contains(&format!("the route for `{name}` matches only")));
    assert_eq!((ran.code, is_named), (0, [true, true, true, true, false, false]), "{ran}");
}
