//! The outboxes and inboxes of the restored database, and the steps that concern only them.

use std::time::Duration;

use chrono::{DateTime, Utc};

use super::discards::RestoredList;
use super::error::{RestoreError, at};
use super::fence;
use super::report::{Decision, Kind, SchemaReport, Topic};
use super::request::{Mandate, Request};
use crate::model::locator::Locator;
use crate::model::server::ServerKey;
use crate::schema::SchemaError;
use crate::store::{Login, Store, StoreError, failed};
use crate::{inbox, inspect, operator, schema};

/// More than the shards that one command can name.
const MAX_SENDERS: i64 = 10_000;

/// Lost messages count as coming back for this long, unless a backfill is complete sooner.
const LONGEST_RESTORE: Duration = Duration::from_hours(7 * 24);

/// An outbox or inbox of the restored database.
#[derive(Debug)]
pub(super) struct Local {
    /// Such as `inbox billing`.
    pub(super) subject: String,
    pub(super) login: Login,
    pub(super) locator: Locator,
    pub(super) store: Store,
    /// The server that it had before anything was compared.
    pub(super) server: ServerKey,
    /// When the command began, by this database's clock.
    pub(super) opened_at: DateTime<Utc>,
    pub(super) report: SchemaReport,
    /// Empty for an outbox, and until [`read_senders`](Self::read_senders).
    pub(super) senders: Vec<Sender>,
    /// An outbox takes all types.
    pub(super) list: RestoredList,
    /// Whether a handler applies its messages, and so can enqueue replays.
    pub(super) has_handler: bool,
}

/// A source from which an inbox has received.
#[derive(Debug)]
pub(super) struct Sender {
    pub(super) source: String,
    /// If not, it is the queue or topic of another kind of producer.
    pub(super) is_outbox: bool,
    /// It is a Kafka topic, which the receivers read again from the restored position.
    pub(super) has_position: bool,
}

pub(super) struct Schema {
    pub(super) name: String,
    pub(super) kind: Kind,
    is_usable: bool,
}

pub(super) struct Privileges {
    pub(super) is_operator: bool,
    is_receiver: bool,
}

pub(super) async fn schemas(store: &Store) -> Result<Vec<Schema>, StoreError> {
    let query = sqlx::query_file_as!(Schema, "src/repair/restore/sql/schemas.sql");
    query.fetch_all(store.executor()).await.map_err(failed("search for outboxes and inboxes"))
}

pub(super) async fn privileges(store: &Store) -> Result<Privileges, StoreError> {
    let query = sqlx::query_file_as!(Privileges, "src/repair/restore/sql/privileges.sql");
    query.fetch_one(store.executor()).await.map_err(failed("read this login's privileges"))
}

async fn senders(store: &Store) -> Result<Vec<Sender>, StoreError> {
    let query = sqlx::query_file_as!(Sender, "src/repair/restore/sql/senders.sql", MAX_SENDERS);
    query.fetch_all(store.executor()).await.map_err(failed("list the sources of received messages"))
}

/// Opens every outbox and inbox. Also returns what it cannot repair: consumers without an inbox.
pub(super) async fn find(request: &Request) -> Result<(Vec<Local>, Vec<Decision>), RestoreError> {
    const SUBJECT: &str = "the restored database";
    let store = Store::log_in_by(request.database.clone(), 1).await.map_err(at(SUBJECT))?;
    store.check_writable().await.map_err(at(SUBJECT))?;
    let found = schemas(&store).await.map_err(at(SUBJECT))?;
    store.close().await;
    let (mut locals, mut decisions) = (Vec::new(), Vec::new());
    for schema in found.into_iter().filter(|schema| !request.ignored_schemas.contains(&schema.name)) {
        if schema.kind == Kind::Marks {
            let text = "a consumer without an inbox keeps its record here, and only a queue can reach it: keep it \
                        stopped, and backfill it as docs/reference/repairing.md#repair-through-a-queue describes";
            decisions.push(Decision::new(Topic::NoInbox, &format!("schema {}", schema.name), text.to_owned()));
        } else {
            let mut local = Local::open(request, schema).await?;
            local.read_senders().await?;
            locals.push(local);
        }
    }
    if locals.is_empty() && decisions.is_empty() {
        let problem = "this database has no outbox or inbox to repair: set DATABASE_URL to the restored database";
        return Err(RestoreError::Request(problem.to_owned()));
    }
    Ok((locals, decisions))
}

