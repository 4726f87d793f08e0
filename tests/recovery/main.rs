//! How `outbox run` recovers by itself: under a steady load, its database or SQS goes away and comes back. P1, P2, P7
//!
//! `cargo test --test recovery -- --nocapture` prints how long each recovery took.

mod database;
mod load;
mod login;
mod program;
mod record;
mod standby;
mod trial;

use std::net::Ipv4Addr;
use std::time::Duration;

use test_support::link::{Link, State};
use tokio::time::sleep;

use database::Database;
use login::Login;
use trial::Trial;

/// How long something is away, if nothing else is said.
const AWAY: Duration = Duration::from_secs(4);

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn delivery_continues_after_each_change_of_the_password_as_soon_as_the_file_has_the_new_url() {
    let Some(database) = Database::start().await else { return };
    let login = Login::new(&database).await;
    let mut trial = Trial::start("password", &database.url(), ("DATABASE_URL_FILE", login.file())).await;
    for password in ["second", "third"] {
        login.change(password).await;
        sleep(AWAY).await;
        login.tell(password);
        trial.recovers_from(&format!("the {password} password")).await;
    }
    trial.finish().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn delivery_continues_after_the_database_failed_over_to_its_standby() {
    let Some((primary, standby)) = Database::start_with_standby().await else { return };
    let link = Link::new(Ipv4Addr::LOCALHOST, primary.port()).await;
    let url = database::url(link.address.port());
    let mut trial = Trial::start("failover", &url, ("DATABASE_URL", &url)).await;
    primary.crash().await;
    standby.promote().await;
    link.lead_to(standby.port());
    trial.recovers_from("a failover to the standby").await;
    trial.finish().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn delivery_continues_after_the_link_to_the_database_lost_everything_for_ten_seconds() {
    // The load continues while it works off the backlog, which takes a debug build most of a core.
    test_support::run_alone();
    let Some(database) = Database::start().await else { return };
    let link = Link::new(Ipv4Addr::LOCALHOST, database.port()).await;
    let url = database::url(link.address.port());
    let mut trial = Trial::start("link", &database.url(), ("DATABASE_URL", &url)).await;
    link.set(State::Lost);
    sleep(Duration::from_secs(10)).await;
    link.set(State::Open);
    trial.recovers_from("10 s without a byte from the database").await;
    trial.finish().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn who_starts_while_sqs_is_away_waits_for_it_and_delivers() {
    let Some(database) = Database::start().await else { return };
    let url = database.url();
    let mut trial = Trial::start("start-without-sqs", &url, ("DATABASE_URL", &url)).await;
    for cause in ["a start without SQS", "another start without SQS"] {
        trial.sqs.refuse_connections().await;
        trial.program.stop().await;
        trial.program.start_again();
        sleep(AWAY).await;
        trial.sqs.take_connections();
        trial.recovers_from(cause).await;
    }
    trial.finish().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "test-tools"), ignore = "needs PostgreSQL's programs")]
async fn who_starts_while_the_database_is_away_waits_for_it_and_delivers() {
    let Some(database) = Database::start().await else { return };
    let url = database.url();
    let mut trial = Trial::start("start-without-database", &url, ("DATABASE_URL", &url)).await;
    trial.program.stop().await;
    database.shut_down().await;
    trial.program.start_again();
    sleep(AWAY).await;
    database.start_again().await;
    trial.recovers_from("a start without the database").await;
    trial.finish().await;
}
