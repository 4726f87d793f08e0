//! What an error of the client means (P7).
//!
//! Errors are the cluster's, even timeouts, since one partition can be down while others work. A broker
//! rejects a whole batch for one record, so a message is at fault only if it is rejected again alone.

use rdkafka::error::RDKafkaErrorCode as Code;

use crate::model::outcome::{Outcome, Trouble};

/// A failure that no message has caused, with its remedy.
#[derive(Clone, Debug)]
pub(crate) struct Fault {
    pub(crate) trouble: Trouble,
    pub(super) text: String,
}

impl Fault {
    pub(super) fn new(trouble: Trouble, text: impl Into<String>) -> Self {
        Self { trouble, text: text.into() }
    }

    /// Every error is the cluster's, also a timeout: one partition can be down while others work.
    /// The exceptions are in [`is_rejection`].
    pub(super) fn of(code: Code, detail: &str) -> Self {
        const BROKERS: &str =
            "check --kafka-brokers, the brokers' advertised listeners, and whether they expect TLS or SASL";
        // Depending on timing, librdkafka reports an untrusted certificate as a transport failure.
        let code = if detail.contains("certificate verify failed") { Code::SSL } else { code };

        let (trouble, remedy) = match code {
            Code::Authentication
            | Code::SaslAuthenticationFailed
            | Code::UnsupportedSASLMechanism
            | Code::IllegalSASLState => (Trouble::Credentials, "check --kafka-sasl and its credentials"),
            Code::SSL => (Trouble::Endpoint, "check --kafka-ca-file, --kafka-cert-file and the brokers' TLS port"),
            Code::TopicAuthorizationFailed => {
                (Trouble::Access, "grant this user Write on the topic to send, or Read to receive")
            }
            Code::GroupAuthorizationFailed => (Trouble::Access, "grant this user Read on the consumer group"),
            Code::ClusterAuthorizationFailed => {
                (Trouble::Access, "grant this user Write on the topic, and at MSK WriteDataIdempotently")
            }
            Code::UnknownTopic | Code::UnknownTopicOrPartition | Code::UnknownPartition | Code::InvalidTopic => {
                (Trouble::Queue, "create the topic, or correct its name")
            }
            Code::NotEnoughReplicas
            | Code::NotEnoughReplicasAfterAppend
            | Code::LeaderNotAvailable
            | Code::NotLeaderForPartition => (Trouble::Internal, "restore the partition's replicas"),
            Code::MessageTimedOut | Code::RequestTimedOut | Code::OperationTimedOut | Code::TimedOutQueue => {
                (Trouble::Timeout, "check that each partition has a leader and min.insync.replicas replicas in sync")
            }
            Code::QueueFull | Code::ThrottlingQuotaExceeded => {
                (Trouble::Throttled, "check the brokers' load and quotas")
            }
            Code::InvalidTimestamp => (Trouble::Internal, "correct this machine's clock"),
            Code::BrokerTransportFailure | Code::AllBrokersDown | Code::Resolve | Code::NetworkException => {
                (Trouble::Network, BROKERS)
            }
            _ => (Trouble::Internal, "see the brokers' logs"),
        };
        Self::new(trouble, format!("{detail}: {remedy}"))
    }

    /// Puts what has failed in front of the text.
    pub(super) fn at(self, subject: &str) -> Self {
        Self { text: format!("{subject}: {}", self.text), ..self }
    }

    /// Whether it can end without an operator.
    pub(super) const fn is_transient(&self) -> bool {
        matches!(self.trouble, Trouble::Network | Trouble::Timeout | Trouble::Throttled | Trouble::Internal)
    }

    pub(super) fn outcome(self) -> Outcome {
        Outcome::Unavailable { trouble: self.trouble, error: self.text.into() }
    }
}

impl From<Code> for Fault {
    fn from(code: Code) -> Self {
        Self::of(code, &code.to_string())
    }
}

/// Whether a broker has rejected a batch for the contents of one of its records.
pub(crate) const fn is_rejection(code: Code) -> bool {
    matches!(code, Code::MessageSizeTooLarge | Code::MessageBatchTooLarge | Code::InvalidRecord)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_untrusted_certificate_has_its_remedy_also_as_a_transport_failure() {
        let detail = "ssl://broker:9093/bootstrap: error:0A000086:SSL routines::certificate verify failed";
        let fault = Fault::of(Code::BrokerTransportFailure, detail);
        assert_eq!(fault.trouble, Trouble::Endpoint);
        assert!(fault.text.contains("check --kafka-ca-file"), "{}", fault.text);
    }
}
