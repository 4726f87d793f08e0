//! TLS, SASL and permissions. A broker in Docker has none of them.

use ordered_outbox::NewMessage;
use test_support::handler::{Handler, Reply};
use test_support::program::{Outbox, TempFile};
use test_support::{eventually, rows, seed};

use crate::checking::found;
use crate::fixture::{Pipeline, variable};
use crate::inbox::assert_has;

pub(crate) const SEND: &str = "--queue-url=kafka:TOPIC";

pub(crate) async fn secure() -> Option<Pipeline> {
    if std::env::var_os("KAFKA_FILES").is_none() && std::env::var_os("CI").is_none() {
        eprintln!("NOT TESTED: this broker has no TLS or SASL");
        return None;
    }
    let it = Pipeline::new(1).await;
    seed(&it.outbox, &[("a", "Placed")]).await;
    Some(it)
}

fn sasl(mechanism: &str) -> String {
    let (brokers, files) = (variable("KAFKA_SASL_BROKERS"), variable("KAFKA_FILES"));
    format!("--kafka-brokers={brokers} --kafka-ca-file={files}/ca.pem --kafka-sasl={mechanism}")
}

pub(crate) fn login(mechanism: &str, user: &str, password: &TempFile) -> String {
    format!("{} --kafka-username={user} --kafka-password-file={}", sasl(mechanism), password.path())
}

