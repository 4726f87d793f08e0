//! `outbox resend`: the command and its library.

mod again;
mod fixture;
mod holds;
#[path = "../inbox/fixture.rs"]
#[expect(dead_code, reason = "shared with the tests of the inbox")]
mod inbox;
#[path = "../cli/logins.rs"]
#[expect(dead_code, reason = "shared with the tests of the command line")]
mod logins;
mod missing;
mod moves;
mod records;
mod resuming;
mod selecting;
mod sources;
