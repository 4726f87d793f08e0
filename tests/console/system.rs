//! The console on the services of `outbox.toml`.

use test_support::program::TempFile;
use test_support::{Database, seed};

use crate::fixture::{inbox, sql};
use crate::process::Console;

const AGGREGATE: &str = "/aggregate?outbox=shop.public&id=order-1";

/// An outbox that has sent `Placed` and `Paid`, and an empty inbox beside it.
struct Shop {
    console: Console,
    _database: Database,
    _file: TempFile,
}

impl Shop {
    /// `keys` are those of the service.
    async fn with(keys: &str) -> Self {
        let database = Database::new().await;
        inbox(&database).await;
        let store = database.store().await;
        seed(&store, &[("order-1", "Placed"), ("order-1", "Paid")]).await;
        sql(&store, "UPDATE outbox SET status = 'done', done_at = now()").await;
        let file = TempFile::new(format!("[service.shop]\ndatabase-url-env = 'DATABASE_URL'\n{keys}"));
        let console = Console::start(database.url(), &["--config", file.path()]).await;
        Self { console, _database: database, _file: file }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inbox_that_gets_none_of_the_messages_has_no_column() {
    let shop = Shop::with("outbox.route.cart = 'shop'\ninbox.billing = {}").await;
    shop.console.client().await.until(AGGREGATE, "Placed").await.lacks("Open in shop.billing").lacks("No record");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_message_that_the_inbox_takes_can_lack_a_record() {
    let shop = Shop::with("outbox.route.order = 'shop'\ninbox.billing.event-type = 'Paid'").await;
    assert_eq!(shop.console.client().await.until(AGGREGATE, "Placed").await.column(3), ["–", "No record"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copied_command_names_the_service() {
    let shop = Shop::with("outbox = {}").await;
    let client = shop.console.client().await;
    let form = client.until(AGGREGATE, "Placed").await.form("/hold").because("test");
    let copied = client.post(&form.with("copy", "true")).await.body;
    assert!(copied.starts_with("outbox hold --service=shop --schema=public "), "{copied}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_overview_names_a_rust_service_that_is_stopped() {
    let shop = Shop::with("outbox.route.order = 'shop'\ninbox.billing.embedded-handler = true").await;

    shop.console.client().await.until("/", "Start the service shop").await.lacks("outbox receive").lacks("outbox run");
}
