//! Starts the example's programs, with queues on the LocalStack at `AWS_ENDPOINT_URL`.

use std::process::Stdio;

use serde_json::{Value, json};
use sqlx::{ConnectOptions as _, PgPool};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::support::{Result, TIMEOUT, http};

pub const ORDERS: &str = env!("CARGO_BIN_EXE_orders");
pub const PAYMENTS: &str = env!("CARGO_BIN_EXE_payments");
pub const ANY_PORT: &str = "127.0.0.1:0";

/// Migrates orders and payments, which have these databases and queues. Returns their environment.
pub async fn migrated_shop(
    databases: [&PgPool; 2],
    queues: &[String; 2],
    provider_url: String,
) -> Result<Vec<(&'static str, String)>> {
    let environment = vec![
        ("ORDERS_DATABASE_URL", databases[0].connect_options().to_url_lossy().into()),
        ("PAYMENTS_DATABASE_URL", databases[1].connect_options().to_url_lossy().into()),
        ("ORDERS_QUEUE_URL", queues[0].clone()),
        ("PAYMENTS_QUEUE_URL", queues[1].clone()),
        ("PROVIDER_URL", provider_url),
        ("ORDERS_API", ANY_PORT.into()),
        ("ORDERS_METRICS", ANY_PORT.into()),
        ("PAYMENTS_API", ANY_PORT.into()),
        ("PAYMENTS_METRICS", ANY_PORT.into()),
    ];

    for path in [ORDERS, PAYMENTS] {
        let migrated = Command::new(path).arg("migrate").envs(environment.clone()).output().await?;
        assert!(migrated.status.success(), "{migrated:?}");
    }
    Ok(environment)
}

pub struct Program {
    child: Child,
    log: watch::Receiver<Vec<String>>,
}

impl Program {
    pub fn start(path: &str, environment: &[(&str, String)]) -> Result<Self> {
        let mut command = Command::new(path);
        command.envs(environment.iter().cloned()).env("NO_COLOR", "1");
        let mut child = command.stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let (sender, log) = watch::channel(Vec::new());
        tokio::spawn(async move {
            while let Ok(Some(line)) = lines.next_line().await {
                println!("{line}");
                sender.send_modify(|log| log.push(line));
            }
        });
        Ok(Self { child, log })
    }

    /// Waits for the log line with this text.
    pub async fn line(&self, text: &str) -> Result<String> {
        let find = |log: &[String]| log.iter().find(|line| line.contains(text)).cloned();
        let mut log = self.log.clone();
        Ok(find(&timeout(TIMEOUT, log.wait_for(|log| find(log).is_some())).await??).unwrap())
    }

    /// The address in that line.
    pub async fn url(&self, text: &str) -> Result<String> {
        Ok(format!("http://{}", self.line(text).await?.split_once("address=").unwrap().1))
    }

    pub async fn terminate(mut self) -> Result {
        Command::new("kill").arg(self.child.id().unwrap().to_string()).status().await?;
        let status = timeout(TIMEOUT, self.child.wait()).await??;
        assert!(status.success(), "after SIGTERM: {status}");
        Ok(())
    }
}

pub async fn create_queue(name: &str) -> Result<String> {
    let name = format!("checkout-{name}-{}.fifo", std::process::id());
    let created = sqs("CreateQueue", json!({ "QueueName": name, "Attributes": { "FifoQueue": "true" } })).await?;
    Ok(serde_json::from_str::<Value>(&created)?["QueueUrl"].as_str().unwrap().to_owned())
}

/// LocalStack needs no signature.
pub async fn sqs(action: &str, body: Value) -> Result<String> {
    let request = http()
        .post(std::env::var("AWS_ENDPOINT_URL").expect("run `make up && . localstack/env`"))
        .header("x-amz-target", format!("AmazonSQS.{action}"))
        .header("content-type", "application/x-amz-json-1.0");
    Ok(request.body(body.to_string()).send().await?.error_for_status()?.text().await?)
}
