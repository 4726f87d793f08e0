//! Sends done messages again: the code behind `outbox resend`.
//!
//! A resend stores its selection, and then works through it under a fenced lease, so it can resume
//! anywhere. One advisory lock serializes changes to resends and their holds.
//!
//! It never updates an original. Setting a row back to `pending` would overwrite its first delivery,
//! and send it to every subscriber.

mod copy;
mod debts;
mod draft;
mod error;
mod holds;
mod items;
mod lease;
mod publish;
pub(crate) mod records;
#[cfg(feature = "cli")]
pub(crate) mod reopen;
mod run;
mod scan;

pub(crate) use holds::{begin_resending, drop_resend_holds, hold_for_resends};
pub(crate) use records::{has_resends, purge_resends, resends, resent};

pub use crate::model::moment::Moment;
pub use draft::{Draft, Period, Preview, Purpose, Selection};
pub use error::ResendError;
pub use run::{Problem, Report, Run, Wait, cancel, unfinished};
