//! RDS IAM authentication: the password is a presigned request.

use std::time::SystemTime;

use anyhow::{Context as _, anyhow, bail};
use aws_credential_types::Credentials;

use crate::config::input::values::bare;
use crate::transport::aws::presign::{escaped, presign};
use crate::transport::sqs::identity;

/// A password for `user` at this RDS endpoint, by the credentials of the AWS default chain.
///
/// `host` has to be the name that RDS gave the endpoint: it is part of what is signed.
pub(crate) async fn token(host: &str, port: u16, user: &str) -> anyhow::Result<String> {
    // RDS endpoint names are lowercase.
    let host = host.to_ascii_lowercase();
    let (credentials, configured) = identity().await?;
    let explicit = std::env::var("OUTBOX_DATABASE_REGION").unwrap_or_default();
    let region = signing_region(&host, &explicit, configured.as_deref())?;
    #[expect(clippy::disallowed_methods, reason = "AWS compares it with its own clock")]
    let now = SystemTime::now();
    signed(credentials, region, now, &host, port, user)
}

/// The endpoint of an Aurora Global Database names no region. Its tokens must be signed for that of
/// the primary cluster, which may differ from the configured region, that of the queues.
fn signing_region<'a>(host: &'a str, explicit: &'a str, configured: Option<&'a str>) -> anyhow::Result<&'a str> {
    let explicit = Some(bare(explicit)).filter(|region| !region.is_empty());
    if explicit.is_some_and(|region| !is_region(region)) {
        bail!("OUTBOX_DATABASE_REGION is not a region: use a name such as eu-west-1");
    }
    let region = region(host).or(explicit).or(configured);
    region.context("the database host names no AWS region: set OUTBOX_DATABASE_REGION or AWS_REGION")
}

/// The region in `NAME.ID.REGION.rds.amazonaws.com` or `NAME.ID.rds.REGION.amazonaws.com.cn`.
fn region(host: &str) -> Option<&str> {
    let (name, _top_level) = host.rsplit_once(".amazonaws.")?;
    let mut labels = name.rsplit('.');
    match (labels.next()?, labels.next()?) {
        ("rds", region) | (region, "rds") if is_region(region) => Some(region),
        _ => None,
    }
}

fn is_region(text: &str) -> bool {
    text.rsplit_once('-').is_some_and(|(words, number)| {
        number.parse::<u8>().is_ok() && words.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-')
    })
}

