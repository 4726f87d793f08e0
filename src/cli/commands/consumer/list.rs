//! `outbox consumer list`

use serde::Serialize;

use super::ON_AN_INBOX;
use crate::cli::options::consumer::producers;
use crate::cli::output::Output;
use crate::config::options::database::DatabaseArgs;
use crate::config::system::System;
use crate::display::consumers::{lag, owed, state, types};
use crate::display::text::{one_line, precise_time, table};
use crate::inbox;
use crate::registry::consumers::{self, Backlog, Consumer, ConsumerRoute};

#[derive(Serialize)]
struct Document {
    consumers: Vec<Listed>,
}

#[derive(Serialize)]
struct Listed {
    #[serde(flatten)]
    consumer: Consumer,
    owed: Backlog,
}

pub(super) async fn execute(system: &System, output: Output) -> anyhow::Result<()> {
    system.each(producers(system).into_iter().map(|outbox| (outbox, ())), output, list).await
}

async fn list((): (), database: &DatabaseArgs, output: Output) -> anyhow::Result<()> {
    let store = database.open().await?;
    let mut listed = Vec::new();
    for consumer in consumers::recorded(&store).await? {
        listed.push(Listed { owed: consumers::backlog(&store, &consumer).await?, consumer });
    }
    let document = Document { consumers: listed };
    let is_inbox = document.consumers.is_empty() && inbox::is_inbox(&store).await?;
    output.write_or_warn(&document, is_inbox.then(|| ON_AN_INBOX.to_owned()), || text(&document.consumers))
}

fn text(listed: &[Listed]) -> String {
    if listed.is_empty() {
        return "no consumer is recorded: a dispatcher records the inboxes of its direct routes".to_owned();
    }
    let rows = listed.iter().flat_map(|it| it.consumer.routes.iter().map(move |route| row(it, route)));
    let table = table(["inbox", "aggregate type", "since", "state", "owed"], rows);
    let lags = listed.iter().filter_map(|it| lag(&it.consumer, it.owed));
    [table].into_iter().chain(lags).collect::<Vec<_>>().join("\n\n")
}

fn row(Listed { consumer, owed: backlog }: &Listed, route: &ConsumerRoute) -> [String; 5] {
    let name = match &consumer.next_name {
        Some(next) => format!("{}, soon {next}", consumer.inbox),
        None => consumer.inbox.clone(),
    };
    let since = match route.since {
        None => "the first message".to_owned(),
        Some(since) if route.is_declared => precise_time(since),
        Some(since) => format!("{} or earlier", precise_time(since)),
    };
    [one_line(&name), types([route.aggregate_type.as_deref()]), since, state(consumer).to_owned(), owed(*backlog)]
}
