//! One module per subcommand.

pub(crate) mod adopt;
pub(crate) mod audit;
pub(crate) mod check;
pub(crate) mod consumer;
pub(crate) mod enqueue;
pub(crate) mod erase;
pub(crate) mod gates;
pub(crate) mod history;
pub(crate) mod hold;
pub(crate) mod holds;
pub(crate) mod migrate;
pub(crate) mod purge;
pub(crate) mod receive;
pub(crate) mod reconcile;
pub(crate) mod recover;
pub(crate) mod replace;
pub(crate) mod resend;
pub(crate) mod retry;
pub(crate) mod run;
pub(crate) mod show;
pub(crate) mod skip;
pub(crate) mod source;
pub(crate) mod status;
pub(crate) mod unhold;
pub(crate) mod verify;
