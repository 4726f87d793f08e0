//! Connections: URLs, credentials, poolers, sessions and query timeouts.

pub(super) mod line;
pub(super) mod login;
pub(super) mod pooler;
pub(super) mod session;
pub(super) mod url;
