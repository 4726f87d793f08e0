//! Links messages to their causes and effects, across outboxes and inboxes.
//!
//! A message has a row in its outbox, and one in each inbox that received it. They share only the
//! producer's source and id, so each link is a search for that identity in every installation.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use serde::Serialize;
use tokio::time::timeout;

use super::show::{self, Row};
use crate::inbox::{self, Receipt};
use crate::message::MessageId;
use crate::store::{Store, StoreError, failed};

/// An outbox or inbox to search.
pub(crate) struct Installation {
    pub(crate) name: String,
    pub(crate) store: Store,
    pub(crate) is_inbox: bool,
    /// The sources that an outbox has used, newest first.
    pub(crate) sources: Vec<String>,
    /// For each step of a search.
    pub(crate) timeout: Duration,
}

/// What identifies a message in every database.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct Identity {
    pub(crate) source: String,
    pub(crate) producer_id: String,
}

/// What one outbox or inbox has of a message.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Record {
    /// The name of the installation.
    #[serde(rename = "in")]
    pub(crate) installation: String,
    /// The row id there.
    pub(crate) id: MessageId,
    /// `None` if an inbox has purged or dropped it.
    pub(crate) message: Option<Row>,
    /// `None` in an outbox.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) received: Option<Receipt>,
    /// The row id of the original, if the inbox dropped this message as its replay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) dropped_as_replay_of: Option<MessageId>,
}

/// A cause or an effect.
#[derive(Debug, Serialize)]
pub(crate) struct Linked {
    #[serde(flatten)]
    pub(crate) identity: Identity,
    /// Its outbox first. Empty if no installation has it.
    pub(crate) records: Vec<Record>,
}

/// The links of one message.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Links {
    /// The message whose handler enqueued it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cause: Option<Linked>,
    /// The message itself in other installations, its outbox first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) elsewhere: Vec<Record>,
    /// What its handlers enqueued, by outbox and id.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) effects: Vec<Linked>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_more_effects: bool,
}

/// An installation that could not be read, so that links may be missing.
#[derive(Debug, Serialize)]
pub(crate) struct NotSearched {
    pub(crate) name: String,
    pub(crate) error: String,
}

/// The links of these messages of `own`, with up to `max_effects` for each.
pub(crate) async fn links(
    own: &Installation,
    others: &[Installation],
    ids: &[MessageId],
    max_effects: usize,
) -> (BTreeMap<MessageId, Links>, Vec<NotSearched>) {
    let mut search = Search { remaining: std::iter::once(own).chain(others).collect(), failures: Vec::new() };
    let messages = match own.in_time(own.messages(ids)).await {
        Ok(messages) => messages,
        Err(failure) => return (BTreeMap::new(), vec![failure]),
    };
    let mut wanted: BTreeSet<_> = messages.iter().flat_map(|it| &it.identities).cloned().collect();
    let enqueued = search.each(|it| it.effects(&wanted, max_effects + 1)).await;
    let effects_of = |message: &Message| -> Vec<Vec<Identity>> {
        let effects = enqueued.iter().filter(|(_, (_, cause))| message.identities.contains(cause));
        effects.take(max_effects + 1).map(|(outbox, (id, _))| outbox.identities(*id)).collect()
    };
    let effects: Vec<_> = messages.iter().map(effects_of).collect();
    wanted.extend(messages.iter().filter_map(|it| it.cause.clone()));
    wanted.extend(effects.iter().flatten().flatten().cloned());

    let mut found = search.each(|it| it.records(&wanted)).await;
    found.sort_by_key(|(installation, _)| installation.is_inbox);
    let links = messages.iter().zip(effects).map(|(message, effects)| {
        let is_start = |at: &Installation, record: &Record| std::ptr::eq(at, own) && record.id == message.id;
        let elsewhere = found.iter().filter(|(at, it)| at.matches(it, &message.identities) && !is_start(at, it));
        let links = Links {
            cause: message.cause.as_ref().and_then(|cause| linked(std::slice::from_ref(cause), &found)),
            elsewhere: elsewhere.map(|(_, record)| record.clone()).collect(),
            effects: effects.iter().take(max_effects).filter_map(|identities| linked(identities, &found)).collect(),
            has_more_effects: effects.len() > max_effects,
        };
        (message.id, links)
    });
    (links.collect(), search.failures)
}

/// Names the message as an inbox has received it, or else by the first of its possible identities.
fn linked(identities: &[Identity], found: &[(&Installation, Record)]) -> Option<Linked> {
    let records = found.iter().filter(|(at, record)| at.matches(record, identities));
    let records: Vec<_> = records.map(|(_, record)| record.clone()).collect();
    let received = records.iter().find_map(|record| record.received.as_ref()).map(Identity::of);
    Some(Linked { identity: received.or_else(|| identities.first().cloned())?, records })
}

/// A message whose links are wanted.
struct Message {
    id: MessageId,
    /// An outbox does not record under which of its sources it sent a message.
    identities: Vec<Identity>,
    cause: Option<Identity>,
}

/// Reads installations concurrently, and leaves one out once it has failed.
struct Search<'a> {
    remaining: Vec<&'a Installation>,
    failures: Vec<NotSearched>,
}

