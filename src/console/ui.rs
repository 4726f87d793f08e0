//! The parts that pages are made of. maud escapes every interpolated value.

pub(super) mod diff;
pub(super) mod form;
pub(super) mod json;
pub(super) mod layout;
pub(super) mod link;
pub(super) mod plot;
pub(super) mod state;
pub(super) mod text;
pub(super) mod waits;
