//! `DATABASE_URL` names a server on which each test can create its databases.

mod end_to_end;
mod incidents;
mod orders;
mod payments;
mod support;
