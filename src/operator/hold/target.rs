//! Placing and releasing holds by the names that operators type.

use chrono::{DateTime, Utc};

use super::{HoldError, has_messages, hold, release_hold};
use crate::inbox::handler;
use crate::model::target::HoldKind;
use crate::operator::error::OperatorError;
use crate::operator::moves::shard;
use crate::publisher::Destination;
use crate::registry;
use crate::store::Store;
use crate::transport::{Kind, WEBHOOK_PREFIX};

/// Minimum Jaro-Winkler similarity of a suggested name.
const MIN_SIMILARITY: f64 = 0.9;
const MAX_SUGGESTIONS: usize = 3;

/// An aggregate, aggregate type or destination to hold or release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HoldTarget {
    kind: HoldKind,
    name: String,
    /// Earlier releases stored a hold on a queue under the input as typed.
    input: String,
    /// The input before whitespace and quotes were stripped, if it had any.
    verbatim: Option<String>,
    held_at: Option<DateTime<Utc>>,
    abandons_move: bool,
}

impl HoldTarget {
    /// Names a target. A destination may be given by name, URL or ARN.
    ///
    /// # Errors
    /// The name is empty.
    pub fn new(kind: HoldKind, input: &str) -> Result<Self, OperatorError> {
        let name = if kind == HoldKind::Queue { destination_name(input) } else { input.to_owned() };
        if name.trim().is_empty() {
            return Err(OperatorError::EmptyName);
        }
        Ok(Self { kind, name, input: input.to_owned(), verbatim: None, held_at: None, abandons_move: false })
    }

    /// Records the name before whitespace and quotes were stripped. They may be part of it.
    #[must_use]
    pub(crate) fn typed_as(self, verbatim: &str) -> Self {
        Self { verbatim: (verbatim != self.input).then(|| verbatim.to_owned()), ..self }
    }

    /// Restricts [`unhold`](Self::unhold) to the hold that was placed at this time.
    #[must_use]
    pub fn expecting(self, held_at: DateTime<Utc>) -> Self {
        Self { held_at: Some(held_at), ..self }
    }

    /// Lets [`unhold`](Self::unhold) release the hold of a move between shards, at the risk of order.
    #[must_use]
    pub fn abandoning_move(self) -> Self {
        Self { abandons_move: true, ..self }
    }

    /// The kind of target.
    #[must_use]
    pub const fn kind(&self) -> HoldKind {
        self.kind
    }

    /// The name under which a hold is stored.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Places a hold. Rejects unknown names, because a typo would silently hold nothing. Any queue
    /// is accepted until a dispatcher has reported one, which those of version 0.1.0 never do.
    ///
    /// # Errors
    /// The target is unknown or already held, or the database failed.
    pub async fn hold(&self, store: &Store, by: &str, reason: &str) -> Result<(), OperatorError> {
        self.reject_event_type()?;

        let known = registry::known(store, self.kind, &self.name).await?;
        let can_verify = self.kind != HoldKind::Queue || !known.is_empty();
        if can_verify && !known.contains(&self.name) {
            let suggestions = similar(&self.name, known);
            return Err(OperatorError::UnknownName { kind: self.kind, name: self.name.clone(), suggestions });
        }
        self.hold_in_advance(store, by, reason).await
    }

    /// Places a hold even if the name is not known yet.
    ///
    /// # Errors
    /// The target is already held or names one event type of a handler, or the database failed.
    pub async fn hold_in_advance(&self, store: &Store, by: &str, reason: &str) -> Result<(), OperatorError> {
        self.reject_event_type()?;
        Ok(hold(store, self.kind, &self.name, by, reason).await?)
    }

    /// `outbox status` names the destination of one event type, but a hold on that name would stop nothing.
    fn reject_event_type(&self) -> Result<(), OperatorError> {
        match self.input.split_once(':') {
            Some((handler::DESTINATION, event_type)) if self.kind == HoldKind::Queue => {
                Err(OperatorError::HoldOfEventType { event_type: event_type.to_owned() })
            }
            _ => Ok(()),
        }
    }

