//! Connections: URLs, credentials, poolers, sessions and query timeouts.

pub(super) mod executor;
pub(super) mod login;
pub(super) mod pool;
pub(super) mod pooler;
mod schema;
pub(super) mod session;
pub(super) mod url;
