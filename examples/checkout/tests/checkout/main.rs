//! `DATABASE_URL` names a server on which each test can create its databases.

mod bad_day;
mod end_to_end;
mod incidents;
mod moving;
mod orders;
mod payments;
mod programs;
mod support;
