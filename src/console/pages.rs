//! One module per page or form.

pub(super) mod actions;
pub(super) mod aggregate;
pub(super) mod audit;
pub(super) mod bulk;
pub(super) mod causes;
mod chain;
mod filter;
pub(super) mod holds;
pub(super) mod message;
pub(super) mod messages;
pub(super) mod overview;
pub(super) mod repair;
pub(super) mod replace;
pub(super) mod resend;
pub(super) mod resolve;
pub(super) mod search;
pub(super) mod sign_in;
pub(super) mod stop_waiting;
mod timeline;
