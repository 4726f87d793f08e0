//! How the commands, the console and `outbox.toml` parse what an operator types.

#[cfg(feature = "cli")]
pub(crate) mod message_ref;
#[cfg(feature = "cli")]
pub(crate) mod name;
#[cfg(feature = "cli")]
pub(crate) mod payload;
pub(crate) mod time;
pub(crate) mod values;
