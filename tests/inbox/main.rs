//! The inbox: its SQL functions, the receiver and the commands.

mod applying;
mod commands;
mod content;
mod fixture;
mod identity;
mod installing;
#[path = "../cli/outbox.rs"]
#[expect(dead_code, reason = "shared with the tests of the command line")]
mod outbox;
mod receiver;
