//! What the command line and the console share: how input is parsed, and how results are worded.

pub(crate) mod contradictions;
pub(crate) mod encoding;
pub(crate) mod gaps;
pub(crate) mod inbox;
pub(crate) mod message_ref;
pub(crate) mod name;
pub(crate) mod payload;
pub(crate) mod resend;
pub(crate) mod sentence;
pub(crate) mod text;
pub(crate) mod time;
pub(crate) mod values;
