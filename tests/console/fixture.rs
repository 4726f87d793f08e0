//! An outbox, optionally with an inbox beside it, and a console on them.

use ordered_outbox::Store;
use ordered_outbox::internals::Fingerprint;
use ordered_outbox::store::Login;
use serde_json::json;
use sqlx::AssertSqlSafe;
use test_support::program::die;
use test_support::{Database, seed};

use crate::page::{Form, Page, href};
use crate::process::{Client, Console, PROXY};

pub(crate) const ERROR: &str = "the ledger is closed";
pub(crate) const MESSAGE: &str = "/message?outbox=default&id=1";
pub(crate) const AGGREGATE: &str = "/aggregate?outbox=default&id=order-1";
/// The first message of the inbox.
pub(crate) const RECEIVED: &str = "/message?outbox=billing&id=101";
pub(crate) const BOTH: [&str; 2] = ["--connect=default", "--connect=billing,schema=billing"];

pub(crate) struct Fixture {
    pub(crate) console: Console,
    /// An operator.
    pub(crate) client: Client,
    pub(crate) store: Store,
    pub(crate) database: Database,
}

impl Fixture {
    /// Messages 1 to `gates` are the gates of `order-1` and so on, each with one message behind it.
    pub(crate) async fn new(gates: usize) -> Self {
        Self::on(gated(gates).await, &[]).await
    }

    /// The client is the operator `alice`.
    pub(crate) async fn behind_proxy(gates: usize) -> Self {
        Self::on(gated(gates).await, &PROXY).await
    }

    /// An empty outbox, and the empty inbox `billing`.
    pub(crate) async fn with_inbox() -> (Self, Store) {
        let database = Database::new().await;
        let inbox = inbox(&database).await;
        (Self::on(database, &BOTH).await, inbox)
    }

    pub(crate) async fn on(database: Database, args: &[&str]) -> Self {
        let console = Console::start(database.url(), args).await;
        let client = if console.token.is_empty() { console.user("alice", "on-call") } else { console.client().await };
        Self { console, client, store: database.store().await, database }
    }

    pub(crate) async fn form(&self, address: &str, path: &str) -> Form {
        self.client.get(address).await.form(path).because("fixed")
    }

    /// The bulk form of [`ERROR`].
    pub(crate) async fn bulk(&self, action: &str) -> Form {
        self.client.until(&cause("default"), "Review").await.form("/bulk").with("action", action).because("fixed")
    }

    pub(crate) async fn payload(&self, message: &str) -> Page {
        self.client.submit(&self.client.get(message).await.form("/message/payload")).await
    }

    pub(crate) async fn editor(&self, message: &str) -> Form {
        self.payload(message).await.form("/message/replace").because("corrected")
    }

    /// Submits the editor, then the form under its diff.
    pub(crate) async fn replace(&self, editor: &Form) -> Page {
        self.client.submit(&self.client.post(editor).await.is(200).form("/message/replace")).await
    }
}

pub(crate) async fn gated(gates: usize) -> Database {
    let database = Database::new().await;
    gate(&database.store().await, gates).await;
    database
}

pub(crate) async fn gate(store: &Store, gates: usize) {
    let orders: Vec<_> = (1..=gates).map(|n| format!("order-{n}")).collect();
    for event in ["Paid", "Shipped"] {
        seed(store, &orders.iter().map(|order| (order.as_str(), event)).collect::<Vec<_>>()).await;
    }
    die(store, ERROR).await;
}

/// Installs the inbox `billing`, whose row ids start at 101, and names the outbox's source `shop`.
pub(crate) async fn inbox(database: &Database) -> Store {
    let url = database.url().to_owned();
    let inbox = Store::log_in_by(Login::new(move || Ok(url.clone())).in_schema("billing"), 2).await.unwrap();
    inbox.migrate_inbox().await.unwrap();
    inbox.require_apply(false).await.unwrap();
    sql(&inbox, "SELECT setval('outbox_server', outbox_server_key()), setval('outbox_id_seq', 100)").await;
    sql(&inbox, "UPDATE public.outbox_identity SET source = 'shop'").await;
    inbox
}

