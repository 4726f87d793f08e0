//! A Rust type for each kind of value in `vectors.json`.

use chrono::{DateTime, NaiveDateTime, Utc};
use ordered_outbox::NewMessage;
use ordered_outbox::service::{Error, Event, EventType, Functions, HandlerError, Service};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use sqlx::PgTransaction;

use super::events::book;

/// The digits of a decimal. It writes a string, and also reads a number, without rounding it to an `f64`.
#[derive(Serialize)]
pub(super) struct Decimal(pub(super) String);

impl<'de> Deserialize<'de> for Decimal {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Box::<RawValue>::deserialize(deserializer)?;
        let digits = json.get().trim_matches('"');
        digits.parse::<serde_json::Number>().map_err(D::Error::custom)?;
        Ok(Self(digits.to_owned()))
    }
}

type Patch = std::collections::BTreeMap<String, Option<String>>;

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Status {
    Open,
    Paid,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
enum Movement {
    Charge { cents: i64 },
    Refund { cents: i64, reason: String },
}

/// It writes `amount`, and would read that back as zero cents.
#[derive(Serialize, Deserialize)]
struct Lossy {
    #[serde(default, rename(serialize = "amount"))]
    cents: i64,
}

#[derive(Serialize, Deserialize)]
struct Payload<T> {
    value: T,
}

trait Vector: Serialize + DeserializeOwned + Send + Sync + 'static {
    const EVENT: EventType<Payload<Self>>;

    fn from_meaning(meaning: &str) -> Self;

    fn meaning(&self) -> String;
}

/// A [`Vector`] without its type, so that one list has them all.
struct Kind {
    event_name: &'static str,
    add_function: fn(Service) -> Service,
    message: fn(&str, &str) -> Result<NewMessage, Error>,
}

impl Kind {
    const fn of<T: Vector>() -> Self {
        Self {
            event_name: T::EVENT.name(),
            add_function: |service| service.functions(Functions::new(()).on(T::EVENT, book_meaning::<T>)),
            message: |id, meaning| T::EVENT.message(id, &Payload { value: T::from_meaning(meaning) }),
        }
    }
}

const KINDS: &[Kind] = &[
    Kind::of::<Decimal>(),
    Kind::of::<DateTime<Utc>>(),
    Kind::of::<NaiveDateTime>(),
    Kind::of::<i64>(),
    Kind::of::<Option<DateTime<Utc>>>(),
    Kind::of::<Patch>(),
    Kind::of::<Status>(),
    Kind::of::<Movement>(),
    Kind::of::<Map<String, Value>>(),
    Kind::of::<Lossy>(),
];

pub(super) fn add_functions(service: Service) -> Service {
    KINDS.iter().fold(service, |service, kind| (kind.add_function)(service))
}

pub(super) fn message(kind: &str, aggregate_id: &str, meaning: &str) -> Result<NewMessage, Error> {
    let event_name = format!("Vector.{kind}");
    let kind = KINDS.iter().find(|kind| kind.event_name == event_name).unwrap();
    (kind.message)(aggregate_id, meaning)
}

async fn book_meaning<T: Vector>(
    (): &(),
    event: Event<Payload<T>>,
    tx: &mut PgTransaction<'_>,
) -> Result<(), HandlerError> {
    book(&event, &event.payload.value.meaning(), tx).await
}

impl Vector for Decimal {
    const EVENT: EventType<Payload<Self>> = EventType::new("order", "Vector.money");

    fn from_meaning(meaning: &str) -> Self {
        Self(meaning.to_owned())
    }

    fn meaning(&self) -> String {
        self.0.clone()
    }
}

impl Vector for DateTime<Utc> {
    const EVENT: EventType<Payload<Self>> = EventType::new("order", "Vector.instant");

    fn from_meaning(meaning: &str) -> Self {
        Self::from_timestamp_millis(meaning.parse().unwrap()).unwrap()
    }

    fn meaning(&self) -> String {
        self.timestamp_millis().to_string()
    }
}

impl Vector for NaiveDateTime {
    const EVENT: EventType<Payload<Self>> = EventType::new("order", "Vector.local");

    fn from_meaning(meaning: &str) -> Self {
        meaning.parse().unwrap()
    }

    fn meaning(&self) -> String {
        self.format("%FT%T").to_string()
    }
}

impl Vector for i64 {
    const EVENT: EventType<Payload<Self>> = EventType::new("order", "Vector.integer");

    fn from_meaning(meaning: &str) -> Self {
        meaning.parse().unwrap()
    }

    fn meaning(&self) -> String {
        self.to_string()
    }
}

impl Vector for Option<DateTime<Utc>> {
    const EVENT: EventType<Payload<Self>> = EventType::new("order", "Vector.optional");

    fn from_meaning(meaning: &str) -> Self {
        (meaning != "none").then(|| Vector::from_meaning(meaning))
    }

    fn meaning(&self) -> String {
        self.as_ref().map_or("none".to_owned(), Vector::meaning)
    }
}

impl Vector for Patch {
    const EVENT: EventType<Payload<Self>> = EventType::new("order", "Vector.patch");

    fn from_meaning(meaning: &str) -> Self {
        match meaning {
            "absent" => Self::new(),
            "null" => Self::from([("note".to_owned(), None)]),
            text => Self::from([("note".to_owned(), Some(text.to_owned()))]),
        }
    }

    fn meaning(&self) -> String {
        match self.get("note") {
            None => "absent".to_owned(),
            Some(None) => "null".to_owned(),
            Some(Some(text)) => text.clone(),
        }
    }
}

impl Vector for Status {
    const EVENT: EventType<Payload<Self>> = EventType::new("order", "Vector.enum");

    fn from_meaning(meaning: &str) -> Self {
        [Self::Open, Self::Paid].into_iter().find(|status| status.meaning() == meaning).unwrap()
    }

    fn meaning(&self) -> String {
        format!("{self:?}").to_uppercase()
    }
}

impl Vector for Movement {
    const EVENT: EventType<Payload<Self>> = EventType::new("order", "Vector.union");

    fn from_meaning(meaning: &str) -> Self {
        match meaning.split(' ').collect::<Vec<_>>()[..] {
            ["charge", cents] => Self::Charge { cents: cents.parse().unwrap() },
            ["refund", cents, reason] => Self::Refund { cents: cents.parse().unwrap(), reason: reason.to_owned() },
            _ => panic!("unknown movement {meaning}"),
        }
    }

    fn meaning(&self) -> String {
        match self {
            Self::Charge { cents } => format!("charge {cents}"),
            Self::Refund { cents, reason } => format!("refund {cents} {reason}"),
        }
    }
}

impl Vector for Map<String, Value> {
    const EVENT: EventType<Payload<Self>> = EventType::new("order", "Vector.untyped");

    fn from_meaning(meaning: &str) -> Self {
        serde_json::from_str(meaning).unwrap()
    }

    fn meaning(&self) -> String {
        serde_json::to_string(self).unwrap()
    }
}

impl Vector for Lossy {
    const EVENT: EventType<Payload<Self>> = EventType::new("order", "Vector.lossy");

    fn from_meaning(meaning: &str) -> Self {
        Self { cents: meaning.parse().unwrap() }
    }

    fn meaning(&self) -> String {
        self.cents.to_string()
    }
}
