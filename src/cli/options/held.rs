//! What is held or released: an aggregate, an aggregate type or a queue.

use std::collections::BTreeSet;

use clap::{ArgGroup, Args};

use crate::cli::failure::BadUsage;
use crate::cli::system::{Part, System};
use crate::input::name::Name;
use crate::model::target::HoldKind;
use crate::operator::HoldTarget;
use crate::store::Store;
use crate::transport::Kind;
use crate::transport::inbox::InboxName;

/// What is held or released.
#[derive(Args, Clone, Debug)]
#[command(group = ArgGroup::new("what").required(true))]
pub(crate) struct What {
    /// The aggregate id
    #[arg(group = "what", value_parser = parser(HoldKind::Aggregate))]
    aggregate: Option<(HoldKind, Name)>,
    /// All aggregates of this type
    #[arg(long, group = "what", value_name = "TYPE", value_parser = parser(HoldKind::AggregateType))]
    aggregate_type: Option<(HoldKind, Name)>,
    /// All messages for this destination, by name (sns:NAME for a topic), URL, ARN, kafka:TOPIC, inbox:SCHEMA or
    /// webhook:URL
    #[arg(long, group = "what", value_name = "NAME", value_parser = parser(HoldKind::Queue))]
    queue: Option<(HoldKind, Name)>,
}

fn parser(kind: HoldKind) -> impl Fn(&str) -> Result<(HoldKind, Name), String> + Clone {
    move |text| {
        let name = Name::parse(text)?;
        HoldTarget::new(kind, name.stripped()).map_err(|error| error.to_string())?;
        Ok((kind, name))
    }
}

impl What {
    /// Where it is held: in the selected part. If that is not one, a destination is held in every selected
    /// outbox that sends to it, each under the name that its own route uses.
    pub(crate) fn places(self, system: &System) -> Result<Vec<(&Part, Self)>, BadUsage> {
        let selected = system.selected();
        let Some((_, typed)) = self.queue.as_ref().filter(|_| selected.len() > 1) else {
            return Ok(vec![(system.one_part()?, self)]);
        };
        let held_as = |name: &str| HoldTarget::new(HoldKind::Queue, name).ok().map(|it| it.name().to_owned());
        let wanted = held_as(typed.stripped());
        let inbox = system.inboxes().find(|inbox| inbox.address() == typed.stripped());
        let places = selected.into_iter().filter(|part| !part.is_inbox()).flat_map(|outbox| {
            let is_meant = |name: &&str| held_as(name) == wanted || inbox.is_some_and(|it| it.reads(outbox, name));
            let names: BTreeSet<_> = outbox.destinations().filter(is_meant).collect();
            let names = names.into_iter().filter(|name| inbox.is_none() || Kind::Inbox.matches(name));
            names.filter_map(|name| Name::parse(name).ok()).map(move |name| (outbox, name))
        });
        let places: Vec<_> = places
            .map(|(outbox, name)| (outbox, Self { queue: Some((HoldKind::Queue, name)), ..self.clone() }))
            .collect();
        if places.is_empty() { Ok(vec![(system.one_part()?, self)]) } else { Ok(places) }
    }

    /// The name, if it is that of an inbox which the file lacks and to which no route leads.
    pub(crate) fn unknown_inbox(&self, system: &System) -> Option<&str> {
        let name = self.queue.as_ref()?.1.stripped();
        let is_known = |part: &Part| {
            part.destinations().any(|it| it == name) || system.outboxes().any(|outbox| part.reads(outbox, name))
        };
        (system.has_file && InboxName::parse(name).is_ok() && !system.parts().iter().any(is_known)).then_some(name)
    }

    pub(crate) async fn target(self, store: &Store) -> anyhow::Result<HoldTarget> {
        let (kind, name) = self.aggregate.or(self.aggregate_type).or(self.queue).expect("the group is required");
        Ok(HoldTarget::new(kind, &name.resolve(kind, store).await?)?.typed_as(name.typed()))
    }
}