impl<'a> Search<'a> {
    async fn each<T, F>(&mut self, read: impl Fn(&'a Installation) -> F) -> Vec<(&'a Installation, T)>
    where
        F: Future<Output = Result<Vec<T>, StoreError>>,
    {
        let installations = std::mem::take(&mut self.remaining);
        let mut reads = Vec::new();
        for installation in installations.iter().copied() {
            reads.push(installation.in_time(read(installation)));
        }
        let mut found = Vec::new();
        for (installation, result) in installations.into_iter().zip(join_all(reads).await) {
            match result {
                Ok(items) => {
                    self.remaining.push(installation);
                    found.extend(items.into_iter().map(|item| (installation, item)));
                }
                Err(failure) => self.failures.push(failure),
            }
        }
        found
    }
}

impl Identity {
    fn of(receipt: &Receipt) -> Self {
        Self { source: receipt.source.clone(), producer_id: receipt.producer_id.clone() }
    }
}

/// The sources and the ids, as a statement's parameters.
fn columns(identities: &BTreeSet<Identity>) -> (Vec<String>, Vec<String>) {
    identities.iter().map(|it| (it.source.clone(), it.producer_id.clone())).unzip()
}

impl Installation {
    async fn in_time<T>(&self, read: impl Future<Output = Result<T, StoreError>>) -> Result<T, NotSearched> {
        let error = match timeout(self.timeout, read).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "it did not respond in time".to_owned(),
        };
        Err(NotSearched { name: self.name.clone(), error })
    }

    /// The identities under which this outbox may have sent the message.
    fn identities(&self, id: MessageId) -> Vec<Identity> {
        self.sources.iter().map(|source| Identity { source: source.clone(), producer_id: id.to_string() }).collect()
    }

    /// Whether a record of this installation has one of these identities.
    fn matches(&self, record: &Record, identities: &[Identity]) -> bool {
        identities.iter().any(|it| match &record.received {
            Some(receipt) => receipt.producer_id == it.producer_id && receipt.source == it.source,
            None => it.producer_id.parse() == Ok(record.id) && self.sources.contains(&it.source),
        })
    }

    async fn messages(&self, ids: &[MessageId]) -> Result<Vec<Message>, StoreError> {
        let receipts = inbox::receipts(&self.store, ids).await?;
        let query = sqlx::query_file!("src/inspect/sql/causes.sql", ids);
        let query = query.map(|row| (row.id, Identity { source: row.source, producer_id: row.producer_id }));
        let causes = query.fetch_all(self.store.executor()).await.map_err(failed("read the causes of messages"))?;
        let mut causes = BTreeMap::from_iter(causes);
        let messages = ids.iter().map(|&id| Message {
            id,
            identities: receipts.get(&id).map_or_else(|| self.identities(id), |it| vec![Identity::of(it)]),
            cause: causes.remove(&id),
        });
        Ok(messages.collect())
    }

    /// Up to `limit` messages for each of these causes, by id, each with its cause.
    async fn effects(
        &self,
        causes: &BTreeSet<Identity>,
        limit: usize,
    ) -> Result<Vec<(MessageId, Identity)>, StoreError> {
        if self.is_inbox {
            return Ok(Vec::new());
        }
        let (sources, ids) = columns(causes);
        let query = sqlx::query_file!("src/inspect/sql/effects.sql", &sources, &ids, limit as i64);
        let query = query.map(|row| (row.id, Identity { source: row.source, producer_id: row.producer_id }));
        let mut effects = query.fetch_all(self.store.executor()).await.map_err(failed("search for effects"))?;
        effects.sort();
        Ok(effects)
    }

    async fn records(&self, wanted: &BTreeSet<Identity>) -> Result<Vec<Record>, StoreError> {
        let store = &self.store;
        let record = |id, message| Record {
            installation: self.name.clone(),
            id,
            message,
            received: None,
            dropped_as_replay_of: None,
        };

        if !self.is_inbox {
            let own = wanted.iter().filter(|it| self.sources.contains(&it.source));
            let ids: Vec<_> = own.filter_map(|it| it.producer_id.parse().ok()).collect();
            return Ok(show::rows(store, &ids).await?.into_iter().map(|row| record(row.id, Some(row))).collect());
        }

        let (sources, ids) = columns(wanted);
        let query = sqlx::query_file_scalar!("src/inspect/sql/received.sql", &sources, &ids);
        let ids = query.fetch_all(store.executor()).await.map_err(failed("search for received messages"))?;
        if ids.is_empty() {
            return Ok(Vec::new());
        }

        let mut rows: BTreeMap<_, _> = show::rows(store, &ids).await?.into_iter().map(|row| (row.id, row)).collect();
        let replays = inbox::replays(store, &ids).await?;
        let records = inbox::receipts(store, &ids).await?.into_iter().map(|(id, receipt)| Record {
            received: Some(receipt),
            dropped_as_replay_of: replays.get(&id).filter(|it| it.is_dropped).map(|it| it.original_id),
            ..record(id, rows.remove(&id))
        });
        Ok(records.collect())
    }
}

/// The message of which another in the same inbox is a replay.
#[derive(Debug, Serialize)]
pub(crate) struct Replayed {
    pub(crate) id: MessageId,
    /// `None` if it was purged.
    pub(crate) message: Option<Row>,
    /// `None` if its record has expired.
    pub(crate) received: Option<Receipt>,
    /// Whether the replay had equal contents, and so was not stored.
    #[serde(skip)]
    pub(crate) is_replay_dropped: bool,
}

/// The original of this message, if it is a replay.
pub(crate) async fn replayed(store: &Store, replay: MessageId) -> Result<Option<Replayed>, StoreError> {
    let Some(replay) = inbox::replays(store, &[replay]).await?.remove(&replay) else { return Ok(None) };
    let id = replay.original_id;
    Ok(Some(Replayed {
        id,
        message: show::show(store, id).await?,
        received: inbox::receipts(store, &[id]).await?.remove(&id),
        is_replay_dropped: replay.is_dropped,
    }))
}
