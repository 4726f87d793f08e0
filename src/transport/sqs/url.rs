//! Validates SQS queue URLs and derives their region and endpoint.

use url::{ParseError, Position, Url};

/// A syntactically valid queue URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct QueueUrl {
    /// Scheme, host and port.
    origin: String,
    host: String,
    path: String,
}

impl QueueUrl {
    /// The error is a sentence fragment that describes the problem.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        // The parser would correct these silently, but requests name the queue as it is written.
        let Some(rest) = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://")) else {
            return Err("does not begin with https:// or http://");
        };
        if !text.bytes().all(|b| b.is_ascii_graphic()) {
            return Err("contains whitespace or a non-ASCII character");
        } else if rest.contains('@') {
            return Err("contains a user name or password");
        } else if rest.starts_with('/') {
            return Err("names no host");
        }

        let url = Url::parse(text).map_err(|error| match error {
            ParseError::EmptyHost => "names no host",
            ParseError::InvalidPort => "has an invalid port",
            _ => "has an invalid host",
        })?;
        let path = url.path().trim_start_matches('/');
        let (account, name) = path.rsplit_once('/').unwrap_or_default();

        if url.query().or(url.fragment()).is_some() {
            Err("contains a query or a fragment")
        } else if account.is_empty() || name.is_empty() {
            Err("lacks the account or queue name")
        } else {
            let host = url.host_str().unwrap_or_default().to_owned();
            Ok(Self { origin: url[..Position::BeforePath].to_owned(), host, path: path.to_owned() })
        }
    }

    /// Whether the name is one that only a FIFO queue can have, and every FIFO queue has.
    pub(crate) fn is_fifo(&self) -> bool {
        self.path.rsplit_once('.').is_some_and(|(_, suffix)| suffix == "fifo")
    }

    /// Whether it is a host of AWS, of whatever kind.
    pub(crate) fn is_at_aws(&self) -> bool {
        is_aws_host(&self.host)
    }

    /// The endpoint the URL names by its host: a VPC endpoint, one for FIPS or dual-stack, or one that is not at AWS. `None` for
    /// the standard host of a region, new or old, which says no more than the region.
    pub(crate) fn endpoint(&self) -> Option<&str> {
        let host = self.host.strip_suffix(".cn").unwrap_or(&self.host);
        let is_standard = host == WITHOUT_REGION
            || DOMAINS.iter().find_map(|domain| host.strip_suffix(domain)).is_some_and(|name| {
                match name.split_once('.') {
                    Some(("sqs", region) | (region, "queue")) => looks_like_a_region(region),
                    _ => false,
                }
            });
        (!is_standard).then_some(&self.origin)
    }

    /// The region the URL names, if it names one.
    pub(crate) fn region(&self) -> Option<&str> {
        let mut path = self.path.split('/');
        if path.next() == Some("queue")
            && let Some(region) = path.next().filter(|text| looks_like_a_region(text))
        {
            return Some(region);
        }
        if self.host == WITHOUT_REGION {
            return Some("us-east-1");
        }
        let labels: Vec<_> = self.host.split('.').collect();
        labels.windows(2).find_map(|pair| match *pair {
            ["sqs" | "sqs-fips", region] | [region, "queue"] if looks_like_a_region(region) => Some(region),
            _ => None,
        })
    }
}

/// The domains of AWS's public partitions: the usual one, China, and the European Sovereign Cloud.
const DOMAINS: [&str; 3] = [".amazonaws.com", ".amazonaws.com.cn", ".amazonaws.eu"];
const DUAL_STACK_DOMAINS: [&str; 3] = [".api.aws", ".api.amazonwebservices.com.cn", ".api.amazonwebservices.eu"];

/// `host` is in lower case.
pub(crate) fn is_aws_host(host: &str) -> bool {
    DOMAINS.iter().chain(&DUAL_STACK_DOMAINS).any(|domain| host.ends_with(domain))
}

/// The oldest host of all, in `us-east-1`.
const WITHOUT_REGION: &str = "queue.amazonaws.com";

/// `us-east-1`, `us-gov-west-1`: words of lower-case letters, then a number.
fn looks_like_a_region(text: &str) -> bool {
    text.rsplit_once('-').is_some_and(|(words, number)| {
        !number.is_empty()
            && number.bytes().all(|b| b.is_ascii_digit())
            && words.contains('-')
            && words.split('-').all(|word| !word.is_empty() && word.bytes().all(|b| b.is_ascii_lowercase()))
    })
}

/// Redacts user name, password, query and fragment. Must also work on malformed URLs.
pub(crate) fn shown(url: &str) -> String {
    let url = url.split(['?', '#']).next().unwrap_or_default();
    let (scheme, rest) = url.split_once("://").map_or(("", url), |(scheme, rest)| (scheme, rest));
    // Split at the last one, since an unescaped password can contain `/` or `@`.
    let rest = rest.rsplit_once('@').map_or(rest, |(_, rest)| rest);
    if scheme.is_empty() { rest.to_owned() } else { format!("{scheme}://{rest}") }
}

