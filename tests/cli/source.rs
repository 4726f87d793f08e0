//! `outbox source`

use test_support::Database;
use test_support::program::{Outbox, TempFile};

#[tokio::test]
async fn a_source_cannot_change_while_a_message_may_have_arrived() {
    let database = Database::new().await;
    let store = database.store().await;
    test_support::seed(&store, &[("a", "Paid")]).await;
    test_support::fail(&store, 1, |_| "timed out".to_owned()).await;
    test_support::execute(&store, "INSERT INTO outbox_source_period (source, ends_at) VALUES ('shop', now())").await;

    let renamed = Outbox::on(&database).run(&["source", "--set=store", "--reason=x"]);
    assert!(renamed.code == 1 && renamed.stderr.contains("message 1 may have arrived"), "{renamed}");

    let as_in_use = Outbox::on(&database).run(&["source", "--set=shop", "--reason=x"]);
    assert_eq!(as_in_use.stdout, "shop\n");
}

#[test]
fn a_change_needs_one_option_and_a_reason() {
    for args in [&["source", "--renew"][..], &["source", "--reason=x"], &["source", "--renew", "--keep", "--reason=x"]]
    {
        let ran = Outbox::new().run(args);
        assert!(ran.code == 2 && ran.stderr.contains("--help"), "{ran}");
    }
}

#[tokio::test]
async fn a_name_that_is_no_uri_reference_warns() {
    let database = Database::new().await;
    let ran = Outbox::on(&database).run(&["source", "--set=shop|eu", "--reason=x"]);
    assert!(ran.stdout == "shop|eu\n" && ran.stderr.contains("not a URI reference"), "{ran}");
    let handler = test_support::handler::Handler::start();
    let ran = Outbox::on(&database).run(&["check", "--json", "--webhook", &handler.url()]);
    assert!(ran.code == 0 && ran.stdout.contains("not a URI reference"), "{ran}");
}

/// An outbox with two unfinished messages, and an inbox in the schema `ledger`.
async fn with_two_parts() -> Database {
    let database = Database::new().await;
    test_support::seed(&database.store().await, &[("a", "Placed"), ("a", "Paid")]).await;
    assert_eq!(Outbox::on(&database).run(&["migrate", "--inbox", "--schema=ledger"]).code, 0);
    database
}

/// Whether the outbox and the inbox are declared copies.
async fn are_copies(database: &Database) -> (bool, bool) {
    let select = "SELECT o.original_source IS NOT NULL, i.original_source IS NOT NULL
                  FROM outbox_identity AS o, ledger.outbox_identity AS i";
    sqlx::query_as(select).fetch_one(database.store().await.pool()).await.unwrap()
}

#[tokio::test]
async fn one_command_renews_all_parts_of_a_database_and_names_their_unfinished_messages() {
    let database = with_two_parts().await;

    let ran = Outbox::on(&database).run(&["source", "--renew", "--reason=staging"]);

    let source = |schema| Outbox::on(&database).run(&["source", "--schema", schema]).stdout;
    assert_eq!(ran.stdout, format!("public {}ledger {}", source("public"), source("ledger")), "{ran}");
    assert_eq!(are_copies(&database).await, (true, true));
    assert!(ran.stderr.contains("unfinished messages") && ran.stderr.contains("1, 2"), "{ran}");
    assert!(!ran.stderr.contains("further outboxes"), "{ran}");
}

#[tokio::test]
async fn a_named_schema_is_renewed_alone_and_the_others_are_pointed_out() {
    let database = with_two_parts().await;

    let ran = Outbox::on(&database).run(&["source", "--renew", "--reason=staging", "--schema=public"]);

    assert_eq!(are_copies(&database).await, (true, false));
    assert!(ran.stderr.contains("further outboxes or inboxes") && ran.stderr.contains("ledger"), "{ran}");
}

#[tokio::test]
async fn no_part_is_renewed_if_one_refuses() {
    let database = with_two_parts().await;
    let lease = "INSERT INTO ledger.outbox_destination (kind, name, reported_by, routes, routes_until)
                 VALUES ('dispatcher', 'live', 'live', '{}', now() + interval '1 hour')";
    test_support::execute(&database.store().await, lease).await;

    let ran = Outbox::on(&database).run(&["source", "--renew", "--reason=staging"]);

    assert!(ran.code == 1 && ran.stderr.contains("nothing was renewed, because of schema ledger"), "{ran}");
    assert_eq!(are_copies(&database).await, (false, false));
}

#[tokio::test]
async fn a_cloned_shard_shares_the_queues_of_its_outbox_but_not_of_its_inbox() {
    let database = with_two_parts().await;
    let store = database.store().await;
    test_support::execute(&store, "INSERT INTO outbox_queue VALUES ('1/out.fifo')").await;
    test_support::execute(&store, "INSERT INTO ledger.outbox_queue VALUES ('1/in.fifo')").await;

    Outbox::on(&database).run(&["source", "--renew", "--share-queues", "--reason=shard"]);

    let select = "SELECT address FROM (TABLE outbox_queue UNION ALL TABLE ledger.outbox_queue) AS q WHERE is_inherited";
    let refused: Vec<String> = sqlx::query_scalar(select).fetch_all(store.pool()).await.unwrap();
    assert_eq!(refused, ["1/in.fifo"]);
}

#[tokio::test]
async fn with_the_file_it_renews_a_service_and_never_two_databases() {
    let (staging, production) = tokio::join!(with_two_parts(), with_two_parts());
    let file = TempFile::new(
        "service.shop = { outbox.route.order = 'inbox:ledger', inbox.ledger.embedded-handler = true }
         service.bank = { outbox.route.order = 'inbox:ledger', inbox.ledger.embedded-handler = true }",
    );
    let renew = |selection: &[&str]| {
        let program = Outbox::new().env("SHOP_DATABASE_URL", staging.url()).env("BANK_DATABASE_URL", production.url());
        program.run(&[&["source", "--renew", "--reason=staging", "--config", file.path()], selection].concat())
    };

    let unselected = renew(&[]);
    assert!(unselected.code == 2 && unselected.stderr.contains("add --service"), "{unselected}");

    assert_eq!(renew(&["--service=shop"]).code, 0);
    assert_eq!([are_copies(&staging).await, are_copies(&production).await], [(true, true), (false, false)]);
}
