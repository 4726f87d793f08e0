//! The options that choose destinations.

use std::collections::BTreeMap;

use clap::Args;

use super::usage::BadUsage;
use super::webhook::{Webhooks, extract_webhooks, public_name};
use crate::config::input::values::{bare, boolean, entries, unquoted, words};
use crate::publisher::routes::Routes;
use crate::runtime::mistakes::reject_destination_as_file;
use crate::runtime::setup::{DeliveryTarget, To};
use crate::transport::kafka::settings::DEBEZIUM_TOPIC;
use crate::transport::routing::{Route, Routing, place};
use crate::transport::{KAFKA_PREFIX, Kind, WEBHOOK_PREFIX};

const MALFORMED: &str = "write AGGREGATE_TYPE= followed by webhook:URL, inbox:SCHEMA, kafka:TOPIC, a queue URL \
                         or a topic ARN, and a comma in a URL as %2C";
const UNSEPARATED: &str = "routes are separated by commas; if this is one URL, percent-encode its `;`, `|` or space";

/// Which queue, topic or webhook a message goes to.
#[derive(Args, Debug)]
#[command(next_help_heading = "Destinations (choose one)")]
pub(crate) struct RoutingArgs {
    /// Send all messages to this SQS FIFO queue URL, SNS FIFO topic ARN, kafka:TOPIC or inbox:SCHEMA
    #[arg(long, visible_alias = "destination", value_name = "URL")]
    #[arg(env = "OUTBOX_QUEUE_URL", hide_env_values = true, value_parser = place, action = clap::ArgAction::Set)]
    // A receiver accepts several.
    queue_url: Vec<String>,
    /// POST all messages to this URL
    // Validated later, because clap's errors would echo a token in the URL.
    #[arg(long, value_name = "URL", env = "OUTBOX_WEBHOOK", hide_env_values = true)]
    webhook: Option<String>,
    /// Route an aggregate type to an SQS FIFO queue URL, an SNS FIFO topic ARN, kafka:TOPIC, webhook:URL,
    /// or inbox:SCHEMA (followed by @NAME if it is in the database of `NAME_DATABASE_URL`; join several
    /// inboxes with +); repeatable or comma-separated
    #[arg(long, value_name = "AGGREGATE_TYPE=URL", env = "OUTBOX_ROUTES", hide_env_values = true)]
    #[arg(value_parser = routes)]
    route: Vec<RouteList>,
    /// For development and tests: append messages as JSON lines to `stdout` or a file. They count as
    /// sent, so it is refused where messages have had a real destination
    #[arg(long, value_name = "stdout|FILE", value_parser = to)]
    to: Option<To>,
    /// The handler is embedded in a Rust application, which dispatches to it. This process only receives,
    /// purges, exports metrics, and serves the other routes of an outbox
    #[arg(long, env = "OUTBOX_EMBEDDED_HANDLER", hide_env_values = true)]
    #[arg(action = clap::ArgAction::SetTrue, value_parser = boolean)]
    pub(super) embedded_handler: bool,
    /// Whether `--queue-url` was taken as the queue to receive from.
    #[arg(skip)]
    is_receiving: bool,
}

