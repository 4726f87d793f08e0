//! What a restore takes over from the healing of a direct route (P13): the date of the backup, and the
//! decision that the route may resume.

use chrono::{DateTime, Utc};

use super::error::{RestoreError, at};
use super::link::Link;
use crate::inspect;
use crate::inspect::audit::AuditFilter;
use crate::model::server::ServerKey;
use crate::registry::consumers::Consumer;
use crate::registry::consumers::healing::{self, Trust};
use crate::store::StoreError;
use crate::transport::inbox::watermark;

/// How many audit entries are searched for the last healing or restore.
const RECENT_ENTRIES: u32 = 1_000;

/// The direct route from one producer to the inbox.
#[derive(Debug)]
pub(super) struct DirectRoute {
    watermark_id: String,
    /// The producer has not accepted the inbox's present server, so its dispatchers send nothing there.
    pub(super) has_new_server: bool,
    /// The backup has all that was sent on this route before then.
    pub(super) backup_time: Option<DateTime<Utc>>,
    /// No message of the inbox's aggregate types was purged that was sent since then.
    pub(super) purged_before: Option<DateTime<Utc>>,
}

impl DirectRoute {
    pub(super) async fn read(link: &Link, consumer: &Consumer) -> Result<Self, StoreError> {
        // The watermark first: it advances only after the server is accepted.
        let watermark = watermark::read(&link.consumer.store, &consumer.watermark_id).await?;
        let key = watermark::server(&link.consumer.store).await?.key;
        let trust = healing::trust(&link.producer.store, &consumer.inbox, key.as_ref()).await?;
        let backup_time = match trust {
            Trust::FencedOff => watermark.map(|watermark| watermark.complete_until),
            Trust::Compared => audited_watermark(link, consumer).await?,
            Trust::Unchecked => None,
        };
        Ok(Self {
            watermark_id: consumer.watermark_id.clone(),
            has_new_server: trust == Trust::FencedOff,
            backup_time,
            purged_before: healing::purged_before(&link.producer.store, consumer.id).await?,
        })
    }

    /// Ends the inbox's wait. If the route is held, it prevents the wait that would follow its release.
    pub(super) async fn approve(&self, link: &Link, server: &ServerKey) -> Result<(), RestoreError> {
        let approving = watermark::approve(&link.consumer.store, &self.watermark_id, server);
        let is_approved = approving.await.map_err(at(&link.subject))?;
        if is_approved { Ok(()) } else { Err(RestoreError::OtherServer(link.subject.clone())) }
    }
}

/// The watermark at the inbox's last loss, for a restore that is repeated after the route has resumed.
async fn audited_watermark(link: &Link, consumer: &Consumer) -> Result<Option<DateTime<Utc>>, StoreError> {
    let entries = inspect::audit(&link.producer.store, AuditFilter::default(), RECENT_ENTRIES).await?;
    let mut own = entries.iter().filter(|entry| entry.kind == "queue" && entry.name == consumer.inbox);
    Ok(own.find_map(|entry| entry.before["complete_until"].as_str()?.parse().ok()))
}
