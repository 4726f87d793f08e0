//! What is held or released: an aggregate, an aggregate type or a queue.

use clap::{ArgGroup, Args};

use crate::input::name::Name;
use crate::model::target::HoldKind;
use crate::operator::HoldTarget;
use crate::store::Store;

/// What is held or released.
#[derive(Args, Debug)]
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
    pub(crate) async fn target(self, store: &Store) -> anyhow::Result<HoldTarget> {
        let (kind, name) = self.aggregate.or(self.aggregate_type).or(self.queue).expect("the group is required");
        Ok(HoldTarget::new(kind, &name.resolve(kind, store).await?)?.typed_as(name.typed()))
    }
}
