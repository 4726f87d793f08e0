//! Each way to log in to AWS, on a stand-in for AWS: requests to SQS are signed with exactly what this way gave out.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use chrono::{DateTime, SecondsFormat, Utc};
use serde_json::json;
use tokio::task::JoinHandle;

use test_support::program::Outbox;
use test_support::sqs::Sqs;
use test_support::{Database, eventually, seed};

/// What every way gives out in the end.
const KEY: &str = "ASIAOFTHEROLE";
const SECRET: &str = "wJalrXUtnFEMI";
const SESSION: &str = "session/token+of=the/role";

const ROLE: &str = "arn:aws:iam::123456789012:role/dispatcher";
const NEVER: &str = "2099-01-01T00:00:00Z";

/// A request for credentials.
struct Asked {
    /// Method, path and query.
    line: String,
    headers: HeaderMap,
    body: String,
}

impl Asked {
    fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    /// Access key id and session token that it is signed with.
    fn signer(&self) -> (String, String) {
        let credential = self.header("authorization").split_once("Credential=").map_or("", |(_, rest)| rest);
        let key = credential.split('/').next().unwrap().to_owned();
        (key, self.header("x-amz-security-token").to_owned())
    }
}

/// SQS with one queue, and all services that give out credentials; it ends with its value.
struct Aws {
    endpoint: String,
    /// Who signed requests to SQS.
    signers: Arc<Mutex<BTreeSet<(String, String)>>>,
    server: JoinHandle<()>,
}

impl Aws {
    /// Gives out what `source` says, if the request is the right one.
    async fn start(source: impl Fn(&Asked) -> Option<String> + Clone + Send + Sync + 'static) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let signers = Arc::<Mutex<BTreeSet<_>>>::default();
        let seen = Arc::clone(&signers);
        let answer = async move |method: Method, uri: Uri, headers: HeaderMap, body: String| {
            let asked = Asked { line: format!("{method} {uri}"), headers, body };
            let Some(operation) = asked.header("x-amz-target").strip_prefix("AmazonSQS.") else {
                return source(&asked).map_or((StatusCode::FORBIDDEN, String::new()), |given| (StatusCode::OK, given));
            };
            seen.lock().unwrap().insert(asked.signer());
            if operation == "GetQueueAttributes" {
                (StatusCode::OK, json!({"Attributes": {"FifoQueue": "true"}}).to_string())
            } else {
                // `check` sends nothing else than what has to be refused
                (StatusCode::BAD_REQUEST, json!({"__type": "com.amazonaws.sqs#MissingParameter"}).to_string())
            }
        };
        let server = tokio::spawn(async { axum::serve(listener, Router::new().fallback(answer)).await.unwrap() });
        Self { endpoint, signers, server }
    }

    /// Runs `outbox check` with these variables, and with a home directory that has these files.
    async fn is_used_with(&self, variables: &[(&str, &str)], home: &Home) {
        let database = Database::new().await;
        let outbox = Outbox::on(&database)
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("AWS_ENDPOINT_URL", &self.endpoint)
            .env("AWS_REGION", "eu-west-1")
            .env("HOME", home.0.to_str().unwrap());
        let outbox = variables.iter().fold(outbox, |outbox, (name, value)| outbox.env(name, value));
        let ran = outbox.run(&["check", "--queue-url", &format!("{}/123456789012/orders.fifo", self.endpoint)]);
        assert_eq!(ran.code, 0, "{ran}");
        assert_eq!(*self.signers.lock().unwrap(), BTreeSet::from([(KEY.to_owned(), SESSION.to_owned())]));
    }
}

impl Drop for Aws {
    fn drop(&mut self) {
        self.server.abort();
    }
}

/// A home directory that is removed with this value.
struct Home(PathBuf);

impl Home {
    fn with(files: &[(&str, &str)]) -> Self {
        let home = Self(std::env::temp_dir().join(format!("outbox-test-home-{:016x}", rand::random::<u64>())));
        for (name, contents) in files {
            let path = home.0.join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, contents).unwrap();
        }
        home
    }

    fn path(&self, name: &str) -> String {
        self.0.join(name).to_str().unwrap().to_owned()
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0) {
            eprintln!("{} was left behind: {error}", self.0.display());
        }
    }
}