/// `REGION/ACCOUNT/NAME`, which is the same for one queue behind any endpoint. `None` for a malformed URL.
pub(crate) fn address(url: &str) -> Option<String> {
    let parsed = QueueUrl::parse(url).ok()?;
    let mut path = url.rsplit('/');
    let (name, account) = (path.next(), path.next());
    let parts = [parsed.region().filter(|_| parsed.is_at_aws()), account, name];
    Some(parts.into_iter().flatten().collect::<Vec<_>>().join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_that_cannot_name_a_queue_is_refused_with_the_reason() {
        for (url, problem) in [
            ("", "does not begin with https:// or http://"),
            ("orders.fifo", "does not begin with https:// or http://"),
            ("arn:aws:sqs:us-east-1:1:orders.fifo", "does not begin with https:// or http://"),
            ("https:///1/orders.fifo", "names no host"),
            ("https://:80/1/orders.fifo", "names no host"),
            ("http://sqs:port/1/orders.fifo", "has an invalid port"),
            ("https://sqs.us-east-1.amazonaws.com", "lacks the account or queue name"),
            ("https://sqs.us-east-1.amazonaws.com/", "lacks the account or queue name"),
            ("https://sqs.us-east-1.amazonaws.com/orders.fifo", "lacks the account or queue name"),
            ("https://sqs.us-east-1.amazonaws.com/1/", "lacks the account or queue name"),
            ("https://user:secret@host/1/orders.fifo", "contains a user name or password"),
            ("https://user:sec/ret@host/1/orders.fifo", "contains a user name or password"),
            ("https://host/1/orders.fifo?token=secret", "contains a query or a fragment"),
            ("https://host/1/orders .fifo", "contains whitespace or a non-ASCII character"),
        ] {
            assert_eq!(QueueUrl::parse(url), Err(problem), "{url}");
        }
    }

    #[test]
    fn the_region_is_read_from_every_form_of_queue_url() {
        for (url, region) in [
            ("https://sqs.eu-west-1.amazonaws.com/1/q.fifo", Some("eu-west-1")),
            ("https://sqs.cn-north-1.amazonaws.com.cn/1/q.fifo", Some("cn-north-1")),
            ("https://sqs-fips.us-gov-west-1.amazonaws.com/1/q.fifo", Some("us-gov-west-1")),
            ("https://sqs.eu-west-1.api.aws/1/q.fifo", Some("eu-west-1")),
            ("https://vpce-0a-1b.sqs.eu-west-1.vpce.amazonaws.com/1/q.fifo", Some("eu-west-1")),
            ("https://eu-west-1.queue.amazonaws.com/1/q.fifo", Some("eu-west-1")),
            ("https://queue.amazonaws.com/1/q.fifo", Some("us-east-1")),
            ("http://sqs.us-east-1.localhost.localstack.cloud:4566/000000000000/q.fifo", Some("us-east-1")),
            ("http://127.0.0.1:4566/queue/us-east-1/000000000000/q.fifo", Some("us-east-1")),
            ("http://127.0.0.1:4566/000000000000/q.fifo", None),
            ("http://sqs.internal/1/q.fifo", None),
        ] {
            assert_eq!(QueueUrl::parse(url).unwrap().region(), region, "{url}");
        }
    }

    #[test]
    fn a_host_is_an_endpoint_unless_it_is_the_standard_one_of_a_region() {
        for (origin, names_one, is_at_aws) in [
            ("https://sqs.eu-west-1.amazonaws.com", false, true),
            ("https://sqs.cn-north-1.amazonaws.com.cn", false, true),
            ("https://eu-west-1.queue.amazonaws.com", false, true),
            ("https://queue.amazonaws.com", false, true),
            ("https://sqs.eusc-de-east-1.amazonaws.eu", false, true),
            ("https://vpce-0a-1b.sqs.eu-west-1.vpce.amazonaws.com", true, true),
            ("https://vpce-0a-1b-eu-west-1a.sqs.eu-west-1.vpce.amazonaws.com", true, true),
            ("https://sqs-fips.us-east-1.amazonaws.com", true, true),
            ("https://sqs.eu-west-1.api.aws", true, true),
            ("https://sqs-fips.us-east-1.api.aws", true, true),
            ("http://sqs.us-east-1.localhost.localstack.cloud:4566", true, false),
            ("http://127.0.0.1:4566", true, false),
            ("http://[::1]:4566", true, false),
            ("https://sqs.internal", true, false),
        ] {
            for path in ["1/q.fifo", "queue/eu-west-1/1/q.fifo"] {
                let url = format!("{origin}/{path}");
                let queue = QueueUrl::parse(&url).unwrap();
                assert_eq!(queue.endpoint(), names_one.then_some(origin), "{url}");
                assert_eq!(queue.is_at_aws(), is_at_aws, "{url}");
            }
        }
    }

    #[test]
    fn only_a_name_that_ends_in_fifo_is_a_fifo_queue() {
        assert!(QueueUrl::parse("https://host/1/orders.fifo").unwrap().is_fifo());
        assert!(!QueueUrl::parse("https://host/1/orders").unwrap().is_fifo());
        assert!(!QueueUrl::parse("https://host.fifo/1/orders").unwrap().is_fifo());
    }

    #[test]
    fn an_error_shows_no_secret_of_a_url() {
        for (url, expected) in [
            ("https://user:sec/r@et@host/1/q.fifo?token=secret", "https://host/1/q.fifo"),
            ("https://user:secret@host/1/q.fifo", "https://host/1/q.fifo"),
            ("https://host/1/q.fifo?X-Amz-Signature=secret", "https://host/1/q.fifo"),
            ("https://host/1/q.fifo#secret", "https://host/1/q.fifo"),
            ("user:secret@host", "host"),
        ] {
            assert_eq!(shown(url), expected);
        }
    }
}
