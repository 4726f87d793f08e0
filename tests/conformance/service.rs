//! Rust's service for the conformance suite. README.md describes it.

mod service {
    mod changes;
    pub(crate) mod contract;
    mod events;
    pub(crate) mod handler;
    mod producing;
    pub(crate) mod typed;
    mod vectors;
}

#[tokio::main]
async fn main() -> Result<(), service::contract::Failure> {
    #[cfg(feature = "cli")]
    tracing_subscriber::fmt().with_ansi(false).init();
    let url = std::env::var("DATABASE_URL")?;
    let handler_schema = std::env::var("HANDLER_SCHEMA")?;
    match std::env::args().nth(1).as_deref() {
        Some("service") => Box::pin(service::typed::run(&url, &handler_schema)).await,
        Some("handler") => Box::pin(service::handler::run(url, &handler_schema)).await,
        _ => Err("name the adapter: `service` or `handler`".into()),
    }
}
