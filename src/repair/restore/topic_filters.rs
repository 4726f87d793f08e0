//! Reads what the inbox's subscriptions filter on, before a backfill stores a topic's messages.
//!
//! No comparison can tell a message that a filter on a header or the body has excluded from a lost one. If that filter
//! selects a tenant, storing the message would give it another tenant's data.

use std::collections::BTreeSet;

use super::error::{RestoreError, at};
use super::link::Link;
use super::survey::Survey;
use crate::publisher::Destination;
use crate::registry;
use crate::store::failed;
use crate::transport::sns::subscriber::{self, SubscriberFilter};

impl Link {
    /// Tells the survey the filter of each of its topics. It asks SNS once for each, and not at all without one.
    pub(super) async fn apply_topic_filters(&mut self, survey: &mut Survey) -> Result<(), RestoreError> {
        if self.overrides.includes_filtered {
            return Ok(());
        }

        for topic in survey.topics() {
            if !self.topic_filters.contains_key(&topic) {
                let filter = self.read_filter(&topic).await?;
                self.topic_filters.insert(topic, filter);
            }
        }
        survey.topic_filters = Some(self.topic_filters.clone());
        Ok(())
    }

    async fn read_filter(&self, topic: &str) -> Result<SubscriberFilter, RestoreError> {
        let Some(arn) = self.topic_arn(topic).await? else {
            let cause = "neither outbox.toml nor a running dispatcher names its ARN";
            return Ok(SubscriberFilter::Unknown(cause.to_owned()));
        };
        Ok(Box::pin(subscriber::filter_of(&arn, &self.inbox_queues().await?)).await)
    }

    /// An outbox keeps only the name of a message's topic.
    async fn topic_arn(&self, topic: &str) -> Result<Option<String>, RestoreError> {
        let leases = registry::route_leases(&self.producer.store).await.map_err(at(&self.subject))?;
        let of_dispatchers = leases.iter().flat_map(|lease| lease.routes.values().flatten());
        let mut arns = self.file.iter().flat_map(|file| &file.topic_arns).chain(of_dispatchers);
        Ok(arns.find(|arn| Destination::new(arn).label() == topic).cloned())
    }

    async fn inbox_queues(&self) -> Result<BTreeSet<String>, RestoreError> {
        let query = sqlx::query_file_scalar!("src/repair/restore/sql/queues.sql");
        let read = query.fetch_all(self.consumer.store.executor()).await.map_err(failed("list the inbox's queues"));
        let of_file = self.file.iter().flat_map(|file| file.queues.iter().cloned());
        Ok(of_file.chain(read.map_err(at(&self.subject))?).collect())
    }
}