/// The reply of STS to this action.
fn sts(action: &str) -> String {
    format!(
        "<{action}Response><{action}Result><Credentials><AccessKeyId>{KEY}</AccessKeyId><SecretAccessKey>{SECRET}</SecretAccessKey>\
         <SessionToken>{SESSION}</SessionToken><Expiration>{NEVER}</Expiration></Credentials></{action}Result></{action}Response>"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_web_identity_is_exchanged_for_a_role_as_on_eks() {
    let aws = Aws::start(|asked| {
        let is_right =
            ["Action=AssumeRoleWithWebIdentity&", "role%2Fdispatcher", "WebIdentityToken=identity-of-the-pod"]
                .iter()
                .all(|part| asked.body.contains(part));
        is_right.then(|| sts("AssumeRoleWithWebIdentity"))
    })
    .await;
    let home = Home::with(&[("identity", "identity-of-the-pod")]);
    let file = home.path("identity");
    aws.is_used_with(&[("AWS_WEB_IDENTITY_TOKEN_FILE", &file), ("AWS_ROLE_ARN", ROLE)], &home).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_asks_the_agent_beside_it_as_with_eks_pod_identity() {
    let aws = Aws::start(|asked| {
        let is_right = asked.line == "GET /v1/credentials" && asked.header("authorization") == "identity-of-the-pod";
        let keys = json!({"AccessKeyId": KEY, "SecretAccessKey": SECRET, "Token": SESSION, "Expiration": NEVER});
        is_right.then(|| keys.to_string())
    })
    .await;
    let home = Home::with(&[("identity", "identity-of-the-pod")]);
    let (url, file) = (format!("{}/v1/credentials", aws.endpoint), home.path("identity"));
    let variables = [("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*url), ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &*file)];
    aws.is_used_with(&variables, &home).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_profile_of_aws_sso_login_is_taken() {
    let aws = Aws::start(|asked| {
        let is_right = asked.line.starts_with("GET /federation/credentials?")
            && asked.line.contains("role_name=dispatcher")
            && asked.header("x-amz-sso_bearer_token") == "who-logged-in";
        let keys = json!({"accessKeyId": KEY, "secretAccessKey": SECRET, "sessionToken": SESSION, "expiration": 4_070_908_800_000_u64});
        is_right.then(|| json!({"roleCredentials": keys}).to_string())
    })
    .await;
    let config = "[profile shop]\nsso_session = shop\nsso_account_id = 123456789012\nsso_role_name = dispatcher\n\
                  [sso-session shop]\nsso_region = eu-west-1\nsso_start_url = https://shop.invalid/start\n";
    // the SHA-1 of the session's name
    let cache = ".aws/sso/cache/5042d146667518a1a5017644946b8650aafca44c.json";
    let token = json!({"accessToken": "who-logged-in", "expiresAt": NEVER}).to_string();
    let home = Home::with(&[(".aws/config", config), (cache, &token)]);
    aws.is_used_with(&[("AWS_PROFILE", "shop")], &home).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_profile_of_aws_login_is_taken_and_its_keys_are_renewed() {
    // made for this test by `openssl ecparam -name prime256v1 -genkey -noout`: a renewal is signed with it
    let key = "-----BEGIN EC PRIVATE KEY-----\nMHcCAQEEIGv/G2YfApDN0Rv4pSAS0avtim7LMCRXzgIlObuVaeEvoAoGCCqGSM49\n\
               AwEHoUQDQgAE8mQiw3N7j4Hb7/QoNuJC65MG/b33Qo8ayJWTfeN+1+d7uIorI7ot\nfyOnJwebNS2HnhaJ2FNx6TEWpuQvb0kvGw==\n\
               -----END EC PRIVATE KEY-----\n";
    let aws = Aws::start(|asked| {
        let is_right = asked.line == "POST /v1/token"
            && !asked.header("dpop").is_empty()
            && asked.body.contains(r#""refreshToken":"who-logged-in""#);
        let keys = json!({"accessKeyId": KEY, "secretAccessKey": SECRET, "sessionToken": SESSION});
        let token = json!({"accessToken": keys, "tokenType": "aws_sigv4", "expiresIn": 900, "refreshToken": "next"});
        is_right.then(|| token.to_string())
    })
    .await;
    let config = "[profile shop]\nlogin_session = arn:aws:iam::123456789012:user/ann\n";
    // the SHA-256 of the session
    let cache = ".aws/login/cache/143b1fc18f5ca9bb89e81d9a77fe53029e237039039ccab734b6fb08284f7780.json";
    let ended = json!({
        "accessKeyId": "ASIAOFYESTERDAY", "secretAccessKey": "x", "sessionToken": "x", "accountId": "123456789012",
        "expiresAt": "2020-01-01T00:00:00Z",
    });
    let token = json!({
        "accessToken": ended, "tokenType": "aws_sigv4", "clientId": "arn:aws:signin:::devtools/same-device",
        "refreshToken": "who-logged-in", "dpopKey": key,
    });
    let home = Home::with(&[(".aws/config", config), (cache, &token.to_string())]);
    aws.is_used_with(&[("AWS_PROFILE", "shop")], &home).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_profile_assumes_a_role_with_the_keys_of_another_one() {
    let aws = Aws::start(|asked| {
        let is_right = asked.body.contains("Action=AssumeRole&") && asked.signer().0 == "AKIAOFTHEUSER";
        is_right.then(|| sts("AssumeRole"))
    })
    .await;
    let config = format!("[profile shop]\nrole_arn = {ROLE}\nsource_profile = user\n");
    let keys = "[user]\naws_access_key_id = AKIAOFTHEUSER\naws_secret_access_key = secret\n";
    let home = Home::with(&[(".aws/config", &config), (".aws/credentials", keys)]);
    aws.is_used_with(&[("AWS_PROFILE", "shop")], &home).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_profile_has_a_process_that_prints_keys() {
    let aws = Aws::start(|_| None).await;
    let keys = json!({"Version": 1, "AccessKeyId": KEY, "SecretAccessKey": SECRET, "SessionToken": SESSION, "Expiration": NEVER});
    let config = "[profile shop]\ncredential_process = cat \"$HOME/keys\"\n";
    let home = Home::with(&[(".aws/config", config), ("keys", &keys.to_string())]);
    aws.is_used_with(&[("AWS_PROFILE", "shop")], &home).await;
}

/// Dispatches one aggregate's messages, each of which needs a request, and asserts that they arrive. The agent of a
/// container gives out credentials that the SDK wants to renew at once. `delay` gets the number of each request to it.
async fn delivers_with_agent(delay: fn(usize) -> Duration) {
    let (database, sqs) = (Database::new().await, Sqs::start());
    let store = database.store().await;
    let ids = seed(&store, &[("a", "Paid"); 3]).await;

    let soon = sqlx::query_scalar::<_, DateTime<Utc>>("SELECT now() + interval '4 minutes'").fetch_one(store.pool());
    let expiration = soon.await.unwrap().to_rfc3339_opts(SecondsFormat::Secs, true);
    let keys = json!({"AccessKeyId": KEY, "SecretAccessKey": SECRET, "Token": SESSION, "Expiration": expiration});
    let requests = Arc::new(AtomicUsize::new(0));
    let respond = async move || {
        tokio::time::sleep(delay(requests.fetch_add(1, SeqCst))).await;
        keys.to_string()
    };

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let agent_url = format!("http://{}/v1/credentials", listener.local_addr().unwrap());
    let agent = tokio::spawn(async { axum::serve(listener, Router::new().fallback(respond)).await.unwrap() });

    let mut dispatcher = test_support::program::async_command();
    dispatcher.args(["run", "--listen=off", "--publish-timeout=2s", "--queue-url", &sqs.create("orders.fifo", &[])]);
    dispatcher.env_clear().envs([
        ("DATABASE_URL", database.url()),
        ("AWS_EC2_METADATA_DISABLED", "true"),
        ("AWS_ENDPOINT_URL", &sqs.endpoint()),
        ("AWS_REGION", "us-east-1"),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &agent_url),
        ("HOME", "/nowhere"),
    ]);
    let _running = dispatcher.stderr(Stdio::null()).spawn().unwrap();

    eventually("all have arrived", || async { sqs.delivered().get("a") == Some(&ids) }).await;
    agent.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn valid_credentials_are_used_while_their_source_hangs() {
    delivers_with_agent(|request| if request == 0 { Duration::ZERO } else { Duration::from_hours(1) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_of_credentials_may_take_longer_than_a_request() {
    delivers_with_agent(|_| Duration::from_secs(2)).await;
}
