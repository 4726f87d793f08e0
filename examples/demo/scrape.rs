//! A few lines of what a dispatcher serves to Prometheus.

use std::fmt;

use anyhow::{Context as _, Result};
use serde::Serialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const SHOWN: [&str; 5] = [
    "outbox_claimed_total ",
    "outbox_outcomes_total{class=\"published\"} ",
    "outbox_claim_duration_seconds_count ",
    "outbox_claim_duration_seconds_sum ",
    "outbox_order_inversions_total ",
];

#[derive(Serialize)]
pub(crate) struct Scrape {
    process: String,
    lines: Vec<String>,
}

impl Scrape {
    pub(crate) async fn of(process: &str, address: &str) -> Result<Self> {
        let response = get_metrics(address).await.with_context(|| format!("cannot scrape {process} at {address}"))?;
        let line_of = |series| {
            let line = response.lines().find(|line| line.starts_with(series));
            line.map(str::to_owned).with_context(|| format!("{process} does not export {series}"))
        };
        Ok(Self { process: process.to_owned(), lines: SHOWN.into_iter().map(line_of).collect::<Result<_>>()? })
    }
}

async fn get_metrics(address: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

impl fmt::Display for Scrape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "From /metrics of {}, which survived:", self.process)?;
        self.lines.iter().try_for_each(|line| write!(f, "\n  {line}"))
    }
}
