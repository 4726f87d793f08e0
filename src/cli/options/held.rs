//! What is held or released: an aggregate, an aggregate type or a destination.

use std::collections::BTreeSet;

use clap::{ArgGroup, Args};

use crate::config::input::name::Name;
use crate::config::options::usage::BadUsage;
use crate::config::system::{Part, System};
use crate::inbox::handler;
use crate::model::target::HoldKind;
use crate::operator::HoldTarget;
use crate::store::Store;
use crate::transport::Kind;
use crate::transport::inbox::members;

/// What is held or released.
#[derive(Args, Clone, Debug)]
#[command(group = ArgGroup::new("what").required(true))]
pub(crate) struct What {
    /// The aggregate id; each of its unordered messages has an id of its own, such as order-42#17
    #[arg(group = "what", value_parser = parser(HoldKind::Aggregate))]
    aggregate: Option<(HoldKind, Name)>,
    /// All aggregates of this type
    #[arg(long, group = "what", value_name = "TYPE", value_parser = parser(HoldKind::AggregateType))]
    aggregate_type: Option<(HoldKind, Name)>,
    /// All messages for this destination, by name (sns:NAME for a topic), URL, ARN, kafka:TOPIC, inbox:SCHEMA or
    /// webhook:URL
    #[arg(long = "destination")]
    #[arg(group = "what", value_name = "NAME", value_parser = parser(HoldKind::Queue))]
    queue: Option<(HoldKind, Name)>,
}

fn parser(kind: HoldKind) -> impl Fn(&str) -> Result<(HoldKind, Name), String> + Clone {
    move |text| {
        let name = Name::parse(text)?;
        HoldTarget::new(kind, name.stripped()).map_err(|error| error.to_string())?;
        Ok((kind, name))
    }
}

/// Whether both name the same destination of a hold, such as a queue's URL and its name.
fn is_same(one: &str, other: &str) -> bool {
    let held_as = |name| HoldTarget::new(HoldKind::Queue, name).ok().map(|target| target.name().to_owned());
    held_as(one).is_some_and(|name| Some(name) == held_as(other))
}

impl What {
    /// Where it is held, and under which name. A destination of the file is held in the selected outboxes
    /// that send to it. An inbox sends to no other, so with an inbox selected, an inbox is held at all of
    /// its producers.
    pub(crate) fn places(self, system: &System) -> Result<Vec<(&Part, Self)>, BadUsage> {
        let mut senders = self.senders(system);
        let selects_only_receivers =
            system.inboxes().any(|inbox| inbox.is_selected) && senders.iter().all(|(outbox, _)| !outbox.is_selected);
        senders
            .retain(|(outbox, name)| outbox.is_selected || selects_only_receivers && Kind::Inbox.matches(name.typed()));
        if senders.is_empty() {
            return Ok(vec![(system.one_part()?, self)]);
        }
        let place = |(outbox, name)| (outbox, Self { queue: Some((HoldKind::Queue, name)), ..self.clone() });
        Ok(senders.into_iter().map(place).collect())
    }

    /// The outboxes of the file that send to this destination, each with the name that its route uses.
    fn senders<'s>(&self, system: &'s System) -> Vec<(&'s Part, Name)> {
        let Some(typed) = self.queue.as_ref().map(|(_, name)| name.stripped()) else { return Vec::new() };
        let is_named =
            |inbox: &&Part| [inbox.address(), inbox.name(), inbox.service.clone()].iter().any(|it| it == typed);
        let inboxes: Vec<_> = system.inboxes().filter(is_named).collect();
        let mut senders = Vec::new();
        for outbox in system.outboxes() {
            let leads_to_inbox =
                |name: &str| Kind::Inbox.matches(name) && inboxes.iter().any(|it| it.reads(outbox, name));
            let as_held = |name| if is_same(name, typed) { Some(typed) } else { leads_to_inbox(name).then_some(name) };
            let routed = outbox.destinations().filter_map(as_held);
            let names: BTreeSet<_> = routed.collect();
            senders.extend(names.into_iter().filter_map(|name| Name::parse(name).ok()).map(|name| (outbox, name)));
        }
        senders
    }

    /// The destination's name, if none of this part's routes leads there. A webhook's URL is not repeated.
    pub(crate) fn unrouted(&self, part: &Part) -> Option<&str> {
        let typed = self.queue.as_ref()?.1.stripped();
        let is_routed = members(typed).all(|member| part.destinations().any(|name| is_same(name, member)));
        // A route with a variable that is not set could lead anywhere.
        let is_unknown = part.destinations().any(|name| name.contains("${"));
        // An application's own handler is on no route of the file.
        let is_handler = typed == handler::DESTINATION || Kind::Webhook.matches(typed);
        (!is_routed && !is_unknown && !is_handler).then_some(typed)
    }

    pub(crate) async fn target(self, store: &Store) -> anyhow::Result<HoldTarget> {
        let (kind, name) = self.aggregate.or(self.aggregate_type).or(self.queue).expect("the group is required");
        Ok(HoldTarget::new(kind, &name.resolve(kind, store).await?)?.typed_as(name.typed()))
    }
}
