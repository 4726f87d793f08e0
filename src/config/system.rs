//! The outboxes and inboxes that a command knows, and which sends to which.
//!
//! `outbox.toml` describes a system of several parts, and options alone describe a system with one.
//! Every command gets a [`System`], and works on the parts that `--service` and `--schema` select. So does a
//! Rust service that reads the file.

use std::collections::BTreeSet;
use std::fmt;

use clap::Args;

use crate::config::options::database::DatabaseArgs;
use crate::config::options::usage::BadUsage;
use crate::publisher::Destination;
use crate::repair::reconcile::FileLink;
use crate::store::{Login, Store, StoreError};
use crate::transport::Kind;
use crate::transport::inbox::members;

pub(crate) mod file;
pub(crate) mod findings;
pub(crate) mod grants;
pub(crate) mod installation;
mod job;
pub(crate) mod keys;
pub(crate) mod overlay;
mod part;
pub(crate) mod reconciling;
pub(crate) mod settings;
pub(crate) mod unused_keys;

pub(crate) use part::{DEFAULT_INBOX, Declaration, Part};

/// The parts, of which at least one is selected.
pub(crate) struct System {
    /// In the file's order, and each service's outbox before its inboxes.
    parts: Vec<Part>,
    /// The global options. With a file, they also know each service's database by its name.
    pub(crate) database: DatabaseArgs,
    pub(crate) has_file: bool,
}

/// Omits the settings, since a webhook's URL may contain a token.
impl fmt::Debug for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.parts.iter().map(Part::name)).finish()
    }
}

/// An outbox, and an inbox that it sends to.
pub(crate) struct Link<'s> {
    pub(crate) outbox: &'s Part,
    pub(crate) inbox: &'s Part,
    /// Empty if the inbox gets all.
    pub(crate) aggregate_types: Vec<String>,
    /// The queues, topics and inboxes that lead there, as the outbox names them.
    pub(crate) destinations: BTreeSet<&'s str>,
}

impl Link<'_> {
    pub(crate) fn is_direct(&self) -> bool {
        self.destinations.iter().any(|name| Kind::Inbox.matches(name))
    }

    /// What a reconciliation needs to know of it. `None` if a variable that is not set hides a name.
    pub(crate) fn described(&self) -> Option<FileLink> {
        let label = |name: &&str| Destination::new(name.trim_end_matches('/')).label().to_owned();
        let destinations: BTreeSet<_> = self.destinations.iter().map(label).collect();
        let aggregate_types: BTreeSet<_> = self.aggregate_types.iter().cloned().collect();
        let is_resolved = !destinations.iter().chain(&aggregate_types).any(|name| name.contains("${"));

        let topic_arns = self.outbox.destinations().filter(|name| Kind::Sns.matches(name)).map(str::to_owned).collect();
        let queues = self.inbox.inbox.iter().flat_map(|inbox| &inbox.queues).map(|url| label(&url.as_str())).collect();
        is_resolved.then_some(FileLink { destinations, aggregate_types, topic_arns, queues })
    }
}

impl System {
    pub(crate) fn of_options(database: DatabaseArgs) -> Self {
        Self { parts: vec![Part::alone(database.clone())], database, has_file: false }
    }

    pub(crate) const fn of_file(parts: Vec<Part>, database: DatabaseArgs) -> Self {
        Self { parts, database, has_file: true }
    }

    /// The same system, in which a Rust service reaches the database of `service` by this login.
    pub(crate) fn with_login(&self, service: &str, login: &Login) -> Self {
        let mut system = Self { parts: self.parts.clone(), database: self.database.clone(), has_file: self.has_file };
        system.database.set_login(service, login);
        for part in &mut system.parts {
            part.database.set_login(service, login);
        }
        system
    }

    pub(crate) fn parts(&self) -> &[Part] {
        &self.parts
    }

    pub(crate) fn outboxes(&self) -> impl Iterator<Item = &Part> {
        self.parts.iter().filter(|part| !part.is_inbox())
    }

