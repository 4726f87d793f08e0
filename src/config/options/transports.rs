//! The options that say how to reach each kind of destination.

use clap::Args;

use super::kafka::KafkaArgs;
use crate::config::options::usage::BadUsage;
use crate::transport::Transports;
use crate::transport::inbox::Logins;
use crate::transport::routing::Routing;

/// Every command that sends has these, so a new destination's options belong here.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct TransportArgs {
    #[command(flatten)]
    pub(super) kafka: KafkaArgs,
}

impl TransportArgs {
    /// A dispatcher then adds what no resend uses: its timeout, and the settings of topics and webhooks.
    pub(crate) fn transports(&self, routing: Routing, inboxes: Option<Logins>) -> Result<Transports, BadUsage> {
        let kafka = self.kafka.cluster_for(&routing)?;
        Ok(Transports { inboxes, kafka, ..Transports::new(routing, Transports::RESEND_TIMEOUT) })
    }
}
