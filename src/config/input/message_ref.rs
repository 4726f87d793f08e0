//! A message on the command line: its row id or, in an inbox, the id that its producer knows.

use anyhow::bail;

use super::values::{bare, message_id};
use crate::display::inbox::identity;
use crate::message::MessageId;
use crate::store::{Store, StoreError};
use crate::{inbox, inspect};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MessageRef {
    /// `17`: a row id, unless it could be mistaken for a producer's.
    Number(MessageId),
    /// `row:17`
    Row(MessageId),
    /// `SOURCE/17`, or `/17` for any source.
    Producer { source: Option<String>, id: String },
}

impl MessageRef {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        // An id can end with a slash. The search tries the other places of the separator too.
        let halves = if bare(text).ends_with('/') { bare(text).split_once('/') } else { bare(text).rsplit_once('/') };
        match (halves, bare(text).strip_prefix("row:")) {
            (Some((_, "")), _) => Err("expected the producer's id after the slash, as in SOURCE/17".to_owned()),
            (Some((source, id)), _) => {
                Ok(Self::Producer { source: (!source.is_empty()).then(|| source.to_owned()), id: id.to_owned() })
            }
            (None, Some(id)) => message_id(id).map(Self::Row),
            (None, None) => message_id(text).map(Self::Number),
        }
    }

    /// Every row that a search for this text could mean. In an inbox, any text can be a producer's id.
    #[cfg(feature = "console")]
    pub(crate) async fn search(text: &str, store: &Store, is_inbox: bool) -> Result<Vec<MessageId>, StoreError> {
        let (row, source, id) = match Self::parse(text) {
            Ok(Self::Row(id)) => return Ok(vec![inbox::current_id(store, id).await?]),
            Ok(Self::Number(id)) => (Some(id), None, bare(text).trim_start_matches(['#', '\'']).to_owned()),
            Ok(Self::Producer { source, id }) => (None, source, id),
            Err(_) => (None, None, bare(text).to_owned()),
        };
        let mut received =
            if is_inbox { inbox::find_received(store, source.as_deref(), &id).await? } else { Vec::new() };
        if is_inbox && received.is_empty() && source.is_some() {
            received = inbox::find_received(store, None, bare(text)).await?;
        }
        Ok(row.into_iter().chain(received.iter().map(|receipt| receipt.message_id)).collect())
    }

    /// Whether this outbox or inbox has the message. A number counts as a row id.
    pub(crate) async fn is_in(&self, store: &Store) -> Result<bool, StoreError> {
        match self {
            Self::Number(id) | Self::Row(id) => {
                let id = inbox::current_id(store, *id).await?;
                Ok(inspect::show(store, id).await?.is_some())
            }
            Self::Producer { source, id } => Ok(!inbox::find_received(store, source.as_deref(), id).await?.is_empty()),
        }
    }

    /// The row id, which a late message may have changed. Fails if more than one message could be meant.
    pub(crate) async fn resolve(&self, store: &Store) -> anyhow::Result<MessageId> {
        match self {
            Self::Row(id) => Ok(inbox::current_id(store, *id).await?),
            Self::Number(id) if !inbox::is_inbox(store).await? => Ok(*id),
            Self::Number(id) => {
                let found = inbox::find_received(store, None, &id.to_string()).await?;
                let row = inbox::current_id(store, *id).await?;
                let Some(other) = found.iter().find(|receipt| receipt.message_id != row) else { return Ok(row) };
                bail!(
                    "{id} is a producer's id in this inbox: write {} for that message, or row:{id} for a row id",
                    identity(other)
                )
            }
            Self::Producer { .. } if !inbox::is_inbox(store).await? => {
                bail!("only an inbox has ids of the form SOURCE/ID: select it with --schema, or pass a row id")
            }
            Self::Producer { source, id } => match &inbox::find_received(store, source.as_deref(), id).await?[..] {
                [] => bail!("no such message was received, or its record has expired: see `outbox history AGGREGATE`"),
                [only] => Ok(only.message_id),
                several => {
                    let rows: Vec<_> =
                        several.iter().map(|one| format!("row:{} ({})", one.message_id, identity(one))).collect();
                    bail!("{} messages have this producer's id: choose one of {}", rows.len(), rows.join(", "))
                }
            },
        }
    }
}

#[cfg(test)]
mod properties {
    use proptest::prelude::*;
    use test_support::mutation::mutated_text;

    use super::*;

    proptest! {
        #[test]
        fn a_pasted_reference_means_the_same(
            id in 1..=MessageId::MAX, source in "[a-z:/-]{0,9}", space in "[ \t\n]?", quote in "\"?", mark in "[#']?",
        ) {
            let parse = |text: String| MessageRef::parse(&format!("{space}{quote}{text}{quote}{space}"));
            prop_assert_eq!(parse(format!("{mark}{id}")), Ok(MessageRef::Number(id)));
            prop_assert_eq!(parse(format!("row:{id}")), Ok(MessageRef::Row(id)));
            let text = format!("{source}/{id}");
            let source = Some(source).filter(|source| !source.is_empty());
            prop_assert_eq!(parse(text), Ok(MessageRef::Producer { source, id: id.to_string() }));
        }

        #[test]
        fn a_damaged_reference_keeps_its_written_id(text in mutated_text(&["17", "row:17", "shop/17"])) {
            match MessageRef::parse(&text) {
                Ok(MessageRef::Number(id) | MessageRef::Row(id)) => {
                    let digits: String = text.chars().filter(char::is_ascii_digit).collect();
                    prop_assert!(id > 0 && digits.trim_start_matches('0') == id.to_string());
                }
                Ok(MessageRef::Producer { id, .. }) => prop_assert!(!id.is_empty() && text.contains(&id)),
                Err(_) => {}
            }
        }
    }
}
