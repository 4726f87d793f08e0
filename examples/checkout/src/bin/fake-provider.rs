//! Stands in for the payment provider. `PUT /outage` takes it down, and `DELETE /outage` brings it back.
//! `PUT /latency/2000` makes each request take 2 s.

use checkout::fake_provider::FakeProvider;
use checkout::process::{serve, var};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().init();
    serve(var("PROVIDER_API")?, FakeProvider::default().api()).await
}
