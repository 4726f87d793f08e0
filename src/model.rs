//! Types and rules without I/O, shared by the store, the dispatcher and the publishers.

pub(crate) mod backoff;
pub(crate) mod bottleneck;
pub(crate) mod cause;
pub(crate) mod check;
pub(crate) mod error_code;
pub(crate) mod event_type;
pub(crate) mod fingerprint;
pub(crate) mod gate_kind;
pub(crate) mod listen;
pub(crate) mod locator;
pub(crate) mod moment;
pub(crate) mod outcome;
pub(crate) mod publish_error;
pub(crate) mod server;
pub(crate) mod setting;
pub(crate) mod shell;
pub(crate) mod target;
pub(crate) mod trace;
pub(crate) mod unordered;
pub(crate) mod url_secrets;
pub(crate) mod user_text;
pub(crate) mod warning;
