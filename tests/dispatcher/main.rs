//! Whole dispatchers on real PostgreSQL: what they publish, in which order, and what they do while something is down.

mod batches;
mod breaker;
mod function;
mod group_batching;
mod handlers;
mod lanes;
mod leases;
mod links;
mod outage;
mod pipeline;
mod readiness;
mod routes;
mod wakeup;
