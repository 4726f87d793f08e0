//! A file of librdkafka's properties.
//!
//! Only listed properties pass. The client has aliases, and gains properties with each version, so a list
//! of the harmful ones would never be complete.

use std::collections::BTreeMap;

/// None of them changes what is acknowledged, the order of records, or what is read.
const ALLOWED: [&str; 31] = [
    "batch.size",
    "broker.address.family",
    "broker.address.ttl",
    "client.dns.lookup",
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

/// The start of a property's name, and what sets it instead.
const OPTIONS: [(&str, &str); 10] = [
    ("bootstrap.", "--kafka-brokers"),
    ("security.", "--kafka-tls and --kafka-sasl"),
    ("sasl.", "--kafka-sasl and its options"),
    ("ssl.ca.", "--kafka-ca-file"),
    ("ssl.truststore.", "--kafka-ca-file"),
    ("ssl.certificate.", "--kafka-cert-file"),
    ("ssl.key.", "--kafka-key-file"),
    ("group.id", "--kafka-group"),
    ("auto.offset.reset", "--kafka-start-at"),
    ("message.timeout.ms", "--publish-timeout"),
];

/// The error quotes no value.
pub(super) fn parse(text: &str, has_tls: bool) -> Result<BTreeMap<String, String>, String> {
    let lines = (1..).zip(text.lines().map(str::trim));
    lines
        .filter(|(_, line)| !line.is_empty() && !line.starts_with(['#', '!']))
        .map(|(number, line)| property(line, has_tls).map_err(|problem| format!("line {number} {problem}")))
        .collect()
}

fn property(line: &str, has_tls: bool) -> Result<(String, String), String> {
    // Anything else could be a secret.
    let is_name =
        |name: &str| name == "acks" || name.contains('.') && name.bytes().all(|it| matches!(it, b'a'..=b'z' | b'.'));
    let pair = line.split_once('=').map(|(name, value)| (name.trim(), value.trim()));
    let (name, value) = pair
        .filter(|(name, _)| is_name(name))
        .ok_or("has no property that may be set: write NAME=VALUE with a name from docs/reference/kafka.md")?;
    if !ALLOWED.contains(&name) {
        return Err(match OPTIONS.iter().find(|(start, _)| name.starts_with(start)) {
            Some((_, option)) => format!("sets {name}: remove it, and use {option}"),
            None => format!(
                "sets {name}, which is unknown or could lose, repeat or reorder records: remove it; \
                 docs/reference/kafka.md lists the properties that may be set"
            ),
        });
    }
    if name.starts_with("ssl.") && !has_tls {
        return Err(format!("sets {name}, but TLS is off: add --kafka-tls"));
    }
    let value = match name.rsplit('.').next() {
        Some("password") => value.to_owned(),
        // The client would read `5s` as 5, and `010` as 8.
        Some("ms" | "bytes" | "kbytes" | "size" | "ttl" | "level") => value
            .parse::<i32>()
            .map_err(|_| format!("sets {name}: write an integer, without a unit or comment"))?
            .to_string(),
        _ if value.contains(['"', '\'', '#']) => {
            return Err(format!("sets {name}: write it without quotes or a comment"));
        }
        _ => value.to_owned(),
    };
    Ok((name.to_owned(), value))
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
    fn a_refusal_has_a_remedy_and_no_value() {
        for (line, remedy) in [
            ("acks=1", "could lose, repeat or reorder"),
            ("request.required.acks=1", "could lose, repeat or reorder"),
            ("isolation.level=read_uncommitted", "could lose, repeat or reorder"),
            ("sasl.jaas.config=a required password=\"s3cret\";", "use --kafka-sasl"),
            ("ssl.key.password=s3cret", "add --kafka-tls"),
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
        let page = std::fs::read_to_string("docs/reference/kafka.md").unwrap();
        assert_eq!(ALLOWED.iter().find(|name| !page.contains(&format!("`{name}`"))), None);
    }
}
