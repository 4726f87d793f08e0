//! How the commands, the console and the checks of a start word their results.

#[cfg(feature = "cli")]
pub(crate) mod calls;
pub(crate) mod consumers;
#[cfg(feature = "cli")]
pub(crate) mod contradictions;
#[cfg(feature = "cli")]
pub(crate) mod gaps;
#[cfg(feature = "cli")]
pub(crate) mod gates;
pub(crate) mod inbox;
#[cfg(feature = "cli")]
pub(crate) mod resend;
#[cfg(feature = "cli")]
pub(crate) mod retention;
pub(crate) mod sentence;
pub(crate) mod suggestion;
pub(crate) mod text;
#[cfg(feature = "cli")]
pub(crate) mod waits;
