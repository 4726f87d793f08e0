//! Sends done messages again: the code behind `outbox resend`.
//!
//! 1. Fill a [`Draft`], and show its [`Preview`].
//! 2. [`Draft::start`] audits it and returns its id.
//! 3. [`Run::acquire`] leases it, also after an interruption. Call [`Run::publish`] or [`Run::copy`],
//!    according to its [`Purpose`].
//!
//! [`cancel`] ends it from any process.

mod copy;
mod draft;
mod error;
mod publish;
mod run;
mod selection;

pub use draft::{Draft, Preview, Purpose};
pub use error::ResendError;
pub use run::{Problem, Report, Run, Wait, cancel, unfinished};
pub use selection::Selection;

pub use crate::model::moment::Moment;
