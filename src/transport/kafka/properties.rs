//! A file of librdkafka's properties.
//!
//! Only listed properties pass. The client has aliases, and gains properties with each version, so a list
//! of the harmful ones would never be complete.

use std::collections::BTreeMap;

/// None of them changes what is acknowledged, the order of records, or what is read.
const ALLOWED: [&str; 32] = [
    "batch.size",
    "broker.address.family",
    "broker.address.ttl",
    "client.dns.lookup",
    "client.id",
    "client.rack",
    "compression.level",
    "compression.type",
    "connections.max.idle.ms",
    "fetch.max.bytes",
    "fetch.min.bytes",
    "fetch.wait.max.ms",
    "heartbeat.interval.ms",
    "linger.ms",
    "max.partition.fetch.bytes",
    "metadata.max.age.ms",
    "queued.max.messages.kbytes",
    "receive.message.max.bytes",
    "reconnect.backoff.max.ms",
    "reconnect.backoff.ms",
    "retry.backoff.ms",
    "session.timeout.ms",
    "socket.connection.setup.timeout.ms",
    "socket.receive.buffer.bytes",
    "socket.send.buffer.bytes",
    "socket.timeout.ms",
    "ssl.cipher.suites",
    "ssl.crl.location",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.password",
    "ssl.keystore.location",
    "ssl.keystore.password",
];

/// What the program sets anyway. Such a line is left out, since `check` needs another value for its probe.
const OWN_VALUES: [(&str, &str); 8] = [
    ("acks", "all"),
    ("acks", "-1"),
    ("request.required.acks", "all"),
    ("request.required.acks", "-1"),
    ("enable.idempotence", "true"),
    ("enable.auto.commit", "false"),
    ("allow.auto.create.topics", "false"),
    ("isolation.level", "read_committed"),
];

