//! The filters that select blocked heads.

use std::collections::BTreeSet;

use clap::Args;

use crate::cli::unordered;
use crate::config::input::name::Name;
use crate::config::input::values::{Span, bare, name};
use crate::display::text::{one_line, shortened};
use crate::inspect;
use crate::inspect::blocked::{self, Blocked, HeadState};
use crate::inspect::gates::{GateFilter, GateOrder};
use crate::model::gate_kind::GateKind;
use crate::model::outcome::without_response;
use crate::model::target::HoldKind;
use crate::store::{Store, StoreError};

const FILTERS: &str = "Filters";
const MAX_SUGGESTIONS: usize = 5;

/// Which blocked heads.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct FilterArgs {
    /// Of this aggregate, without its unordered messages
    #[arg(long, help_heading = FILTERS, value_name = "ID", value_parser = Name::parse)]
    aggregate: Option<Name>,
    /// Of this aggregate type
    #[arg(long, help_heading = FILTERS, value_name = "NAME", value_parser = Name::parse)]
    aggregate_type: Option<Name>,
    /// Whose head is of this event type
    #[arg(long, help_heading = FILTERS, value_name = "NAME", value_parser = Name::parse)]
    event_type: Option<Name>,
    /// Blocked heads with this cause, dead or not: its text, a kind of gate, or the hex key from `outbox blocked`
    #[arg(long, help_heading = FILTERS, value_name = "CAUSE", value_parser = name)]
    cause: Option<String>,
    /// Only gates: leave out the heads that are not dead
    #[arg(long, help_heading = FILTERS)]
    dead: bool,
    /// Whose head is older than this, for example 2h
    #[arg(long, help_heading = FILTERS, value_name = "DURATION", value_parser = Span::any)]
    older_than: Option<Span>,
}

impl FilterArgs {
    /// Whether no filter is given. `--dead` does not count, so that it cannot resolve every gate.
    pub(crate) fn is_empty(&self) -> bool {
        self.read(bare) == GateFilter::default()
    }

    /// Whether it selects blocked heads in any state, instead of gates.
    pub(crate) const fn has_cause(&self) -> bool {
        self.cause.is_some()
    }

    pub(crate) const fn only_dead(&self) -> bool {
        self.dead
    }

    /// Like [`blocked::select`], and applies `--dead`, for which the released [`GateFilter`] has no field.
    pub(crate) async fn heads(
        &self,
        store: &Store,
        filter: &GateFilter,
        include_behind: bool,
    ) -> Result<Vec<Blocked>, StoreError> {
        let mut heads = blocked::select(store, filter, include_behind).await?;
        heads.retain(|head| self.allows_state_of(head));
        Ok(heads)
    }

    /// The first `count` of those [`heads`](Self::heads) in an order.
    pub(crate) async fn first_heads(
        &self,
        store: &Store,
        filter: &GateFilter,
        order: GateOrder,
        count: usize,
    ) -> Result<Vec<Blocked>, StoreError> {
        blocked::first(store, order, count, |head| head.matches(filter) && self.allows_state_of(head)).await
    }

    fn allows_state_of(&self, head: &Blocked) -> bool {
        !self.dead || head.state == HeadState::Dead
    }

    /// Names lose surrounding whitespace and quotes, unless they exist exactly as typed.
    pub(crate) async fn filter(&self, store: &Store) -> Result<GateFilter, StoreError> {
        let mut filter = self.read(bare);
        for (kind, typed, name) in [
            (HoldKind::Aggregate, &self.aggregate, &mut filter.aggregate),
            (HoldKind::AggregateType, &self.aggregate_type, &mut filter.aggregate_type),
        ] {
            if let Some(typed) = typed {
                *name = Some(typed.resolve(kind, store).await?);
            }
        }
        if filter.aggregate.is_some() {
            unordered::warn_of_unsent(store, filter.aggregate.as_slice()).await?;
        }
        // A gate may be older than the messages that were searched above.
        let typed = self.read(|name| name);
        let by_names = GateFilter { fingerprint: None, older_than: None, ..typed.clone() };
        let is_gated = typed != filter && !inspect::gates(store, &by_names, GateOrder::OLDEST, 1).await?.is_empty();
        Ok(if is_gated { typed } else { filter })
    }

    /// Explains an empty selection, if `--cause` names one that nothing has.
    ///
    /// It gives the keys of similar ones, and never selects them: a command with the error of one message
    /// would otherwise resolve all others with that cause.
    pub(crate) async fn unknown_cause(&self, store: &Store) -> Result<Option<String>, StoreError> {
        let Some(typed) = &self.cause else { return Ok(None) };
        let heads = blocked::select(store, &GateFilter::default(), true).await?;
        let known: BTreeSet<_> = heads.iter().map(|head| &*head.cause).collect();
        if GateKind::from_code(typed).is_some() || known.iter().any(|cause| cause.is(typed)) {
            return Ok(None);
        }

        // A key consists of hex digits, which can also be letters of a word.
        let is_key = typed.len() == 8 && typed.bytes().all(|byte| byte.is_ascii_hexdigit());
        let similar =
            known.iter().filter(|cause| !is_key && cause.resembles(typed)).take(MAX_SUGGESTIONS).map(|cause| {
                // A response may quote a payload.
                format!("--cause {} ({})", cause.key(), shortened(&one_line(without_response(cause.text())), 100))
            });
        let similar: Vec<_> = similar.collect();
        Ok(Some(if similar.is_empty() {
            "no such cause exists: `outbox blocked --by-cause` lists all".to_owned()
        } else {
            format!("no cause has exactly this text: use its key, such as {}", similar.join(" or "))
        }))
    }

    fn read(&self, spelling: fn(&str) -> &str) -> GateFilter {
        let [aggregate, aggregate_type, event_type] = [&self.aggregate, &self.aggregate_type, &self.event_type]
            .map(|name| name.as_ref().map(|name| spelling(name.typed()).to_owned()));
        let (fingerprint, older_than) = (self.cause.clone(), self.older_than.map(|span| span.0));
        GateFilter { aggregate, aggregate_type, event_type, fingerprint, older_than }
    }
}
