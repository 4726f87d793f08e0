//! Changes to a consumer's schema are reported.

use ordered_outbox::without_inbox::SCHEMA;

use super::fixture::Fixture;
use test_support::Postgres;

#[tokio::test]
async fn each_change_is_reported_until_its_remedy_is_applied() {
    let changes = [
        (
            "ALTER TABLE outbox_consumer_marks SET UNLOGGED",
            "is unlogged",
            "ALTER TABLE outbox_consumer_marks SET LOGGED",
        ),
        ("DROP TABLE outbox_consumer_redriven", "public.outbox_consumer_redriven is missing", SCHEMA),
        ("ALTER FUNCTION outbox_deduplicate RESET ALL", "function public.outbox_deduplicate", SCHEMA),
    ];
    for (postgres, _) in Postgres::all() {
        let it = Fixture::with(postgres, SCHEMA).await;
        for (change, finding, remedy) in changes {
            it.execute(change).await;
            let found = it.store.consumer_drift().await.unwrap();
            assert!(found.len() == 1 && found[0].finding.contains(finding), "{change}: {found:?}");
            it.execute(remedy).await;
            assert_eq!(it.store.consumer_drift().await.unwrap(), []);
        }
    }
}