    /// Releases the hold, and returns the name under which it was stored.
    ///
    /// # Errors
    /// The target is not held, a move holds it, or the database failed.
    pub async fn unhold(&self, store: &Store, by: &str, reason: Option<&str>) -> Result<&str, OperatorError> {
        if self.kind == HoldKind::Aggregate && !self.abandons_move {
            let names: Vec<_> = self.verbatim.iter().chain([&self.name]).cloned().collect();
            if shard::is_held_by_move(store, &names).await? {
                return Err(OperatorError::Moving);
            }
        }
        if let Some(name) = &self.verbatim {
            match release_hold(store, self.kind, name, self.held_at, by, reason).await {
                Ok(_) => return Ok(name),
                // A repeated command must not release the hold on a different, similar name.
                Err(HoldError::NotHeld { .. }) if !has_messages(store, self.kind, name).await? => {}
                Err(error) => return Err(error.into()),
            }
        }
        match release_hold(store, self.kind, &self.name, self.held_at, by, reason).await {
            Ok(_) => Ok(&self.name),
            Err(HoldError::NotHeld { .. }) if self.input != self.name => {
                release_hold(store, self.kind, &self.input, self.held_at, by, reason).await?;
                Ok(&self.input)
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// The last segment of a URL or ARN, prefixed with `sns:` for a topic. A webhook is given by its
/// name or as `webhook:URL`.
fn destination_name(input: &str) -> String {
    #[cfg(feature = "webhook")]
    if let Some(Ok(webhook)) = input.trim().strip_prefix(WEBHOOK_PREFIX).map(crate::transport::webhook::destination) {
        return webhook.label().to_owned();
    }
    let destination = Destination::new(input.trim().trim_end_matches('/'));
    let label = destination.label();
    // A queue's ARN starts as a topic's does.
    let has_prefix = label.starts_with("sns:") || Kind::of(label).is_some_and(|kind| kind != Kind::Sns);
    if has_prefix { label } else { label.rsplit(':').next().unwrap_or_default() }.to_owned()
}

/// The known names that resemble `name`, best match first.
fn similar(name: &str, known: Vec<String>) -> Vec<String> {
    let normalize = |text: &str| text.trim().to_lowercase();
    let scored = known.into_iter().map(|known| (strsim::jaro_winkler(&normalize(name), &normalize(&known)), known));
    let mut similar: Vec<_> = scored.filter(|(score, _)| *score >= MIN_SIMILARITY).collect();
    similar.sort_by(|(a, a_name), (b, b_name)| b.total_cmp(a).then_with(|| a_name.cmp(b_name)));
    similar.into_iter().take(MAX_SUGGESTIONS).map(|(_, name)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_named_by_its_name_its_url_or_its_arn() {
        let queue_name = |text| HoldTarget::new(HoldKind::Queue, text).map(|target| target.name).map_err(drop);
        for text in [
            "orders.fifo",
            " orders.fifo ",
            "https://sqs.eu-west-1.amazonaws.com/123456789012/orders.fifo",
            "http://127.0.0.1:4566/000000000000/orders.fifo/",
            "arn:aws:sqs:eu-west-1:123456789012:orders.fifo",
        ] {
            assert_eq!(queue_name(text), Ok("orders.fifo".to_owned()), "{text}");
        }
        for text in ["sns:orders.fifo", "arn:aws:sns:eu-west-1:123456789012:orders.fifo"] {
            assert_eq!(queue_name(text), Ok("sns:orders.fifo".to_owned()), "{text}");
        }
        assert!(queue_name(" ").is_err() && queue_name("/").is_err());
    }

    #[test]
    fn only_similar_names_are_suggested() {
        let known = ["order", "payment", "hv-orders.fifo", "payments.fifo"].map(str::to_owned);
        for (name, meant) in [
            ("Order", "order"),
            ("order ", "order"),
            ("hv-orders", "hv-orders.fifo"),
            ("paymnet", "payment"),
            ("refund", ""),
        ] {
            assert_eq!(similar(name, known.to_vec()).join(" "), meant, "{name}");
        }
    }
}
