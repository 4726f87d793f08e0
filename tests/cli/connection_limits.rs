//! What happens at PostgreSQL's connection limits.

use ordered_outbox::Store;
use sqlx::{Connection as _, PgConnection};
use test_support::{Postgres, rows, seed};

use crate::logins::Logins;

async fn limit(logins: &Logins, role: &str, connections: u32) {
    logins.execute(&format!("ALTER ROLE {} CONNECTION LIMIT {connections}", logins.name(role))).await;
}

#[tokio::test]
async fn a_command_names_the_limit_that_refuses_it() {
    let logins = Logins::on(Postgres::Latest).await;
    limit(&logins, "reader", 0).await;
    let ran = logins.run("reader", &["status"]);
    assert!(ran.stderr.contains("too many connections for role"), "{ran}");
    assert!(ran.stderr.contains("raise the role's CONNECTION LIMIT"), "{ran}");
}

#[tokio::test]
async fn a_statement_names_the_limit_that_refuses_its_pool() {
    let logins = Logins::on(Postgres::Latest).await;
    let store = logins.store("reader").await;
    logins.execute(&format!("ALTER DATABASE {} CONNECTION LIMIT 0", logins.database().name())).await;
    let error = store.may_write().await.unwrap_err().to_string();
    assert!(error.contains("too many connections for database"), "{error}");
    assert!(error.contains("raise the database's CONNECTION LIMIT"), "{error}");
}

#[tokio::test]
async fn a_dispatcher_makes_do_with_the_connections_that_it_gets() {
    let logins = Logins::on(Postgres::Latest).await;
    let admin = logins.database().store().await;
    let orders: Vec<_> = (0..50).map(|n| format!("order-{n}")).collect();
    seed(&admin, &orders.iter().map(|order| (order.as_str(), "Paid")).collect::<Vec<_>>()).await;
    limit(&logins, "dispatcher", 2).await;
    let _application = PgConnection::connect(&logins.url("dispatcher")).await.unwrap();
    let ran = logins.run("dispatcher", &["run", "--drain", "--to=stdout", "--wake-up=false", "--listen=off"]);
    assert_eq!(ran.code, 0, "{ran}");
    assert!(rows(&admin).await.iter().all(|(_, status, _)| status == "done"), "{ran}");
}

#[tokio::test]
async fn a_statement_names_a_refused_tcp_connection() {
    let database = test_support::Database::new().await;
    let mut url = url::Url::parse(database.url()).unwrap();
    let server = (url.host_str().unwrap().to_owned(), url.port().unwrap());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    url.set_host(Some("127.0.0.1")).unwrap();
    let address = listener.local_addr().unwrap();
    url.set_port(Some(address.port())).unwrap();
    let forwarding = async move {
        loop {
            let (mut client, _) = listener.accept().await.unwrap();
            let mut server = tokio::net::TcpStream::connect(server.clone()).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    };
    // The port closes as soon as the store has connected.
    let store = tokio::select! {
        store = Store::connect(url.as_str(), 3) => store.unwrap(),
        never = forwarding => never,
    };
    // A process that another test is starting has a copy of the listener until it executes its program.
    test_support::eventually("the port is closed", || async {
        let connected = tokio::net::TcpStream::connect(address).await;
        connected.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
    })
    .await;

    let error = store.may_write().await.unwrap_err().to_string();
    assert!(error.contains("Connection refused") && error.contains("check host and port"), "{error}");
}

#[tokio::test]
async fn check_warns_if_two_replicas_would_lock_out_the_application() {
    let logins = Logins::on(Postgres::Latest).await;
    for (connections, state) in [(12, "warning"), (20, "ok")] {
        limit(&logins, "dispatcher", connections).await;
        let report = logins.run("dispatcher", &["check", "--to=stdout", "--json"]).json();
        let budget = report["checks"].as_array().unwrap().iter().find(|check| check["name"] == "pool budget");
        assert_eq!(budget.unwrap()["state"], state, "{report}");
    }
}
