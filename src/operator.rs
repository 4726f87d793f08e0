//! Operator actions: resolve gates, erase data, and place or release holds.
//!
//! This is the code behind `outbox retry`, `replace`, `skip`, `erase`, `hold` and `unhold`. A front
//! end only collects input, asks for confirmation and shows the result.
//!
//! * One message: [`Action::preview`] and [`Action::apply`], then optionally [`wait_until_sent`].
//! * Many: [`Plan::new`] for gates or [`Plan::by_cause`], then [`Plan::execute`].
//! * Personal data: [`view`] and [`Erasure`].
//! * Holds: [`HoldTarget`].
//! * Sent messages: [`resend`].
//!
//! Results and errors contain names and error messages from the database. Escape them for the
//! terminal or page that shows them.

mod action;
mod bulk;
mod calls;
mod erase;
mod error;
pub(crate) mod hold;
mod late;
pub(crate) mod moves;
mod obstacle;
pub(crate) mod overrides;
pub(crate) mod recover;
mod reorder;
pub(crate) mod replacement;
pub(crate) mod resolution;
mod single;
#[cfg(feature = "cli")]
pub(crate) mod stop_waiting;
#[cfg(feature = "cli")]
pub(crate) mod unskip;
mod view;
mod wait;

pub(crate) use hold::{has_messages, holds, holds_from, stored_aggregates};
#[cfg(feature = "cli")]
pub(crate) use obstacle::may_have_arrived;
pub(crate) use recover::recover;
pub(crate) use resolution::{can_skip, replaced_contents};

pub use action::Action;
pub use bulk::{Plan, Progress, Stopped};
pub use calls::CallDecision;
pub use erase::{EraseTarget, Erased, Erasure};
pub use error::OperatorError;
pub use hold::target::HoldTarget;
pub use obstacle::{Obstacle, Risk};
pub use overrides::OverridableGate;
pub use reorder::{Moved, OrderObstacle, OrderRefused, Reordered};
pub use single::{Applied, Preview};
pub use view::{Viewed, view};
pub use wait::{Delay, NotSent, Waited, wait_until_sent};

/// Sends done messages again: the code behind `outbox resend`.
///
/// 1. Fill a [`Draft`](resend::Draft), and show its [`Preview`](resend::Preview).
/// 2. [`Draft::start`](resend::Draft::start) audits it and returns its id.
/// 3. [`Run::acquire`](resend::Run::acquire) leases it, also after an interruption. Call
///    [`Run::publish`](resend::Run::publish) or [`Run::copy`](resend::Run::copy),
///    according to its [`Purpose`](resend::Purpose).
///
/// [`cancel`](resend::cancel) ends it from any process.
pub mod resend {
    #[doc(inline)]
    pub use crate::repair::resend::*;
}
