//! `outbox check`, and mistakes on the command line.

use rdkafka::consumer::{BaseConsumer, Consumer as _};
use test_support::eventually;
use test_support::program::Ran;

use crate::fixture::{Pipeline, client, unique};
use crate::inbox::assert_has;

/// The state and the finding of a check.
#[track_caller]
pub(crate) fn found(ran: &Ran, name: &str) -> String {
    let report = ran.json();
    let check = report["checks"].as_array().unwrap().iter().find(|check| check["name"] == name);
    let check = check.unwrap_or_else(|| panic!("{name}: {ran}"));
    format!("{}: {}", check["state"].as_str().unwrap(), check["finding"].as_str().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_writes_nothing() {
    let it = Pipeline::new(1).await;
    assert_has(&found(&it.ok("--json check SEND"), "permission to send"), "ok");
    assert_eq!(it.topic.end(0), Some(0));
    let records: i64 =
        sqlx::query_scalar("SELECT count(*) FROM outbox_topic").fetch_one(it.outbox.pool()).await.unwrap();
    assert_eq!(records, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rules_of_sqs_do_not_limit_the_lease() {
    let it = Pipeline::new(1).await;
    assert_eq!(found(&it.ok("--json check SEND --lease=200s"), "lease"), "ok: publish timeout 10s, lease 3m 20s");
    it.ok("run --drain SEND --lease=200s");
    assert_has(&it.run("run --drain SEND --lease=61m"), "lease 1h 1m is too long: choose 1h or less");
}

#[tokio::test(flavor = "multi_thread")]
async fn group_batching_is_reported_to_keep_the_order() {
    let it = Pipeline::new(1).await;
    assert_has(&found(&it.ok("--json check SEND --group-batching=5"), "group batching"), "keep the order");
}

#[tokio::test(flavor = "multi_thread")]
async fn risky_settings_are_reported() {
    let it = Pipeline::with(1, &[("cleanup.policy", "compact"), ("max.message.bytes", "5000")]).await;
    let ran = it.run("--json check SEND");
    assert_has(&found(&ran, "compaction"), "problem: the topic is compacted");
    assert_has(&found(&ran, "size limit"), "warning: max.message.bytes is 5000");
    assert_has(&found(&ran, "acknowledgements"), "warning: one broker alone");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_retention_is_a_warning_at_both_ends() {
    let it = Pipeline::with(1, &[("retention.ms", "60000")]).await;
    for end in ["SEND", "RECEIVE"] {
        assert_has(
            &found(&it.ok(&format!("--json check {end}")), "topic retention"),
            "warning: records expire after 1m",
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_is_a_warning_at_the_receiver() {
    let it = Pipeline::with(1, &[("cleanup.policy", "compact")]).await;
    assert_has(&found(&it.ok("--json check RECEIVE"), "skipped records"), "warning: the topic is compacted");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_topic_is_a_problem_at_both_ends() {
    let it = Pipeline::without_topic(unique("test-")).await;
    for end in ["SEND", "RECEIVE"] {
        assert_has(&found(&it.run(&format!("--json check {end}")), "topic"), "create the topic");
    }
    assert!(!it.topic.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stranger_in_the_group_is_a_problem() {
    let it = Pipeline::new(1).await;
    let stranger: BaseConsumer = client(&[("group.id", &it.topic.0), ("client.id", "analytics")]);
    stranger.subscribe(&[&it.topic.0]).unwrap();
    eventually("it has joined", || async {
        stranger.poll(std::time::Duration::from_millis(100));
        stranger.assignment().unwrap().count() == 1
    })
    .await;
    assert_has(&found(&it.run("--json check RECEIVE"), "consumer group"), "has the member analytics");

    let receiver = it.start("receive RECEIVE").await;
    eventually("it is paused", || async { receiver.metrics().await.contains("outbox_receiver_paused 1") }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_group_of_a_stopped_inbox_is_refused() {
    let it = Pipeline::new(1).await;
    it.topic.write_all(&["1"]).await;
    it.ok("receive --drain RECEIVE");
    it.inbox.sql("UPDATE outbox_identity SET source = 'second'").await;
    assert_has(&it.run("--json receive --drain RECEIVE").json_error(), "has offsets of the inbox with the source in");
}

#[tokio::test(flavor = "multi_thread")]
async fn mistakes_name_their_remedy_and_no_secret() {
    let it = Pipeline::without_topic("orders".to_owned()).await;
    for (command, remedy) in [
        ("run --queue-url=kafka:orders", "pass --kafka-brokers"),
        ("run --route=order=kafka://user:s3cret@127.0.0.1:9/orders", "brokers go into --kafka-brokers"),
        ("run --route=kafka:orders", "use --destination kafka:TOPIC"),
        ("run --queue-url=kafka:orders --kafka-brokers=user:s3cret@127.0.0.1:9", "without a scheme or login"),
        ("run --kafka-debezium=order --webhook=http://127.0.0.1:9/", "is not Kafka"),
        ("repartition kafka:orders --reason=growth", "--caught-up"),
        ("run --kafka-type-header=outbox-source SEND", "has another meaning"),
        ("run --kafka-oauth-scope=kafka SEND", "add --kafka-sasl oauthbearer"),
        ("run --kafka-sasl=oauthbearer --kafka-oauth-url=http://127.0.0.1:9/ LOGIN SEND", "an https:// URL"),
        ("run --kafka-sasl=oauthbearer --kafka-oauth-url=https://a:s3cret@127.0.0.1:9/ LOGIN SEND", "without a login"),
        ("run --kafka-username=shop SEND", "add --kafka-sasl"),
        ("run --kafka-sasl=plain SEND", "add --kafka-username"),
        ("receive --queue-url=http://127.0.0.1:9/1/q.fifo RECEIVE", "keep one of them"),
    ] {
        let ran = it.run(&command.replace("LOGIN", "--kafka-username=shop --kafka-password-file=secret"));
        assert!(ran.code == 2 && ran.stderr.contains(remedy) && !ran.stderr.contains("s3cret"), "{command}: {ran}");
    }
}