/// Names of the Java client and librdkafka's aliases, each with the name that is allowed.
const OTHER_NAMES: [(&str, &str); 9] = [
    ("compression.codec", "compression.type"),
    ("compression.gzip.level", "compression.level"),
    ("compression.zstd.level", "compression.level"),
    ("fetch.max.wait.ms", "fetch.wait.max.ms"),
    ("fetch.message.max.bytes", "max.partition.fetch.bytes"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("receive.buffer.bytes", "socket.receive.buffer.bytes"),
    ("request.timeout.ms", "socket.timeout.ms"),
    ("send.buffer.bytes", "socket.send.buffer.bytes"),
];

/// A broker answers a connection's requests in order, so a receiver's other requests wait for its fetch. They
/// would time out behind a longer one.
const MAX_FETCH_WAIT_MS: i32 = 1_000;

/// The start of a property's name, and what sets it instead.
const OPTIONS: [(&str, &str); 11] = [
    ("bootstrap.", "--kafka-brokers"),
    ("security.", "--kafka-tls and --kafka-sasl"),
    ("sasl.", "--kafka-sasl and its options"),
    ("ssl.ca.", "--kafka-ca-file"),
    ("ssl.truststore.", "--kafka-ca-file"),
    ("ssl.certificate.", "--kafka-cert-file"),
    ("ssl.key.", "--kafka-key-file"),
    ("group.id", "--kafka-group"),
    ("auto.offset.reset", "--kafka-start-at"),
    ("delivery.timeout.ms", "--publish-timeout"),
    ("message.timeout.ms", "--publish-timeout"),
];

/// The error quotes no value.
pub(super) fn parse(text: &str, has_tls: bool) -> Result<BTreeMap<String, String>, String> {
    let lines = (1..).zip(text.lines().map(str::trim));
    lines
        .filter(|(_, line)| !line.is_empty() && !line.starts_with(['#', '!']))
        .map(|(number, line)| property(line, has_tls).map_err(|problem| format!("line {number} {problem}")))
        .filter_map(Result::transpose)
        .collect()
}

/// `None` for a line that changes nothing.
fn property(line: &str, has_tls: bool) -> Result<Option<(String, String)>, String> {
    // Anything else could be a secret.
    let is_name =
        |name: &str| name == "acks" || name.contains('.') && name.bytes().all(|it| matches!(it, b'a'..=b'z' | b'.'));
    let pair = line.split_once('=').map(|(name, value)| (name.trim(), value.trim()));
    let (name, value) = pair
        .filter(|(name, _)| is_name(name))
        .ok_or("has no property that may be set: write NAME=VALUE with a name from docs/guides/kafka.md")?;

    if OWN_VALUES.contains(&(name, value)) {
        return Ok(None);
    } else if !ALLOWED.contains(&name) {
        return Err(refusal(name));
    }
    if name.starts_with("ssl.") && !has_tls {
        return Err(format!("sets {name}, but TLS is off: add --kafka-tls"));
    }

    let value = match name.rsplit('.').next() {
        Some("password") => value.to_owned(),
        // The client would read `5s` as 5, and `010` as 8.
        Some("ms" | "bytes" | "kbytes" | "size" | "ttl" | "level") => value
            .parse::<i32>()
            .map(|number| if name == "fetch.wait.max.ms" { number.min(MAX_FETCH_WAIT_MS) } else { number })
            .map_err(|_| format!("sets {name}: write an integer, without a unit or comment"))?
            .to_string(),
        _ if value.contains(['"', '\'', '#']) => {
            return Err(format!("sets {name}: write it without quotes or a comment"));
        }
        _ => value.to_owned(),
    };
    Ok(Some((name.to_owned(), value)))
}

fn refusal(name: &str) -> String {
    if let Some((_, option)) = OPTIONS.iter().find(|(start, _)| name.starts_with(start)) {
        format!("sets {name}: remove it, and use {option}")
    } else if let Some((_, allowed)) = OTHER_NAMES.iter().find(|(other, _)| *other == name) {
        format!("sets {name}: write {allowed}, which is its name in librdkafka")
    } else if name.ends_with("serializer") {
        format!("sets {name}, which only the Java client has: remove it")
    } else {
        format!(
            "sets {name}, which is unknown or could lose, repeat or reorder records: remove it; \
             docs/guides/kafka.md lists the properties that may be set"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_blanks_are_skipped() {
        let parsed = parse("# Tuning\r\n\r\n linger.ms = 010 \r\nssl.key.password=a#=\"b\r\n", true).unwrap();
        assert_eq!([&parsed["linger.ms"], &parsed["ssl.key.password"]], ["10", "a#=\"b"]);
    }

    #[test]
    fn a_value_that_the_program_sets_anyway_is_accepted() {
        assert_eq!(parse("acks=all\nenable.idempotence = true", false), Ok(BTreeMap::new()));
    }

    #[test]
    fn another_name_leads_to_an_allowed_one() {
        assert_eq!(OTHER_NAMES.iter().find(|(_, allowed)| !ALLOWED.contains(allowed)), None);
    }

    #[test]
    fn a_refusal_has_a_remedy_and_no_value() {
        for (line, remedy) in [
            ("acks=1", "could lose, repeat or reorder"),
            ("request.required.acks=1", "could lose, repeat or reorder"),
            ("isolation.level=read_uncommitted", "could lose, repeat or reorder"),
            ("sasl.jaas.config=a required password=\"s3cret\";", "use --kafka-sasl"),
            ("ssl.key.password=s3cret", "add --kafka-tls"),
            ("fetch.max.wait.ms=100", "write fetch.wait.max.ms"),
            ("value.deserializer=s3cret", "only the Java client"),
            ("linger.ms=5s", "without a unit"),
            ("client.rack=\"s3cret\"", "without quotes"),
            ("s3cret==", "write NAME=VALUE"),
        ] {
            let error = parse(&format!("\n{line}"), false).unwrap_err();
            assert!(error.starts_with("line 2 ") && error.contains(remedy) && !error.contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn the_client_knows_every_allowed_property() {
        for name in ALLOWED {
            let error = rdkafka::ClientConfig::new().set(name, "1").create_native_config().err();
            assert!(error.is_none_or(|error| !error.to_string().contains("No such")), "{name}");
        }
    }

    #[test]
    fn the_manual_lists_every_allowed_property() {
        let page = std::fs::read_to_string("docs/guides/kafka.md").unwrap();
        assert_eq!(ALLOWED.iter().find(|name| !page.contains(&format!("`{name}`"))), None);
    }
}
