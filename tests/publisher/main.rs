//! What publishers do with a request, with its failures and with a queue that is not as it should be.

mod checking;
mod connecting;
mod contract;
mod durability;
mod fake;
mod faults;
mod filters;
mod preflight;
mod queues;
mod reaching;
#[path = "../cli/tls_server.rs"]
#[expect(dead_code, reason = "shared with the tests of the command line")]
mod tls_server;
mod topics;
mod webhook;
