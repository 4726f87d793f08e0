//! A real `outbox run`, and what it answers over HTTP.

use std::io::Read as _;
use std::process::{Child, Stdio};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::queue::localstack;
use super::{Database, eventually, program};

/// An `outbox run`, and where it answers.
pub struct Running {
    child: Child,
    /// Its address and port.
    pub address: String,
}

impl Drop for Running {
    fn drop(&mut self) {
        let _gone = self.child.kill();
        let _reaped = self.child.wait();
    }
}

/// What came back.
#[derive(Debug)]
pub struct Answer {
    /// 200 and so on; 0: no answer.
    pub status: u16,
    /// Status line and headers, in small letters.
    pub head: String,
    /// The rest.
    pub body: String,
}

/// Sends a request as it is, and reads until the connection is closed.
pub async fn ask(address: &str, request: &str) -> Answer {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).await.unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or((text.as_str(), ""));
    let status = head.split(' ').nth(1).unwrap_or("0").parse().unwrap_or(0);
    Answer { status, head: head.to_lowercase(), body: body.to_owned() }
}

impl Running {
    /// A dispatcher of this database and queue, once it is ready: before, not all of its metrics are there.
    pub async fn start(database: &Database, queue_url: &str) -> Self {
        let log = std::env::temp_dir().join(format!("outbox-http-{:016x}.log", rand::random::<u64>()));
        let child = program::command()
            .args(["--json", "run", "--listen", "127.0.0.1:0", "--queue-url", queue_url, "--sample-interval", "100ms"])
            .env("DATABASE_URL", database.url())
            .env("AWS_ENDPOINT_URL", localstack())
            .stdout(Stdio::null())
            .stderr(std::fs::File::create(&log).unwrap())
            .spawn()
            .unwrap();
        let mut running = Self { child, address: String::new() };
        let listen = || {
            let mut text = String::new();
            std::fs::File::open(&log).unwrap().read_to_string(&mut text).unwrap();
            let told = text.split_once("\"listen\":\"").and_then(|(_, rest)| rest.split_once('"'));
            told.map(|(address, _)| address.to_owned())
        };
        eventually("it tells where it answers", || async { listen().is_some() }).await;
        running.address = listen().unwrap();
        std::fs::remove_file(&log).unwrap();
        eventually("it is ready", || async { running.get("/readyz").await.status == 200 }).await;
        eventually("it names its outbox", || async { running.metrics().await.contains("outbox_source_info{") }).await;
        running
    }

    /// One that may have to wait: answers from its begin on.
    pub async fn begin(database: &Database, args: &[&str]) -> Self {
        Self::command(database, &[&["run"], args].concat()).await
    }

    /// Like [`begin`](Self::begin), for `run` or `receive`.
    pub async fn command(database: &Database, args: &[&str]) -> Self {
        let address = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
        let child = program::command()
            .args(args)
            .args(["--listen", &address])
            .env("DATABASE_URL", database.url())
            .env("AWS_ENDPOINT_URL", localstack())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let running = Self { child, address };
        eventually("it answers", || async { TcpStream::connect(&running.address).await.is_ok() }).await;
        running
    }

    /// Of the process.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Asks for a path.
    pub async fn get(&self, path: &str) -> Answer {
        ask(&self.address, &format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n")).await
    }

    /// A scrape.
    pub async fn metrics(&self) -> String {
        let answer = self.get("/metrics").await;
        assert_eq!(answer.status, 200);
        answer.body
    }
}
