//! Who may run `outbox reorder`. Its behaviour is tested in `tests/inbox/reorder.rs`.

use test_support::Postgres;
use test_support::program::Outbox;

use crate::logins::Logins;

const REORDER: [&str; 4] = ["reorder", "--schema=ledger", "--reason=repaired", "--yes"];

/// Message 1 has arrived in the inbox `ledger` after 2.
async fn with_a_late_message() -> Logins {
    let logins = Logins::on(Postgres::Latest).await;
    let migrate = ["migrate", "--inbox", "--schema=ledger", "--require-apply", "--roles", logins.prefix()];
    let migrated = Outbox::on(logins.database()).run(&migrate);
    assert_eq!(migrated.code, 0, "{migrated}");

    let store = "SELECT ledger.outbox_store('{shop,shop}', '{2,1}', '{2,1}', '{order,order}', '{a,a}',
                                            '{Shipped,Placed}', '{2,1}', ARRAY['{}', '{}']::jsonb[])";
    logins.execute(store).await;
    logins
}

#[tokio::test]
async fn an_operator_can_restore_the_order() {
    let ran = with_a_late_message().await.run("operator", &REORDER);

    assert!(ran.code == 0 && ran.stdout.starts_with("reordered: 1 aggregate"), "{ran}");
}

#[tokio::test]
async fn a_responder_cannot() {
    let ran = with_a_late_message().await.run("responder", &REORDER);

    assert!(ran.code != 0 && ran.stderr.contains("permission denied"), "{ran}");
}