fn signed(
    credentials: Credentials,
    region: &str,
    time: SystemTime,
    host: &str,
    port: u16,
    user: &str,
) -> anyhow::Result<String> {
    let request = format!("{host}:{port}/?Action=connect&DBUser={}", escaped(user));
    presign(&request, "rds-db", region, credentials, time).map_err(|_| {
        anyhow!("database host {host:?} cannot be signed for RDS: use the endpoint hostname that RDS shows")
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const HOST: &str = "orders.abcdefghijkl.eu-west-1.rds.amazonaws.com";

    const GLOBAL: &str = "orders.global-abcdefghijkl.global.rds.amazonaws.com";

    /// With the parameters in the order of their names, which differs between signers and means nothing.
    fn sorted(token: &str) -> Vec<&str> {
        let mut parts: Vec<_> = token.split('&').collect();
        parts[1..].sort_unstable();
        parts
    }

    // What is expected was made by botocore 1.45.5, `client("rds").generate_db_auth_token(HOST, port, user)`, with these credentials, and
    // with `botocore.auth.get_current_datetime` replaced by a function that returns 2026-01-02 03:04:05.
    fn assert_signed(session: Option<&str>, port: u16, user: &str, expected: &str) {
        let secret = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
        let credentials = Credentials::new("AKIDEXAMPLE", secret, session.map(str::to_owned), None, "test");
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(1_767_323_045);
        let token = signed(credentials, "eu-west-1", time, HOST, port, user).unwrap();
        assert_eq!(sorted(&token), sorted(&format!("{HOST}:{port}/?{expected}")));
    }

    #[test]
    fn a_token_is_the_one_that_aws_makes_itself() {
        assert_signed(
            None,
            5432,
            "dispatcher",
            "Action=connect&DBUser=dispatcher&X-Amz-Algorithm=AWS4-HMAC-SHA256\
             &X-Amz-Credential=AKIDEXAMPLE%2F20260102%2Feu-west-1%2Frds-db%2Faws4_request&X-Amz-Date=20260102T030405Z&X-Amz-Expires=900\
             &X-Amz-SignedHeaders=host&X-Amz-Signature=91f6d90afcc92902adbd15abe4d5054ee0b652b47ad4dad5ee8c2aaa426fd472",
        );
    }

    #[test]
    fn a_session_token_is_signed_too() {
        assert_signed(
            Some("IQoJb3JpZ2luX2Vj//+/E="),
            5432,
            "dispatcher",
            "Action=connect&DBUser=dispatcher&X-Amz-Algorithm=AWS4-HMAC-SHA256\
             &X-Amz-Credential=AKIDEXAMPLE%2F20260102%2Feu-west-1%2Frds-db%2Faws4_request&X-Amz-Date=20260102T030405Z&X-Amz-Expires=900\
             &X-Amz-SignedHeaders=host&X-Amz-Security-Token=IQoJb3JpZ2luX2Vj%2F%2F%2B%2FE%3D\
             &X-Amz-Signature=f49892594f1166f580eb1fc85c532c4788da7688e5d4074176904d53e722e6e3",
        );
    }

    #[test]
    fn a_user_name_may_hold_any_character() {
        assert_signed(
            None,
            6432,
            "ann smith+ops@shop/größe~1*'(&=%",
            "Action=connect&DBUser=ann%20smith%2Bops%40shop%2Fgr%C3%B6%C3%9Fe~1%2A%27%28%26%3D%25&X-Amz-Algorithm=AWS4-HMAC-SHA256\
             &X-Amz-Credential=AKIDEXAMPLE%2F20260102%2Feu-west-1%2Frds-db%2Faws4_request&X-Amz-Date=20260102T030405Z&X-Amz-Expires=900\
             &X-Amz-SignedHeaders=host&X-Amz-Signature=a00b475cbd0b5644a80e17765d8374aac4be41a3b6fd5f70c839cce66dce5339",
        );
    }

    #[test]
    fn the_region_is_that_of_the_endpoint_if_its_name_has_one() {
        for (host, expected) in [
            (HOST, Some("eu-west-1")),
            ("pool.proxy-abcdefghijkl.us-gov-west-1.rds.amazonaws.com", Some("us-gov-west-1")),
            ("orders.abcdefghijkl.rds.cn-north-1.amazonaws.com.cn", Some("cn-north-1")),
            ("orders.abcdefghijkl.cn-north-1.rds.amazonaws.com.cn", Some("cn-north-1")),
            ("orders.cluster-abcdefghijkl.us-east-2.rds.amazonaws.com.", Some("us-east-2")),
            ("my-db-1.shardgrp-abcdefghijkl.us-east-2.rds.amazonaws.com", Some("us-east-2")),
            (GLOBAL, None),
            ("my-db-1.rds.example.com", None),
            ("orders.example.com", None),
            ("10.0.0.7", None),
        ] {
            assert_eq!(region(host), expected, "{host}");
        }
    }

    #[test]
    fn a_host_that_is_no_name_is_refused_with_a_remedy() {
        let credentials = Credentials::new("AKIDEXAMPLE", "hunter2", None, None, "test");
        let error = signed(credentials, "eu-west-1", SystemTime::UNIX_EPOCH, "/run/postgresql", 5432, "x").unwrap_err();
        assert_eq!(
            error.to_string(),
            "database host \"/run/postgresql\" cannot be signed for RDS: use the endpoint hostname that RDS shows"
        );
    }

    #[test]
    fn a_global_endpoint_is_signed_for_a_real_region() {
        let queues = Some("us-east-1");
        assert_eq!(signing_region(GLOBAL, "", queues).unwrap(), "us-east-1");
        assert_eq!(signing_region(GLOBAL, "'us-west-2'", queues).unwrap(), "us-west-2");
        assert_eq!(signing_region(HOST, "us-west-2", queues).unwrap(), "eu-west-1");
        assert!(signing_region(GLOBAL, "", None).is_err() && signing_region(GLOBAL, "global", queues).is_err());
    }
}
