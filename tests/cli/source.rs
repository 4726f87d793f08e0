//! `outbox source`

use test_support::Database;
use test_support::program::Outbox;

#[tokio::test]
async fn check_warns_of_a_copy_until_it_has_its_own_source() {
    let original = Database::new().await;
    let copy = original.copy().await;
    let run = |args: &[&str]| Outbox::on(&copy).run(args).stdout;
    let source = Outbox::on(&original).run(&["source"]).stdout;
    assert_eq!(run(&["source"]), source);
    assert!(run(&["check", "--to=stdout"]).contains("outbox source --renew"));
    let renewed = run(&["source", "--renew", "--reason=staging"]);
    assert!(renewed != source && renewed == run(&["source"]), "{renewed}");
    assert!(!run(&["check", "--to=stdout"]).contains("outbox source --renew"));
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