/// Aggregate types, and the destination of each. The error of a list that names a webhook is
/// reported later, because clap's error would echo a token in the URL.
#[derive(Clone, Debug)]
struct RouteList(Result<Vec<(String, String)>, &'static str>);

/// A route as it is written. A webhook still has its URL, so this must not be logged.
#[derive(Clone, Debug)]
pub(crate) struct DeclaredRoute {
    /// `None`: all types.
    pub(crate) aggregate_type: Option<String>,
    pub(crate) destination: String,
}

/// The routes that these values of `--queue-url`, `--webhook`, `--route` and `--kafka-debezium` describe.
/// A contradiction is left to the command that sends, and a variable that is not set stays in its route.
pub(crate) fn declared(
    queue_url: Option<&str>,
    webhook: Option<&str>,
    lists: &[String],
    debezium: &[String],
) -> Vec<DeclaredRoute> {
    let list = |text: &String| match text.split_once('=').filter(|_| text.contains("${")) {
        Some((name, destination)) => Some(RouteList(Ok(vec![(name.to_owned(), destination.to_owned())]))),
        None => routes(text).ok(),
    };
    let mut args = RoutingArgs {
        queue_url: Vec::from_iter(queue_url.map(|url| place(url).unwrap_or_else(|_| url.to_owned()))),
        webhook: webhook.map(|url| format!("{WEBHOOK_PREFIX}{}", bare(url))),
        route: lists.iter().filter_map(list).collect(),
        to: None,
        embedded_handler: false,
        is_receiving: false,
    };
    let _contradiction = args.add_debezium_routes(debezium.iter().flat_map(|list| entries(list)));
    let for_all = args.queue_url.into_iter().chain(args.webhook).map(|destination| (None, destination));
    let by_type = args.route.into_iter().flat_map(|list| list.0).flatten();
    let all = for_all.chain(by_type.map(|(name, destination)| (Some(bare(&name).to_owned()), destination)));
    all.map(|(aggregate_type, destination)| DeclaredRoute { aggregate_type, destination }).collect()
}

/// Fails for a value of `--route` that [`declared`] would leave out. The error does not quote it.
pub(crate) fn check_routes(list: &str) -> Result<(), String> {
    if list.contains("${") { Ok(()) } else { routes(list)?.0.map(drop).map_err(str::to_owned) }
}

/// The distinct queues of a receiver's `--queue-url`, whose values can be lists.
pub(crate) fn queue_urls(values: &[String]) -> Vec<String> {
    let mut urls = Vec::new();
    for url in values.iter().flat_map(|list| entries(list)).map(|url| url.trim_end_matches('/').to_owned()) {
        if !urls.contains(&url) {
            urls.push(url);
        }
    }
    urls
}

impl RoutingArgs {
    pub(crate) const fn has_queue_and_handler(&self) -> bool {
        !self.queue_url.is_empty()
            && (self.webhook.is_some() || self.to.is_some() || self.embedded_handler || !self.route.is_empty())
    }

    /// Takes `--queue-url` as the queues to receive from.
    pub(crate) fn take_queue_urls(&mut self) -> Vec<String> {
        self.is_receiving = true;
        queue_urls(&std::mem::take(&mut self.queue_url))
    }

    /// Routes these aggregate types to Debezium's topics, unless they have a destination.
    pub(crate) fn add_debezium_routes<'a>(&mut self, entries: impl Iterator<Item = &'a str>) -> Result<(), BadUsage> {
        if self.is_receiving || self.to.is_some() {
            return Ok(());
        }
        let routes = || self.route.iter().filter_map(|list| list.0.as_ref().ok()).flatten();
        let for_all = self.queue_url.first().or(self.webhook.as_ref()).filter(|place| !place.is_empty());
        let mut added = BTreeMap::new();
        let route = |name: &str| routes().find(|(routed, _)| bare(routed) == name).map(|(_, place)| place);
        for name in entries.flat_map(|entry| if route(entry).is_some() { vec![entry] } else { words(entry).collect() })
        {
            match route(name).or(for_all) {
                None => drop(added.insert(name.to_owned(), format!("{KAFKA_PREFIX}{DEBEZIUM_TOPIC}{name}"))),
                Some(place) if Kind::Kafka.matches(place) => {}
                Some(_) => {
                    return Err(BadUsage::new(format!(
                        "--kafka-debezium names `{name}`, whose destination is not Kafka: remove one of them"
                    )));
                }
            }
        }
        self.route.push(RouteList(Ok(added.into_iter().collect())));
        Ok(())
    }

    /// Adds these routes, and leaves all other types to the application in this process.
    pub(crate) fn embed(&mut self, routes: &[DeclaredRoute]) {
        self.embedded_handler = true;
        for DeclaredRoute { aggregate_type, destination } in routes.iter().cloned() {
            match aggregate_type {
                Some(name) => self.route.push(RouteList(Ok(vec![(name, destination)]))),
                None => self.queue_url.push(destination),
            }
        }
    }

    /// Ignores `--queue-url`.
    pub(crate) fn clear_queue_url(&mut self) {
        self.queue_url.clear();
    }

    /// The target, if exactly one was chosen, and the webhooks of its routes.
    pub(crate) fn target(self) -> Result<(DeliveryTarget, Option<Webhooks>), BadUsage> {
        if let Some(To::File(path)) = &self.to {
            reject_destination_as_file(path).map_err(BadUsage::new)?;
        }
        if self.embedded_handler && (self.to.is_some() || self.webhook.is_some()) {
            return Err(BadUsage::new("--embedded-handler replaces --webhook and --to: keep one of them"));
        }

        let has_routes =
            !self.queue_url.is_empty() || !self.route.iter().all(|list| list.0.as_ref().is_ok_and(Vec::is_empty));
        match self.to {
            None if self.embedded_handler && !has_routes => Ok((DeliveryTarget::Embedded, None)),
            Some(_) if !self.queue_url.is_empty() || !self.route.is_empty() => Err(BadUsage::new(
                "--to replaces queues and topics: remove either --to, or --destination (--queue-url) and --route",
            )),
            Some(_) if self.webhook.is_some() => {
                Err(BadUsage::new("--to and --webhook are both given: keep one of them"))
            }
            Some(to) => Ok((DeliveryTarget::Lines(to), None)),
            None => {
                let mut routes = self.routes()?;
                let webhooks = extract_webhooks(&mut routes)?;
                Ok((DeliveryTarget::Routes(Routing::parse(&routes).map_err(BadUsage::new)?), webhooks))
            }
        }
    }

    fn routes(self) -> Result<Routes, BadUsage> {
        if self.queue_url.len() > 1 {
            return Err(BadUsage::new("--destination (or --queue-url) is repeated: use --route per aggregate type"));
        }

        let queue_url = self.queue_url.into_iter().find(|url| !url.is_empty());
        let webhook = self.webhook.as_deref().map(bare).filter(|url| !url.is_empty());
        let webhook = webhook.map(|url| format!("{WEBHOOK_PREFIX}{url}"));

        let lists = self.route.into_iter().map(|list| list.0).collect::<Result<Vec<_>, _>>();
        let lists = lists.map_err(|remedy| BadUsage::new(format!("a --route is invalid: {remedy}")))?;
        let mut routes = BTreeMap::new();
        for (aggregate_type, url) in lists.into_iter().flatten() {
            if let Some(first) = routes.insert(aggregate_type.clone(), url) {
                let first = Route::parse(None, &public_name(&first)?).map_err(BadUsage::new)?.destination;
                return Err(BadUsage::new(format!(
                    "aggregate type `{aggregate_type}` has two routes, one to {first}: keep one of them{}",
                    if Kind::Inbox.matches(first.as_str()) {
                        ", or join inboxes as in inbox:a+inbox:b"
                    } else {
                        ", or reach several consumers through an SNS or Kafka topic"
                    }
                )));
            }
        }

        if self.is_receiving
            && (webhook.is_none() && routes.is_empty() || !routes.values().all(|to| Kind::Webhook.matches(to)))
        {
            return Err(BadUsage::new(
                "received messages need a handler: use --webhook URL, or --route AGGREGATE_TYPE=webhook:URL; for one \
                 in a Rust application, use --embedded-handler",
            ));
        }
        if webhook.is_some() && (queue_url.is_some() || !routes.is_empty()) {
            let other = if queue_url.is_some() { "--destination (or --queue-url)" } else { "--route" };
            return Err(BadUsage::new(format!(
                "--webhook and {other} are both given (their variables count too): keep one of them, and combine \
                 destinations with --route AGGREGATE_TYPE=webhook:URL"
            )));
        }

        match (queue_url.or(webhook), routes.is_empty()) {
            (Some(url), true) => Ok(Routes::All(url)),
            (None, false) => Ok(Routes::ByAggregateType(with_stripped_names(&routes))),
            (None, true) => Err(BadUsage::new(
                "no destination is set: use --destination or --webhook for all messages, or --route per \
                 aggregate type",
            )),
            (Some(_), false) => Err(BadUsage::new(
                "--destination (or --queue-url) and --route are both given (OUTBOX_QUEUE_URL and OUTBOX_ROUTES \
                 count too): keep one of them",
            )),
        }
    }
}

