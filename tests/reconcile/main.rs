//! `outbox reconcile`, on databases that are filled without a queue.

mod command;
mod discarded;
mod failover;
mod filters;
mod fixture;
mod gates;
mod inbox;
mod left_out;
mod marks;
mod on_call;
mod producer;
mod receivers;
mod renewed;
mod repair;
mod reported;
mod retention;
mod running;
mod schedule;
mod short;
mod twins;
mod waiting;
