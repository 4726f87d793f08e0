//! How the commands and the console word their results.

pub(crate) mod consumers;
pub(crate) mod contradictions;
pub(crate) mod gaps;
pub(crate) mod gates;
pub(crate) mod inbox;
pub(crate) mod resend;
pub(crate) mod sentence;
pub(crate) mod suggestion;
pub(crate) mod text;
