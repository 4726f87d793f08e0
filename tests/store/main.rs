//! What the store and its SQL do, on real PostgreSQL.

mod answers;
mod bounds;
mod check;
mod claim;
mod consumer;
mod content;
mod enqueue;
mod extend;
mod finalize;
mod gates;
mod history;
mod hold;
mod ids;
mod interleavings;
mod inversions;
mod migrations;
mod order_guard;
mod parking;
mod plans;
mod restore;
mod retention;
mod sample;
mod session;
mod source;
mod verify;