impl Local {
    /// Opens one inbox of a database that was not restored.
    pub(super) async fn open_inbox(request: &Request, name: &str) -> Result<Self, RestoreError> {
        let subject = &Kind::Inbox.subject(name);
        let store = Store::log_in_by(request.database.clone().in_schema(name), 1).await.map_err(at(subject))?;
        store.check_writable().await.map_err(at(subject))?;
        // The remedies of `open` are those of a restore.
        schema::check_schema(&store).await.map_err(at(subject))?;
        let privileges = privileges(&store).await.map_err(at(subject))?;
        store.close().await;
        if !privileges.is_operator || !privileges.is_receiver {
            return Err(at(subject)(
                "this login lacks its operator and receiver roles, which a repair needs: see docs/operations/security.md",
            ));
        }
        let inbox = Self::open(request, Schema { name: name.to_owned(), kind: Kind::Inbox, is_usable: true }).await?;
        Ok(Self { subject: subject.clone(), ..inbox })
    }

    async fn open(request: &Request, Schema { name, kind, is_usable }: Schema) -> Result<Self, RestoreError> {
        let is_inbox = kind == Kind::Inbox;
        let subject = format!("{} {name}", if is_inbox { "inbox" } else { "outbox" });
        let roles = if is_inbox { "operator and receiver roles" } else { "operator role" };
        let denied = || {
            at(&subject)(format!(
                "this login lacks its {roles}: connect as the owner of its tables, or see \
                 docs/operations/security.md; if it belongs to another team, pass --ignore-schema {name}"
            ))
        };
        if !is_usable {
            return Err(denied());
        }

        let login = request.database.clone().in_schema(&name);
        let locator = request.locator.in_schema(&name);
        let store = Store::log_in_by(login.clone(), 1).await.map_err(at(&subject))?;
        match schema::check_schema(&store).await {
            Err(SchemaError::Older { found, known }) => {
                return Err(at(&subject)(format!(
                    "the backup has schema version {found}, and this program needs {known}: run {} before any \
                     handler runs, or consumers cannot recognize its replays",
                    locator.command("migrate")
                )));
            }
            checked => checked.map_err(at(&subject))?,
        }

        let privileges = privileges(&store).await.map_err(at(&subject))?;
        if !privileges.is_operator || is_inbox && !privileges.is_receiver {
            return Err(denied());
        }

        let server = fence::server_key(&store, &subject).await?;
        let opened_at = inspect::access(&store).await.map_err(at(&subject))?.now;

        let list = RestoredList::read(&store, request.event_types.get(&name)).await.map_err(at(&subject))?;
        if let Some(problem) = list.outdated(&locator) {
            return Err(at(&subject)(problem));
        }

        let has_moved = schema::source::has_moved(&store).await.map_err(at(&subject))?;
        let report = SchemaReport {
            source: schema::source(&store).await.map_err(at(&subject))?,
            schema: name,
            kind,
            confirms_source: has_moved,
            next_id: None,
            is_backfilled: None,
        };
        Ok(Self {
            has_handler: crate::inbox::expects_records(&store).await.map_err(at(&subject))?,
            subject,
            login,
            locator,
            store,
            server,
            opened_at,
            report,
            senders: Vec::new(),
            list,
        })
    }

