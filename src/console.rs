//! `outbox console`: a server-rendered front end to the library code behind the commands.
//!
//! A request passes `access`, then a handler in `pages`, whose result `ui` wraps in the layout.
//! `connection` keeps each database's state, and `jobs` runs what outlives a request.

pub(crate) mod access;
pub(crate) mod app;
mod cache;
mod command;
pub(crate) mod connection;
pub(crate) mod declared;
mod extract;
mod failure;
pub(crate) mod jobs;
mod pages;
pub(crate) mod server;
mod ui;