pub(crate) async fn receive(inbox: &Store, source: &str, group: &str, id: i64, body: &str) {
    let records = json!([{
        "messageId": format!("m-{source}-{id}"),
        "body": body,
        "eventSourceARN": "arn:aws:sqs:us-east-1:1:orders.fifo",
        "attributes": {"MessageGroupId": group, "MessageDeduplicationId": format!("{source}-{id}")},
        "messageAttributes": {
            "outbox-id": {"stringValue": id.to_string()},
            "event-type": {"stringValue": "Paid"},
            "aggregate-type": {"stringValue": "order"},
            "created-at": {"stringValue": "2026-01-02T03:04:05.000006Z"},
            "tenant": {"stringValue": "north"},
        },
    }]);
    sqlx::query("SELECT outbox_receive($1)").bind(records.to_string()).execute(inbox.pool()).await.unwrap();
}

/// Writes a message of `order-1`. It becomes a gate if it is invalid.
pub(crate) async fn write(store: &Store, payload: &str, is_text: bool) {
    let call =
        r#"SELECT outbox_enqueue_or_gate('order', 'order-1', 'Paid', $1, '{"tenant": "north"}', NULL, true, $2)"#;
    sqlx::query(call).bind(payload).bind(is_text).execute(store.pool()).await.unwrap();
}

/// The page of the gates with [`ERROR`].
pub(crate) fn cause(outbox: &str) -> String {
    href("/causes", &[("outbox", outbox), ("fingerprint", &Fingerprint::of(ERROR).key())])
}

pub(crate) async fn sql(store: &Store, statements: &str) {
    sqlx::raw_sql(AssertSqlSafe(statements)).execute(store.pool()).await.unwrap();
}

pub(crate) async fn texts(store: &Store, query: &str) -> Vec<String> {
    sqlx::query_scalar(AssertSqlSafe(query)).fetch_all(store.pool()).await.unwrap()
}

/// `BY ACTION NAME` of each audit entry after that of the installation, oldest first.
pub(crate) async fn audited(store: &Store) -> Vec<String> {
    texts(
        store,
        "SELECT concat_ws(' ', answered_by, action, name) FROM outbox_audit WHERE action <> 'source' ORDER BY id",
    )
    .await
}

pub(crate) async fn dead(store: &Store) -> Vec<i64> {
    let query = sqlx::query_scalar("SELECT id FROM outbox WHERE status = 'dead' ORDER BY id");
    query.fetch_all(store.pool()).await.unwrap()
}

/// Every row that an action could change.
pub(crate) async fn everything(store: &Store) -> Vec<String> {
    let tables = ["outbox", "outbox_audit", "outbox_hold", "outbox_resend"];
    texts(store, &(tables.map(|table| format!("SELECT t::text FROM {table} AS t")).join(" UNION ") + " ORDER BY 1"))
        .await
}

/// Every page, as it is addressed when message 1 is a gate.
pub(crate) fn pages() -> Vec<String> {
    let fixed = ["/", "/causes", "/messages", AGGREGATE, MESSAGE, "/holds", "/actions", "/audit", "/audit.csv"];
    fixed.map(str::to_owned).into_iter().chain([cause("default")]).collect()
}

/// A form for each route that changes something or shows a payload, made without its page.
pub(crate) async fn actions(store: &Store) -> Vec<Form> {
    let seen =
        format!("outbox=default&id=1&status=dead&version={}", store.show(1).await.unwrap().unwrap().lease_version);
    let form = |action: &str| Form::to(action).because("fixed");
    vec![
        Form::to("/message/payload?outbox=default&id=1"),
        form(&format!("/message/resolve?{seen}")).with("action", "retry"),
        form(&format!("/message/resolve?{seen}")).with("action", "skip"),
        form(&format!("/message/replace?{seen}")).with("payload", "{}").with("headers", "{}"),
        form("/stop-waiting?outbox=default&id=order-1"),
        form("/hold?outbox=default&kind=aggregate&name=order-1"),
        form("/holds/place?outbox=default").with("kind", "aggregate-type").with("name", "order"),
        form("/unhold?outbox=default&kind=aggregate&name=order-1&since=1"),
        form(&cause("default").replace("/causes", "/bulk")).with("action", "skip").with("rate", "100"),
        form("/resend?outbox=default&id=order-1").with("purpose", "again"),
        form("/repair/plan?outbox=default"),
    ]
}
