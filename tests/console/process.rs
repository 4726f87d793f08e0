//! A running console, and a client that sends exactly the headers and path that a test gives it.

use std::fmt::Write as _;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use serde_json::Value;
use test_support::eventually;
use test_support::queue::localstack;
use test_support::wait::Watchdog;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::page::{Form, Page};

const TIMEOUT: Duration = Duration::from_secs(40);
pub(crate) const PROXY: [&str; 4] = [
    "--public-url=https://outbox.example.com",
    "--operator-group=on-call",
    "--viewer-group=support",
    "--trusted-proxy=127.0.0.1",
];

/// Ends with its value.
pub(crate) struct Console {
    child: Child,
    pub(crate) address: String,
    /// Empty behind a proxy.
    pub(crate) token: String,
}

#[derive(Clone)]
pub(crate) struct Client {
    address: String,
    headers: Vec<(&'static str, String)>,
}

/// A program with only the test servers in its environment.
pub(crate) fn command(program: &str, url: &str) -> Command {
    let mut command = Command::new(program);
    command.env_clear().kill_on_drop(true).stdin(Stdio::null()).envs([
        ("DATABASE_URL", url),
        ("OUTBOX_BY", "local"),
        ("AWS_ENDPOINT_URL", &localstack()),
        ("AWS_REGION", "us-east-1"),
        ("AWS_ACCESS_KEY_ID", "test"),
        ("AWS_SECRET_ACCESS_KEY", "test"),
        ("AWS_EC2_METADATA_DISABLED", "true"),
    ]);
    command
}

impl Console {
    pub(crate) fn command(url: &str, args: &[&str]) -> Command {
        let mut command = command(test_support::program::path(), url);
        command.env("OUTBOX_CONSOLE_LISTEN", "127.0.0.1:0").args(["console", "--log=error"]).args(args);
        command
    }

    /// Waits until it has connected to every database.
    pub(crate) async fn start(url: &str, args: &[&str]) -> Self {
        let console = Self::spawn(&mut Self::command(url, args)).await;
        let client = if console.token.is_empty() { console.user("probe", "on-call") } else { console.client().await };
        let is_connected = || async { !client.get("/search?q=-").await.text().contains("Not searched") };
        eventually("it has connected", is_connected).await;
        console
    }

    pub(crate) async fn spawn(command: &mut Command) -> Self {
        let mut child = command.arg("--json").stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        timeout(TIMEOUT, BufReader::new(child.stdout.take().unwrap()).read_line(&mut line)).await.unwrap().unwrap();
        let started: Value = serde_json::from_str(&line).expect("the console starts");
        let token = started["url"].as_str().unwrap().split_once("token=").unwrap_or_default().1.to_owned();
        Self { child, address: started["address"].as_str().unwrap().to_owned(), token }
    }

    pub(crate) fn anonymous(&self) -> Client {
        let client = Client { address: self.address.clone(), headers: Vec::new() };
        client.with("Host", &self.address).with("Origin", &format!("http://{}", self.address))
    }

    /// A browser that has opened the printed link.
    pub(crate) async fn client(&self) -> Client {
        let response = self.anonymous().get(&format!("/?token={}", self.token)).await;
        self.anonymous().with("Cookie", response.header("set-cookie").unwrap().split(';').next().unwrap())
    }

    /// What a proxy sends for this user.
    pub(crate) fn user(&self, name: &str, groups: &str) -> Client {
        let client = self.anonymous().with("Host", "outbox.example.com").with("Origin", "https://outbox.example.com");
        client.with("X-Forwarded-User", name).with("X-Forwarded-Groups", groups)
    }

    pub(crate) async fn terminate(&mut self) -> ExitStatus {
        let id = self.child.id().unwrap().to_string();
        assert!(Command::new("kill").args(["-TERM", &id]).status().await.unwrap().success());
        timeout(TIMEOUT, self.child.wait()).await.expect("it exits on SIGTERM").unwrap()
    }
}

impl Client {
    pub(crate) fn without(&self, name: &str) -> Self {
        let mut client = self.clone();
        client.headers.retain(|header| header.0 != name);
        client
    }

    pub(crate) fn with(&self, name: &'static str, value: &str) -> Self {
        self.without(name).repeating(name, value)
    }

    pub(crate) fn repeating(mut self, name: &'static str, value: &str) -> Self {
        self.headers.push((name, value.to_owned()));
        self
    }

    /// HTTP/1.0, so that the body ends with the connection.
    pub(crate) async fn raw_response(&self, method: &str, path: &str, body: &str) -> String {
        let mut request = format!("{method} {path} HTTP/1.0\r\nContent-Length: {}\r\n", body.len());
        for (name, value) in &self.headers {
            write!(request, "{name}: {value}\r\n").unwrap();
        }
        write!(request, "Content-Type: application/x-www-form-urlencoded\r\n\r\n{body}").unwrap();
        let (mut stream, mut response) = (TcpStream::connect(&self.address).await.unwrap(), String::new());
        stream.write_all(request.as_bytes()).await.unwrap();
        timeout(TIMEOUT, stream.read_to_string(&mut response)).await.unwrap().unwrap();
        response
    }

    /// The console also responds outside of its random path, so tests can leave that out of their addresses.
    pub(crate) async fn send(&self, method: &str, path: &str, body: &str) -> Page {
        let response = self.raw_response(method, path, body).await;
        match response.find("/session-") {
            Some(at) => Page::parse(&response.replace(&response[at..at + "/session-".len() + 16], "")),
            None => Page::parse(&response),
        }
    }

    pub(crate) async fn get(&self, path: &str) -> Page {
        self.send("GET", path, "").await
    }

    pub(crate) async fn post(&self, form: &Form) -> Page {
        self.send("POST", &form.action, &form.encoded()).await
    }

    /// Posts the form, and follows its redirect.
    pub(crate) async fn submit(&self, form: &Form) -> Page {
        self.get(self.post(form).await.location()).await
    }

    /// Posts a form with a mistake. The response must have this error, and the form as it was filled in.
    pub(crate) async fn assert_form_stays(&self, form: &Form, error: &str) {
        let page = self.post(form).await;
        assert!([400, 422].contains(&page.status), "{}: {}", page.status, page.text());
        assert_eq!(page.has(error).form(form.path()).contents(), form.contents());
    }

    /// Reloads the page until it has this text.
    pub(crate) async fn until(&self, path: &str, part: &str) -> Page {
        let mut watchdog = Watchdog::new(TIMEOUT);
        loop {
            let page = self.get(path).await;
            if page.text().contains(part) || watchdog.has_expired().await {
                page.has(part);
                return page;
            }
            tokio::time::sleep(Duration::from_millis(25)).await;
        }
    }

    /// Submits a bulk action or resend. Returns its address and its confirmation form.
    pub(crate) async fn plan(&self, form: &Form) -> (String, Form) {
        let address = self.post(form).await.location().to_owned();
        let confirmation = self.until(&address, "to confirm").await.form("/action/confirm");
        (address, confirmation)
    }

    /// Plans an action, confirms this count, and waits for its end.
    pub(crate) async fn complete(&self, form: &Form, count: usize) -> Page {
        let (address, confirmation) = self.plan(form).await;
        self.post(&confirmation.with("count", &count.to_string())).await.is(303);
        self.until(&address, "See what is still blocked").await
    }
}
