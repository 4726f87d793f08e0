//! Kafka at both ends, on the broker of `localstack/up --with-kafka`.

mod checking;
mod fixture;
mod identity;
#[path = "../inbox/fixture.rs"]
#[expect(dead_code, reason = "shared with the tests of the inbox")]
mod inbox;
mod library;
mod oauth;
mod positions;
mod receiving;
mod security;
mod sending;
mod stalls;