/// Whitespace and quotes around a name may be syntax, or part of an aggregate type. So a route also
/// serves the name without them, unless that has its own route or two candidates.
fn with_stripped_names(typed: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut routes = typed.clone();
    for strip in [unquoted, bare] {
        for (name, url) in typed {
            if typed.iter().all(|(other, other_url)| other_url == url || strip(other) != strip(name)) {
                routes.entry(strip(name).to_owned()).or_insert_with(|| url.clone());
            }
        }
    }
    routes
}

fn to(text: &str) -> Result<To, String> {
    match bare(text) {
        "" => Err("expected `stdout` or a file path".to_owned()),
        "stdout" | "-" => Ok(To::Stdout),
        path => Ok(To::File(path.into())),
    }
}

fn routes(text: &str) -> Result<RouteList, String> {
    let entries = || bare(text).split(',').filter(|route| !bare(route).is_empty());
    if entries().any(has_second_route) {
        return Ok(RouteList(Err(UNSEPARATED)));
    }
    match entries().map(route).collect() {
        Ok(routes) => Ok(RouteList(Ok(routes))),
        Err(_) if ["webhook", "postgres"].iter().any(|word| text.to_ascii_lowercase().contains(word)) => {
            Ok(RouteList(Err(MALFORMED)))
        }
        Err(error) => Err(error),
    }
}

