//! What publishers do with a request, with its failures and with a queue that is not as it should be.

mod checking;
mod connecting;
mod contract;
mod durability;
mod faults;
mod filters;
mod preflight;
mod queues;
mod reaching;
mod topics;
mod webhook;