pub(crate) fn receive(it: &Pipeline) -> String {
    format!("--schema=ledger --kafka-topic=TOPIC --kafka-group=TOPIC --webhook={}", it.handler.url())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_way_to_authenticate_delivers() {
    let Some(it) = secure().await else { return };
    let (password, files) = (TempFile::new("outbox-secret\n"), variable("KAFKA_FILES"));
    let certificate = format!(
        "--kafka-brokers={} --kafka-ca-file={files}/ca.pem --kafka-cert-file={files}/client.pem \
         --kafka-key-file={files}/client.key",
        variable("KAFKA_SSL_BROKERS")
    );
    let passwords = ["plain", "scram-sha-256", "scram-sha-512"].map(|mechanism| login(mechanism, "outbox", &password));
    for (sent, connection) in passwords.into_iter().chain([certificate, sasl("aws-msk-iam")]).enumerate() {
        for command in [format!("run --drain {SEND}"), format!("receive --drain {}", receive(&it))] {
            let ran = it.run_as(Outbox::on(&it.inbox.database).with_aws(), &format!("{command} {connection}"));
            assert_eq!(ran.code, 0, "{connection}: {ran}");
        }
        assert_eq!(it.handler.requests().len(), sent + 1);
        seed(&it.outbox, &[("a", "Paid")]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rotated_password_ends_an_outage_at_both_ends() {
    let Some(it) = secure().await else { return };
    let password = TempFile::new("expired-secret");
    let connection = login("scram-sha-512", "outbox", &password);
    let sender = it.start(&format!("run --max-attempts=1 --breaker-cap=1s {SEND} {connection}")).await;
    let receiver = it.start(&format!("receive {} {connection}", receive(&it))).await;
    eventually("it names the cause", || async { sender.get("/readyz").await.body.contains("--kafka-sasl") }).await;
    eventually("it is paused", || async { receiver.metrics().await.contains("outbox_receiver_paused 1") }).await;

    std::fs::write(password.path(), "outbox-secret").unwrap();
    eventually("it arrives", || async { it.handler.requests().len() == 1 }).await;
    assert_eq!(rows(&it.outbox).await[0].2, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_permissions_are_named() {
    let Some(it) = secure().await else { return };
    let password = TempFile::new("reader-secret");
    let check = |end: &str| it.run(&format!("--json check {end} {}", login("plain", "reader", &password)));
    assert_has(&found(&check(SEND), "permission to send"), "grant this user Write");
    assert_has(&found(&check(&receive(&it)), "consumer group"), "grant this user Read");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denied_write_spends_no_attempt() {
    let Some(it) = secure().await else { return };
    let password = TempFile::new("reader-secret");
    let _running = it.start(&format!("run --max-attempts=1 {SEND} {}", login("plain", "reader", &password))).await;
    let is_deferred = "SELECT status = 'pending' AND attempts = 0 AND last_error IS NOT NULL FROM outbox";
    eventually("it waits", || async { sqlx::query_scalar(is_deferred).fetch_one(it.outbox.pool()).await.unwrap() })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_untrusted_broker_is_refused() {
    let Some(it) = secure().await else { return };
    let ran = it.run(&format!("--json check {SEND} --kafka-tls --kafka-brokers={}", variable("KAFKA_SSL_BROKERS")));
    assert_has(&found(&ran, "topic"), "--kafka-ca-file");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistake_in_a_rejected_password_is_named() {
    let Some(it) = secure().await else { return };
    let password = TempFile::new("\"outbox-secret\"\n");
    let ran = it.run(&format!("--json check {SEND} {}", login("plain", "outbox", &password)));
    assert_has(&found(&ran, "topic"), "--kafka-password-file has quotes");
    assert!(!ran.to_string().contains("outbox-secret"), "{ran}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_binary_ca_file_names_its_conversion() {
    let it = Pipeline::without_topic("orders".to_owned()).await;
    let file = TempFile::new(rcgen::generate_simple_self_signed(["ca".to_owned()]).unwrap().cert.der());
    let ran = it.run(&format!("--json check SEND --kafka-ca-file={}", file.path()));
    assert_has(&found(&ran, "Kafka connection"), "--kafka-ca-file is not PEM: convert DER with");
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_joined_without_a_newline_are_trusted() {
    let Some(it) = secure().await else { return };
    let other = rcgen::generate_simple_self_signed(["ca".to_owned()]).unwrap().cert.pem();
    let ca = format!("{}/ca.pem", variable("KAFKA_FILES"));
    let bundle = TempFile::new(other.trim_end().to_owned() + &std::fs::read_to_string(&ca).unwrap());
    let password = TempFile::new("outbox-secret");
    it.ok(&format!("run --drain {SEND} {}", login("plain", "outbox", &password).replace(&ca, bundle.path())));
    assert_eq!(it.topic.end(0), Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn properties_reach_the_client() {
    let it = Pipeline::with(1, &[("max.message.bytes", "2000")]).await;
    it.enqueue(&[NewMessage::from_text("order", "a", "Noted", "x".repeat(100_000))]).await;
    let file =
        TempFile::new("compression.type=zstd\nclient.rack=a\nsession.timeout.ms=6000\nacks=all\nclient.id=shop\n");
    for command in ["run --drain SEND", "receive --drain RECEIVE"] {
        it.ok(&format!("{command} --kafka-properties-file={}", file.path()));
    }
    assert_eq!(it.handler.requests().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_fetch_does_not_stop_a_receiver() {
    let (it, file) = (Pipeline::new(1).await, TempFile::new("fetch.wait.max.ms=5000\nfetch.min.bytes=100000\n"));
    it.topic.write_all(&["1"]).await;
    it.ok("receive --drain RECEIVE");
    it.topic.write_all(&["2"]).await;
    it.ok(&format!("receive --drain RECEIVE --kafka-properties-file={}", file.path()));
    assert_eq!(it.handler.requests().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_property_that_could_lose_records_is_refused() {
    let (it, file) = (Pipeline::new(1).await, TempFile::new("acks=1\n"));
    for command in ["run --drain SEND", "receive --drain RECEIVE"] {
        let ran = it.run(&format!("--json {command} --kafka-properties-file={}", file.path()));
        assert_has(&ran.json_error(), "--kafka-properties-file line 1 sets acks");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_session_of_a_web_identity_has_one_name() {
    let Some(it) = secure().await else { return };
    let (sts, token) = (Handler::start(), TempFile::new("token"));
    sts.script(|_| {
        Reply::status(200).body(
            "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
             <AccessKeyId>test</AccessKeyId><SecretAccessKey>test</SecretAccessKey><SessionToken>t</SessionToken>\
             <Expiration>2100-01-01T00:00:00Z</Expiration>\
             </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>",
        )
    });
    let program = Outbox::on(&it.inbox.database)
        .env("AWS_ENDPOINT_URL", sts.origin())
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("AWS_REGION", "eu-west-1")
        .env("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/shop")
        .env("AWS_WEB_IDENTITY_TOKEN_FILE", token.path());
    assert_has(&it.run_as(program, &format!("run --drain {SEND} {}", sasl("aws-msk-iam"))), "exit 0");
    let requests = sts.requests();
    assert!(requests.len() > 1 && requests.iter().all(|it| it.body.contains("RoleSessionName=ordered-outbox&")));
}
