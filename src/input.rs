//! How the commands and the console parse what an operator types.

pub(crate) mod encoding;
pub(crate) mod message_ref;
pub(crate) mod name;
pub(crate) mod payload;
pub(crate) mod time;
pub(crate) mod values;
