//! `outbox console` over HTTP, against the real program.

mod access;
mod audit;
mod behind;
mod blocked;
mod bulk;
mod calls;
mod chain;
mod commands;
mod connections;
mod fixture;
mod holds;
mod input;
#[allow(dead_code, reason = "shared with the tests of the command line")]
#[path = "../cli/logins.rs"]
mod logins;
mod lookup;
mod losses;
mod messages;
mod order;
mod outages;
mod overview;
mod page;
mod predecessors;
mod prefix;
mod process;
mod proxy;
mod replace;
mod resend;
mod resolve;
mod roles;
mod system;
mod viewers;
mod waits;