    pub(crate) fn inboxes(&self) -> impl Iterator<Item = &Part> {
        self.parts.iter().filter(|part| part.is_inbox())
    }

    /// The inboxes that get what `outbox` sends to this destination.
    pub(crate) fn readers(&self, outbox: &Part, destination: &str) -> Vec<&Part> {
        self.inboxes().filter(|inbox| members(destination).any(|member| inbox.reads(outbox, member))).collect()
    }

    pub(crate) fn links(&self) -> Vec<Link<'_>> {
        let pairs = self.inboxes().flat_map(|inbox| self.outboxes().map(move |outbox| (outbox, inbox)));
        let links = pairs.filter_map(|(outbox, inbox)| {
            let destinations: BTreeSet<_> = outbox.destinations().filter(|name| inbox.reads(outbox, name)).collect();
            let routes =
                outbox.routes.iter().filter(|route| members(&route.destination).any(|it| destinations.contains(it)));
            let aggregate_types = routes.filter_map(|route| route.aggregate_type.clone()).collect();
            (!destinations.is_empty()).then_some(Link { outbox, inbox, aggregate_types, destinations })
        });
        links.collect()
    }

    /// Whether a schedule compares this outbox with some inbox.
    pub(crate) fn is_reconciled(&self, outbox: &Part) -> bool {
        self.links().iter().any(|link| link.outbox.name() == outbox.name() && link.scheduling().is_some())
    }

    /// The parts that the command works on. Never empty.
    pub(crate) fn selected(&self) -> Vec<&Part> {
        self.parts.iter().filter(|part| part.is_selected).collect()
    }

    /// The selected part, for a command that must not guess.
    pub(crate) fn one_part(&self) -> Result<&Part, BadUsage> {
        match self.selected()[..] {
            [part] => Ok(part),
            ref several => {
                let choices = choices(several.iter().map(|part| (&*part.service, &*part.schema)));
                Err(BadUsage::new(format!("this command is for one outbox or inbox: choose {choices}")))
            }
        }
    }

    /// Like [`one_part`](Self::one_part), for a command that only an outbox has.
    pub(crate) fn one_outbox(&self) -> Result<&Part, BadUsage> {
        match self.outboxes().filter(|part| part.is_selected).collect::<Vec<_>>()[..] {
            [outbox] => Ok(outbox),
            _ => self.one_part(),
        }
    }

    pub(crate) fn one_service(&self) -> Result<&str, BadUsage> {
        let mut names: Vec<_> = self.selected().into_iter().map(|part| part.service.as_str()).collect();
        names.dedup();
        match names[..] {
            [name] => Ok(name),
            _ => Err(BadUsage::new(format!(
                "this command is for one service: add --service with one of {}",
                names.join(", ")
            ))),
        }
    }

    /// Each selected part with its options: those of the file, or without one, those that were `typed`.
    pub(crate) fn with_options<T: Args>(&self, typed: T) -> Result<Vec<(&Part, T)>, BadUsage> {
        if !self.has_file {
            return Ok(vec![(self.one_part()?, typed)]);
        }
        self.selected().into_iter().map(|part| Ok((part, part.options()?))).collect()
    }

    /// The selected parts that have something. One that cannot be read counts too, so that it is reported.
    pub(crate) async fn having(&self, has: impl AsyncFn(&Store) -> Result<bool, StoreError>) -> Vec<&Part> {
        let search = async |part: &Part| {
            let store = Store::log_in_by(part.database.login().ok()?, 1).await.ok()?;
            let found = has(&store).await;
            store.close().await;
            found.ok()
        };
        let parts = self.selected();
        let results = futures::future::join_all(parts.iter().map(|part| search(part))).await;
        parts.into_iter().zip(results).filter(|(_, found)| *found != Some(false)).map(|(part, _)| part).collect()
    }
}

/// The options that select each of these services and schemas.
pub(crate) fn choices<'a>(parts: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let options = parts.map(|(service, schema)| format!("--service={service} --schema={schema}"));
    options.collect::<Vec<_>>().join(", or ")
}
