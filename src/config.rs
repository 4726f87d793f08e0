//! The settings of a dispatcher.

// Beside those, this folder has the ways to state settings: the options of the commands, and `outbox.toml`, whose
// keys they are.

pub(crate) mod dispatcher;
#[cfg(feature = "config-file")]
pub(crate) mod input;
#[cfg(feature = "config-file")]
pub(crate) mod options;
#[cfg(feature = "config-file")]
pub(crate) mod system;

pub use self::dispatcher::{ConfigError, DispatcherConfig};
pub use crate::model::backoff::Backoff;
pub use crate::model::outcome::Patience;
