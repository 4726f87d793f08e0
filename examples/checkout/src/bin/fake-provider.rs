//! Stands in for the payment provider. `PUT /outage` takes it down, and `DELETE /outage` brings it back.
//! `PUT /latency/2000` makes each request take 2 s.

use checkout::fake_provider::FakeProvider;
use checkout::process::{serve, var};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().init();
    let provider = FakeProvider::default();
    provider.books().webhook_url = var("PAYMENTS_API").ok().map(|address| format!("http://{address}/webhook"));
    serve(var("PROVIDER_API")?, provider.api()).await
}
