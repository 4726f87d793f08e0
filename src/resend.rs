//! Sends done messages again: the code behind `outbox resend`.

mod copy;
mod debts;
mod draft;
mod error;
mod holds;
mod items;
mod lease;
mod publish;
pub(crate) mod records;
mod run;

pub(crate) use holds::{begin_resending, drop_resend_holds, hold_for_resends};
pub(crate) use records::{has_resends, purge_resends, resends, resent};

pub use crate::model::moment::Moment;
pub use draft::{Draft, Period, Preview, Purpose, Selection};
pub use error::ResendError;
pub use run::{Problem, Report, Run, Wait, cancel, unfinished};