/// Whether another route follows without a comma, which would become part of this one's URL.
fn has_second_route(route: &str) -> bool {
    let parts: Vec<_> = route.split('=').skip(1).collect();
    parts.windows(2).any(|pair| {
        // A query parameter may have a URL as its value.
        let name = pair[0].trim().rsplit(['?', '&']).next().unwrap_or_default();
        let value = pair[1].trim_start().trim_start_matches(['"', '\'']);
        name.contains(|c: char| c.is_whitespace() || c == ';' || c == '|') && Kind::of(value).is_some()
    })
}

fn route(text: &str) -> Result<(String, String), String> {
    let (aggregate_type, url) = bare(text).split_once('=').unwrap_or_default();
    for (kind, syntax) in [(Kind::Inbox, "inbox:SCHEMA"), (Kind::Kafka, "kafka:TOPIC")] {
        if kind.matches(bare(text)) && url.is_empty() {
            return Err(format!("expected AGGREGATE_TYPE={syntax}; for all types, use --destination {syntax}"));
        }
    }
    if bare(aggregate_type).is_empty() || bare(url).is_empty() {
        return Err(
            "expected AGGREGATE_TYPE=URL, for example order=https://sqs.eu-west-1.amazonaws.com/123/orders.fifo"
                .to_owned(),
        );
    }
    let place = match bare(url).strip_prefix(WEBHOOK_PREFIX) {
        Some(url) => format!("{WEBHOOK_PREFIX}{}", bare(url)),
        None => place(url)?,
    };
    Ok((aggregate_type.to_owned(), place))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        routing: RoutingArgs,
    }

    pub(super) fn try_read(options: &[String]) -> Result<Routes, String> {
        let line = std::iter::once("outbox").chain(options.iter().map(String::as_str));
        let line = Line::try_parse_from(line).map_err(|error| error.to_string())?;
        line.routing.routes().map_err(|error| error.to_string())
    }

    pub(super) fn read(options: &[String]) -> Routes {
        try_read(options).unwrap()
    }

    #[test]
    fn quotes_blanks_and_a_slash_at_the_end_are_no_part_of_a_route() {
        let [order, payment] = ["https://sqs/1/orders.fifo", "https://sqs/1/payments.fifo"].map(str::to_owned);
        let both = BTreeMap::from([("order".to_owned(), order.clone()), ("payment".to_owned(), payment)]);
        for list in [
            "\"order=https://sqs/1/orders.fifo,payment=https://sqs/1/payments.fifo\"",
            "order= https://sqs/1/orders.fifo/ , payment=\"https://sqs/1/payments.fifo\"",
            "'order=https://sqs/1/orders.fifo','payment=https://sqs/1/payments.fifo'",
        ] {
            assert_eq!(read(&["--route".to_owned(), list.to_owned()]), Routes::ByAggregateType(both.clone()), "{list}");
        }
        let topic = "arn:aws:sns:eu-west-1:1:orders.fifo";
        let both = BTreeMap::from([("order".to_owned(), topic.to_owned()), ("refund".to_owned(), order.clone())]);
        let list = format!("order={topic}, refund=https://sqs/1/orders.fifo");
        assert_eq!(read(&["--route".to_owned(), list]), Routes::ByAggregateType(both));
        assert_eq!(read(&["--destination".to_owned(), format!("\"{topic}\"")]), Routes::All(topic.to_owned()));
        for url in ["https://sqs/1/orders.fifo/", " \"https://sqs/1/orders.fifo\" "] {
            for option in ["--destination", "--queue-url"] {
                assert_eq!(read(&[option.to_owned(), url.to_owned()]), Routes::All(order.clone()), "{url}");
            }
        }
    }

    #[test]
    fn a_route_serves_its_name_as_typed_and_stripped() {
        let routed = |list: &str| match read(&[format!("--route={}", list.replace('>', "=http://"))]) {
            Routes::ByAggregateType(routes) => {
                routes.iter().map(|(name, url)| format!("{name}>{}", &url[7..])).collect::<Vec<_>>()
            }
            Routes::All(_) => unreachable!(),
        };
        assert_eq!(routed("order >a"), ["order>a", "order >a"]);
        assert_eq!(routed("' order '>a"), [" order >a", "' order '>a", "order>a"]);
        assert_eq!(routed("'order'>a,order>b"), ["'order'>a", "order>b"]);
        assert_eq!(routed("'order'>a,order >b"), ["'order'>a", "order >b"]);
    }

    #[test]
    fn a_webhook_url_may_have_parameters() {
        for url in ["webhook:http://h/e;v=1", "webhook:http://h/e;v=1?next=https://x&then=arn:y"] {
            let expected = Routes::ByAggregateType([("order".to_owned(), url.to_owned())].into());
            assert_eq!(read(&[format!("--route=order={url}")]), expected);
        }
    }
}

