//! The options that say how to reach each kind of destination.

use clap::Args;

use super::kafka::KafkaArgs;
use crate::cli::failure::BadUsage;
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
    /// The only place that makes [`Transports`]. A dispatcher then adds what no resend uses: its
    /// timeout, and the settings of topics and webhooks.
    pub(crate) fn transports(&self, routing: Routing, inboxes: Option<Logins>) -> Result<Transports, BadUsage> {
        Ok(Transports {
            kafka: self.kafka.cluster_for(&routing)?,
            inboxes,
            routing,
            publish_timeout: Transports::RESEND_TIMEOUT,
            expected_rate: None,
            sns_safe_attributes: false,
            webhooks: None,
        })
    }
}
