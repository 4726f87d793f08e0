//! The addresses by which a database records its queues, so that a [copy](crate::schema::pause) can avoid them.
//!
//! A webhook has none, since its URL often leads to another handler in each environment.

use super::setup::{Inflow, Setup};
use crate::publisher::Destination;
use crate::registry::identity::aws_address;
use crate::store::Login;
use crate::transport::kafka::settings::topic_of;
use crate::transport::{Kind, Transports};

/// Where these transports send. An inbox in the outbox's own database is copied with it, and so is left out.
pub(crate) fn of_destinations(transports: &Transports, outbox: Option<&Login>) -> Vec<String> {
    let destinations = transports.routing.routes().iter().map(|route| &route.destination);
    let of_broker = |to: &Destination| match &transports.kafka {
        Some(cluster) if Kind::Kafka.matches(to.as_str()) => Some(cluster.address(topic_of(to.as_str()))),
        _ => aws_address(to),
    };

    let own_place = outbox.and_then(Login::place);
    let inboxes = transports.inboxes.iter().flat_map(|logins| &logins.by_name);
    let elsewhere = inboxes.filter_map(|(name, login)| {
        let place = login.place().filter(|place| Some(place) != own_place.as_ref())?;
        Some(format!("{name} at {place}"))
    });
    destinations.filter_map(of_broker).chain(elsewhere).collect()
}

impl Setup {
    pub(super) fn destination_addresses(&self) -> Vec<String> {
        self.transports.iter().flat_map(|transports| of_destinations(transports, self.login.as_ref())).collect()
    }

    /// Where it sends, and what it reads.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let read = match &self.inflow {
            Some(Inflow::Topics { cluster: Some(cluster), subscription }) => {
                subscription.topics.iter().map(|topic| cluster.address(topic)).collect()
            }
            _ => self.source_queues().iter().filter_map(aws_address).collect(),
        };
        [self.destination_addresses(), read].concat()
    }
}