    /// Fails if what the command has read or written so far may be undone.
    pub(super) async fn ensure_same_server(&self) -> Result<(), RestoreError> {
        if fence::server_key(&self.store, &self.subject).await? == self.server {
            Ok(())
        } else {
            Err(RestoreError::OtherServer(self.subject.clone()))
        }
    }

    /// Reads every record of an inbox.
    pub(super) async fn read_senders(&mut self) -> Result<(), RestoreError> {
        if self.is_inbox() {
            self.senders = senders(&self.store).await.map_err(at(&self.subject))?;
        }
        Ok(())
    }

    pub(super) fn is_inbox(&self) -> bool {
        self.report.kind == Kind::Inbox
    }

    pub(super) fn has_received_from(&self, source: &str) -> bool {
        self.senders.iter().any(|sender| sender.source == source)
    }

    /// A note for an inbox with other producers than outboxes, whose event types no comparison sees.
    pub(super) fn unchecked_list(&self) -> Option<String> {
        let caveat = self.list.caveat().filter(|_| self.senders.iter().any(|sender| !sender.is_outbox))?;
        Some(format!("{}: {caveat}", self.subject))
    }

    /// Lets each message that is unfinished or comes back count as called. Returns the time of that note.
    pub(super) async fn note_lost_commits(
        &self,
        backup_time: Option<DateTime<Utc>>,
    ) -> Result<DateTime<Utc>, RestoreError> {
        inbox::restores::begin(&self.store, backup_time, LONGEST_RESTORE).await.map_err(at(&self.subject))
    }

    /// Ends the notes since this time, after a complete backfill. Kafka's messages return only with its receivers.
    pub(super) async fn note_return_of_messages(&self, since: DateTime<Utc>) -> Result<(), RestoreError> {
        if self.senders.iter().any(|sender| sender.has_position) {
            return Ok(());
        }
        inbox::restores::end(&self.store, since).await.map_err(at(&self.subject))
    }

    /// Advances the ids, and confirms the source. Returns a note on messages that it was too late for.
    pub(super) async fn recover(&mut self, mandate: Mandate<'_>) -> Result<Option<String>, RestoreError> {
        let Mandate { by, reason, .. } = mandate;
        let recovered = operator::recover(&self.store, by, Some(reason)).await.map_err(at(&self.subject))?;
        self.report.next_id = Some(recovered.next_id);
        if self.report.confirms_source {
            schema::source::confirm_original(&self.store, None, by, reason).await.map_err(at(&self.subject))?;
        }
        let untried = recovered.untried.first_id.zip(recovered.untried.last_id).filter(|_| !self.is_inbox());
        Ok(untried.map(|(first, last)| {
            format!(
                "{}: the messages from {first} to {last} that were never attempted keep their ids. If you restored \
                 data on a running server, those enqueued between that and the first run of this command may be \
                 dropped as duplicates: enqueue them again",
                self.subject
            )
        }))
    }

    /// What [`recover`](Self::recover) cannot settle.
    pub(super) async fn decisions(&self) -> Result<Vec<Decision>, RestoreError> {
        let ids = inspect::check_ids(&self.store, self.report.next_id.unwrap_or(0)).await;
        let ids = ids.map(|check| Decision::new(Topic::Ids, &self.subject, check.finding));
        let gaps = inbox::gaps::gaps(&self.store).await.map_err(at(&self.subject))?.into_iter().map(|gap| {
            let text = format!("records may have left {} unread: see {}", gap.source, self.locator.command("status"));
            Decision::new(Topic::Gap, &self.subject, text)
        });
        Ok(ids.into_iter().chain(gaps).collect())
    }

    /// Whether a message is still to be handled or sent.
    pub(super) async fn has_backlog(&self) -> Result<bool, RestoreError> {
        let found =
            sqlx::query_file_scalar!("src/repair/restore/sql/backlog.sql").fetch_one(self.store.executor()).await;
        found.map_err(failed("search for unfinished messages")).map_err(at(&self.subject))
    }
}
