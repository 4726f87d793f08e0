//! A restored inbox has the list of event types from the time of its backup.
//!
//! If a type was added since, the inbox would discard its lost messages and all new ones. Nothing in the
//! restored database shows that, not even an acknowledgement. Only `outbox.toml` or the operator can tell.

use std::collections::BTreeSet;

use super::link::Link;
use super::report::listed;
use super::survey::Question;
use crate::inbox::discards;
use crate::inbox::subscription::{self, Subscription};
use crate::model::locator::Locator;
use crate::store::{Store, StoreError};

/// The event types that a restored inbox takes, and what is known about the others.
#[derive(Clone, Debug)]
pub(super) struct RestoredList {
    taken: Subscription,
    /// The list in `outbox.toml`, if that describes the inbox.
    of_file: Option<Subscription>,
    acknowledged: Vec<String>,
}

impl RestoredList {
    pub(super) async fn read(store: &Store, of_file: Option<&Subscription>) -> Result<Self, StoreError> {
        Ok(Self {
            taken: subscription::read(store).await?,
            of_file: of_file.cloned(),
            acknowledged: discards::acknowledged(store).await?,
        })
    }

    /// The problem and its remedy, if the inbox discards a type that the file wants.
    pub(super) fn outdated(&self, inbox: &Locator) -> Option<String> {
        let wanted = self.of_file.as_ref().filter(|wanted| !self.taken.covers(wanted))?;
        let lacking = if wanted.takes_all() {
            format!("all but {}", listed(self.taken.names()))
        } else {
            listed(wanted.beyond(&self.taken))
        };
        Some(format!(
            "the backup discards event types that the file wants ({lacking}), so their messages would not come \
             back: run {} before any backfill, and repeat this command",
            inbox.command("migrate")
        ))
    }

    /// What to check by hand, if no file vouches for the list.
    pub(super) fn caveat(&self) -> Option<String> {
        (self.of_file.is_none() && !self.taken.takes_all()).then(|| {
            format!(
                "it discards all event types but {}, as at the time of the backup. If a type was added since, add \
                 it again before the receivers start",
                listed(self.taken.names())
            )
        })
    }

    /// Asks about the types of one producer that the inbox discards. Those that the operator's
    /// `event-type=` keys leave out are not among them.
    pub(super) fn question(&self, link: &Link, mut discarded: BTreeSet<&str>) -> Option<Question> {
        let inbox = &link.consumer.locator;
        let place = link.syntax.place();
        let are_named = !link.filter.event_types.is_empty();

        let trusts_file = self.of_file.is_some() && !are_named;
        if trusts_file {
            discarded.retain(|name| !self.acknowledged.iter().any(|known| known == name));
        }
        if discarded.is_empty() {
            return None;
        }

        let discarded = listed(discarded);
        let migrate = inbox.command("migrate --inbox --event-type=NAME");
        let text = if are_named {
            format!(
                "{place} names {discarded}, which the inbox discards: name each type that it takes in {migrate}, \
                 or remove that key"
            )
        } else if trusts_file {
            format!(
                "it discards a new event type ({discarded}), which the file lacks too. If it needs a type, add it \
                 to the file, and run {}. If not, run {}",
                inbox.command("migrate"),
                inbox.command("acknowledge --event-type=NAME --reason TEXT")
            )
        } else {
            let keys: Vec<_> = self.taken.names().iter().map(|name| format!("event-type={name}")).collect();
            format!(
                "it discards {discarded}, but its list of event types is as old as the backup. If a type was added \
                 since, name each type that it takes in {migrate}. If the list is \
                 right, add `{}` to {place}",
                keys.join(",")
            )
        };

        // With the file's list, the inbox discarded these before the restore too, so a backfill does no harm.
        Some(Question { text, blocks: !trusts_file })
    }
}
