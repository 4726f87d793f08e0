//! `outbox source`

use test_support::Database;
use test_support::program::Outbox;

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
