//! The state that requests share.
//!
//! Operators and viewers each have an [`App`]. A handler can reach only that of its user, so a page
//! cannot show a viewer a handler's text or offer an action by mistake.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::http::StatusCode;

use super::access::{Policy, User};
use super::connection::{Connection, Live};
use super::failure::{Failure, NEEDS_OPERATOR, READ_ONLY};
use super::jobs::Jobs;

pub(crate) struct App {
    /// In the order of `--connect`; never empty.
    pub(crate) connections: Vec<Arc<Connection>>,
    pub(crate) jobs: Arc<Jobs>,
    pub(crate) policy: Arc<Policy>,
}

impl App {
    pub(super) fn for_viewers(&self) -> Self {
        Self {
            connections: self.connections.iter().map(|connection| connection.for_viewer()).collect(),
            jobs: Arc::clone(&self.jobs),
            policy: Arc::clone(&self.policy),
        }
    }

    /// The connection of this name, or the first if there is no name.
    pub(super) fn connection(&self, name: Option<&str>) -> Result<&Arc<Connection>, Failure> {
        self.connections.iter().find(|it| name.is_none_or(|name| it.name == name)).ok_or_else(|| {
            let names: Vec<_> = self.connections.iter().map(|it| it.name.as_str()).collect();
            Failure::not_found(format!(
                "This console has no outbox or inbox of that name. It has {}.",
                names.join(", ")
            ))
        })
    }

    /// Like [`live`](Self::live), for an action.
    pub(super) fn writable(&self, name: &str) -> Result<Arc<Live>, Failure> {
        let live = self.live(name)?;
        if live.access.can_operate { Ok(live) } else { Err(Failure::new(StatusCode::FORBIDDEN, READ_ONLY)) }
    }

    /// Like [`writable`](Self::writable), for what a responder may not do.
    pub(super) fn operable(&self, name: &str) -> Result<Arc<Live>, Failure> {
        let live = self.writable(name)?;
        if live.access.exceeds_responder { Ok(live) } else { Err(Failure::new(StatusCode::FORBIDDEN, NEEDS_OPERATOR)) }
    }

    /// The reachable outboxes that `outbox.toml` connects with this inbox.
    pub(super) fn producers(&self, inbox: &Live) -> impl Iterator<Item = Arc<Live>> {
        let reachable = self.connections.iter().filter_map(|connection| connection.live().ok());
        reachable.filter(|outbox| outbox.declared.as_ref().is_some_and(|it| it.readers.contains_key(&inbox.name)))
    }

    /// Fails unless the logins have the roles that a repair of this inbox needs.
    pub(super) fn check_repair(&self, inbox: &Live) -> Result<(), Failure> {
        let producers_allow = self.producers(inbox).all(|producer| producer.allows_all());
        if producers_allow && inbox.allows_all() && inbox.access.can_receive {
            return Ok(());
        }

        let text = if inbox.is_for_viewer {
            "You are a viewer. A repair needs an operator."
        } else {
            "A repair needs the producer's operator role and the inbox's operator and receiver roles, on the primaries."
        };
        Err(Failure::new(StatusCode::FORBIDDEN, text))
    }

    /// What this user can act as. Each database has a login of its own, so there can be several roles.
    pub(super) fn roles(&self, user: &User) -> String {
        if !user.is_operator {
            return "viewer".to_owned();
        }
        let roles: BTreeSet<_> = self.connections.iter().filter_map(|it| Some(it.live().ok()?.role())).collect();
        Vec::from_iter(roles).join(", ")
    }

    /// Fails immediately if the database is unreachable.
    pub(super) fn live(&self, name: &str) -> Result<Arc<Live>, Failure> {
        self.connection(Some(name))?.live()
    }
}
