//! `outbox reconcile`, on databases that are filled without a queue.

mod command;
mod discarded;
mod fixture;
mod inbox;
mod marks;
mod on_call;
mod producer;
mod renewed;
mod repair;
mod reported;
mod retention;
mod running;
mod schedule;
mod short;
mod twins;
mod waiting;
