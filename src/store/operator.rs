//! What an operator changes. Each action is audited in its own transaction.

pub(super) mod answer;
pub(super) mod audit;
pub(super) mod hold;
pub(super) mod marks;
pub(super) mod recover;
pub(super) mod source;