#[cfg(test)]
mod properties {
    use proptest::collection::btree_map;
    use proptest::prelude::*;
    use test_support::mutation::mutated_text;

    use super::tests::{read, try_read};
    use super::*;

    const ROUTE: &str =
        "[a-z]{1,5} ?= ?(webhook:https://h/s3cret(\\?a=b)?|https://sqs/1/q\\.fifo|arn:aws:sns:r:1:t\\.fifo)";
    const SAMPLES: &[&str] = &[
        "order=webhook:https://h/e?t=s3cret, 'pay'=https://sqs/1/q.fifo,a=arn:aws:sns:r:1:t.fifo",
        "a=inbox:b@c,d=inbox:e,f=kafka:g.h",
    ];

    proptest! {
        #[test]
        fn another_separator_is_rejected_without_the_url(first in ROUTE, between in "[;| \n] ?", second in ROUTE) {
            let error = try_read(&[format!("--route={first}{between}{second}")]).unwrap_err();
            prop_assert!(error.contains("separated by commas") && !error.contains("s3cret"), "{}", error);
        }

        #[test]
        fn a_damaged_list_gives_only_destinations(list in mutated_text(SAMPLES)) {
            if let Ok(Routes::ByAggregateType(routes)) = try_read(&[format!("--route={list}")]) {
                for (name, place) in routes {
                    prop_assert!(!name.trim().is_empty() && !place.contains(','));
                    prop_assert!(Kind::of(&place).is_some());
                }
            }
        }

        #[test]
        fn a_list_equals_its_routes_one_by_one(
            routes in btree_map("[A-Za-z][A-Za-z0-9._:-]{0,9}", "https?://[a-z.]{1,9}/[0-9]{1,3}/[a-zA-Z0-9_-]{1,9}\\.fifo", 1..5),
            between in " ?,[ \n]{0,3}",
        ) {
            let each: Vec<_> = routes.iter().map(|(aggregate_type, url)| format!("{aggregate_type}={url}")).collect();
            let one_by_one: Vec<_> = each.iter().map(|route| format!("--route={route}")).collect();
            let list = format!("--route={}{between}", each.join(&between));
            prop_assert_eq!(read(&one_by_one), Routes::ByAggregateType(routes.clone()));
            prop_assert_eq!(read(&[list]), Routes::ByAggregateType(routes));
        }
    }
}
