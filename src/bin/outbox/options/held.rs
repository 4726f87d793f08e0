//! What is held or released: an aggregate, an aggregate type or a queue.

use clap::{ArgGroup, Args};
use ordered_outbox::operator::HoldTarget;
use ordered_outbox::store::HoldKind;

use crate::options::values::{name, not_blank};

/// What is held or released.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("what").required(true))]
pub(crate) struct What {
    /// The aggregate id
    #[arg(group = "what", value_parser = parser(HoldKind::Aggregate))]
    aggregate: Option<HoldTarget>,
    /// All aggregates of this type
    #[arg(long, group = "what", value_name = "TYPE", value_parser = parser(HoldKind::AggregateType))]
    aggregate_type: Option<HoldTarget>,
    /// All messages for this destination, by name (sns:NAME for a topic), URL, ARN or webhook:URL
    #[arg(long, group = "what", value_name = "NAME", value_parser = parser(HoldKind::Queue))]
    queue: Option<HoldTarget>,
}

fn parser(kind: HoldKind) -> impl Fn(&str) -> Result<HoldTarget, String> + Clone {
    move |text| {
        let name = name(text).or_else(|_| not_blank(text))?;
        HoldTarget::new(kind, &name).map(|target| target.typed_as(text)).map_err(|error| error.to_string())
    }
}

impl What {
    pub(crate) fn target(self) -> HoldTarget {
        self.aggregate.or(self.aggregate_type).or(self.queue).expect("the group is required")
    }
}
