//! The cause and the effects of a message: where `outbox show` searches for them, and their table.

use std::time::Duration;

use anyhow::Context as _;
use futures::future::join_all;
use serde::Serialize;
use tokio::time::timeout;

use crate::cli::options::connect::Connect;
use crate::config::options::database::DatabaseArgs;
use crate::display::inbox::identity;
use crate::display::sentence::{safe, sentence};
use crate::display::text::{self, one_line};
use crate::inspect::chain::{self, Installation, Linked, Links, NotSearched, Record};
use crate::inspect::surroundings::{location, neighbours};
use crate::message::{MessageId, Status};
use crate::store::{Login, Store};
use crate::{inbox, inspect, schema};

const MAX_EFFECTS: usize = 100;
/// Each takes a connection, and a database can have a schema for each tenant.
const MAX_NEIGHBOURS: usize = 20;
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Serialize)]
pub(super) struct Found {
    #[serde(flatten)]
    links: Links,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    not_searched: Vec<NotSearched>,
}

/// Searches the schemas of the message's database, and `connects`. One that cannot be read is listed,
/// and does not fail the command.
pub(super) async fn find(
    store: &Store,
    id: MessageId,
    database: &DatabaseArgs,
    connects: &[Connect],
) -> anyhow::Result<Found> {
    let (mut logins, mut not_searched) = (Vec::new(), Vec::new());
    for neighbour in neighbours(store).await? {
        let name = neighbour.schema;
        if !neighbour.is_usable {
            not_searched
                .push(NotSearched { name, error: "this role may not use it; grant its reader role".to_owned() });
        } else if logins.len() == MAX_NEIGHBOURS {
            let error = format!("only {MAX_NEIGHBOURS} schemas are searched; name it with --connect");
            not_searched.push(NotSearched { name, error });
        } else {
            logins.push((name.clone(), database.login_with(None, None, Some(&name))?));
        }
    }
    for connect in connects {
        logins.push((connect.name.clone(), connect.login(database)?));
    }

    let name = inspect::surroundings(store).await?.schema.unwrap_or_default();
    let (own_location, own) = describe(name, store.clone()).await?;
    // A restored copy has the location of its original, but gets another source.
    let mut seen = vec![(own_location, own.sources.clone())];
    let mut others = Vec::new();
    let opened = join_all(logins.iter().map(|(name, login)| open(name, login))).await;
    for ((name, _), result) in logins.into_iter().zip(opened) {
        match result {
            Ok((location, other)) => {
                let key = (location, other.sources.clone());
                if !seen.contains(&key) {
                    seen.push(key);
                    others.push(other);
                }
                not_searched.retain(|it| it.name != name);
            }
            Err(error) => not_searched.push(NotSearched { name, error: safe(&sentence(&error)) }),
        }
    }
    let (mut links, failures) = chain::links(&own, &others, &[id], MAX_EFFECTS).await;
    not_searched.extend(failures);
    Ok(Found { links: links.remove(&id).unwrap_or_default(), not_searched })
}

async fn open(name: &str, login: &Login) -> anyhow::Result<(String, Installation)> {
    let open = async {
        let store = Store::log_in_by(login.clone(), 1).await?;
        schema::check_schema(&store).await?;
        describe(name.to_owned(), store).await
    };
    timeout(TIMEOUT, open).await.context("it did not respond in time")?
}

/// The installation, after its location.
async fn describe(name: String, store: Store) -> anyhow::Result<(String, Installation)> {
    let (is_inbox, sources) = (inbox::is_inbox(&store).await?, inspect::access(&store).await?.sources);
    Ok((location(&store).await?, Installation { name, store, is_inbox, sources, timeout: TIMEOUT }))
}

impl Found {
    /// Paragraphs to append to the output, if there is anything to say.
    pub(super) fn text(&self) -> String {
        let Links { cause, elsewhere, effects, has_more_effects } = &self.links;
        let mut rows: Vec<_> = cause.iter().flat_map(|cause| lines("cause", cause)).collect();
        rows.extend(elsewhere.iter().map(|record| {
            line("this message", record.received.as_ref().map_or_else(|| "-".to_owned(), identity), record)
        }));
        rows.extend(effects.iter().flat_map(|effect| lines("effect", effect)));
        let heading = ["link", "producer's id", "in", "id", "aggregate", "event", "status"];
        let table = (!rows.is_empty()).then(|| text::table(heading, rows));

        let is_lost = cause.as_ref().is_some_and(|it| it.records.iter().all(|record| record.received.is_some()));
        let mut notes = Vec::new();
        notes.extend(is_lost.then(|| "the cause's outbox has purged it, or needs a --connect".to_owned()));
        notes.extend(has_more_effects.then(|| format!("it has more effects than these {MAX_EFFECTS}")));
        notes.extend(self.not_searched.iter().map(|it| one_line(&format!("not searched: {}: {}", it.name, it.error))));
        let notes = (!notes.is_empty()).then(|| notes.join("\n"));
        table.into_iter().chain(notes).flat_map(|paragraph| ["\n\n".to_owned(), paragraph]).collect()
    }
}

fn lines(link: &str, linked: &Linked) -> Vec<[String; 7]> {
    let identity = one_line(&format!("{}/{}", linked.identity.source, linked.identity.producer_id));
    if linked.records.is_empty() {
        return vec![[link, &identity, "-", "-", "-", "-", "not found"].map(str::to_owned)];
    }
    linked.records.iter().map(|record| line(link, identity.clone(), record)).collect()
}

fn line(link: &str, identity: String, record: &Record) -> [String; 7] {
    let id = if record.received.is_some() { format!("row:{}", record.id) } else { record.id.to_string() };
    let (aggregate, event) = record.message.as_ref().map_or(("-", "-"), |it| (&it.aggregate_id, &it.event_type));
    let name = one_line(&record.installation);
    [link.to_owned(), identity, name, id, one_line(aggregate), one_line(event), status(record)]
}

fn status(record: &Record) -> String {
    if let Some(original) = record.dropped_as_replay_of {
        return format!("dropped as a replay of row:{original}");
    }
    match (&record.message, &record.received) {
        (Some(row), _) if row.skip_reason.is_some() => "skipped".to_owned(),
        (Some(row), _) if row.status != Status::Done => row.status.to_string(),
        (_, Some(receipt)) => receipt.effect.label().to_owned(),
        (_, None) => Status::Done.to_string(),
    }
}
