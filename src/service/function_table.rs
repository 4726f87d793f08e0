//! All functions of a service, and which one handles a message.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::ready;
use std::sync::Arc;

use futures::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use sqlx::PgTransaction;

use super::event::Event;
use super::event_type::EventType;
use super::payload;
use super::trace::{self, Trace};
use crate::inbox::handler::remote::{CallSettings, FirstStep, RemoteFunction};
use crate::inbox::handler::shared_set::SharedSet;
use crate::inbox::handler::sharing::SharedSets;
use crate::inbox::handler::{self, HandlerError, TransactionFn};
use crate::message::validation::MAX_BYTES;
use crate::model::event_type::unversioned;

/// A running call of a function.
pub(super) type Call<'a> = BoxFuture<'a, Result<(), HandlerError>>;

/// What is registered for one kind of message.
#[derive(Clone)]
struct Registered {
    /// What runs in the event's transaction. It decodes the payload.
    function: TransactionFn,
    /// What runs before that, for a function in two steps.
    call: Option<RemoteCall>,
    /// Set if its events may share a transaction, with those of the same set.
    set: Option<Arc<SharedSet>>,
}

#[derive(Clone)]
struct RemoteCall {
    first_step: FirstStep,
    settings: CallSettings,
}

/// What a message carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Content {
    Payload,
    Tombstone,
}

impl Content {
    fn of(event: &handler::Event) -> Self {
        if event.body == "null" && event.headers.contains_key("kafka-tombstone") {
            Self::Tombstone
        } else {
            Self::Payload
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key<'a> {
    aggregate_type: &'a str,
    event_type: &'a str,
    content: Content,
}

impl Key<'static> {
    const fn of<T>(event_type: EventType<T>, content: Content) -> Self {
        Self { aggregate_type: event_type.aggregate_type(), event_type: event_type.name(), content }
    }
}

#[derive(Clone, Default)]
pub(super) struct FunctionTable {
    by_key: BTreeMap<Key<'static>, Registered>,
    /// Event types that are dropped for every aggregate type that has no function for them.
    pub(super) ignored: BTreeSet<String>,
}

impl fmt::Debug for FunctionTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_key.keys()).finish()
    }
}

impl FunctionTable {
    /// Adds the function for the events of this type.
    #[track_caller]
    pub(super) fn add<T: 'static, F>(&mut self, event_type: EventType<T>, function: F)
    where
        F: for<'a, 'c> Fn(Event<T>, &'a mut PgTransaction<'c>) -> Call<'a> + Send + Sync + 'static,
    {
        let read = move |raw| Event::read(event_type, raw);
        self.insert(Key::of(event_type, Content::Payload), decoding(read, function));
    }

    /// Adds the function for the tombstones of this type.
    #[track_caller]
    pub(super) fn add_for_tombstones<T, F>(&mut self, event_type: EventType<T>, function: F)
    where
        F: for<'a, 'c> Fn(Event<()>, &'a mut PgTransaction<'c>) -> Call<'a> + Send + Sync + 'static,
    {
        let read = |raw| Ok(Event::with_payload((), raw));
        self.insert(Key::of(event_type, Content::Tombstone), decoding(read, function));
    }

    /// Adds a function in two steps for the events of this type. `record` gets the result of `call` as it is
    /// stored, also in the first try, so that a retry behaves no differently.
    #[track_caller]
    pub(super) fn add_remote<T: 'static, R, C, F>(&mut self, event_type: EventType<T>, call: C, record: F)
    where
        R: Serialize + DeserializeOwned + 'static,
        C: Fn(Event<T>) -> BoxFuture<'static, Result<R, HandlerError>> + Send + Sync + 'static,
        F: for<'a, 'c> Fn(Event<T>, R, &'a mut PgTransaction<'c>) -> Call<'a> + Send + Sync + 'static,
    {
        let first_step: FirstStep = Arc::new(move |raw| {
            let event = match Event::read(event_type, raw) {
                Ok(event) => event,
                Err(error) => return Box::pin(ready(Err(error.not_executed()))),
            };

            let calling = trace::handling(trace_of(&event), call(event));
            Box::pin(async move { encode_result(&calling.await?).map(Some) })
        });

        let function: TransactionFn = Arc::new(move |mut raw, tx| {
            let result = payload::decode(&raw.call_result.take().unwrap_or_default()).map_err(|problem| {
                HandlerError::invalid_payload(format!("the result of the call for {}: {problem}", event_type.name()))
            });

            match Event::read(event_type, raw).and_then(|event| Ok((event, result?))) {
                Ok((event, result)) => Box::pin(trace::handling(trace_of(&event), record(event, result, tx))),
                Err(error) => Box::pin(ready(Err(error))),
            }
        });

        let call = Some(RemoteCall { first_step, settings: CallSettings::default() });
        self.insert(Key::of(event_type, Content::Payload), Registered { function, call, set: None });
    }

    /// The settings of a function in two steps, for the method that changes one of them.
    #[track_caller]
    pub(super) fn call_settings<T>(&mut self, event_type: EventType<T>, method: &str) -> &mut CallSettings {
        let registered = self.by_key.get_mut(&Key::of(event_type, Content::Payload));
        let Some(call) = registered.and_then(|registered| registered.call.as_mut()) else {
            panic!("{} makes no call: register it with `on_remote` before you call `{method}`", event_type.name());
        };
        &mut call.settings
    }

    /// The functions that have two steps.
    pub(super) fn remote_functions(&self) -> impl Iterator<Item = RemoteFunction> {
        self.by_key.iter().filter_map(|(&Key { aggregate_type, event_type, .. }, registered)| {
            Some(RemoteFunction { aggregate_type, event_type, settings: registered.call.as_ref()?.settings })
        })
    }

    /// Makes one set of all functions that make no remote call.
    pub(super) fn share_transactions(&mut self) {
        let set = Arc::default();
        for registered in self.by_key.values_mut().filter(|registered| registered.call.is_none()) {
            registered.set = Some(Arc::clone(&set));
        }
    }

    /// It leaves out a type whose tombstones have a function in another set, since only the type decides.
    pub(super) fn shared_sets(&self) -> SharedSets {
        let mut sets = SharedSets::new();
        for (&key, Registered { set, .. }) in &self.by_key {
            let Some(set) = set else { continue };
            let mut of_type = self
                .by_key
                .range(Key { content: Content::Payload, ..key }..=Key { content: Content::Tombstone, ..key });

            if of_type.all(|(_, other)| other.set.as_ref().is_some_and(|other| Arc::ptr_eq(other, set))) {
                sets.entry(key.aggregate_type).or_default().insert(key.event_type, Arc::clone(set));
            }
        }
        sets
    }

    /// Adds all functions of another table.
    #[track_caller]
    pub(super) fn merge(&mut self, other: Self) {
        for (key, function) in other.by_key {
            self.insert(key, function);
        }
    }

    #[track_caller]
    fn insert(&mut self, key: Key<'static>, function: Registered) {
        let is_first = self.by_key.insert(key, function).is_none();
        assert!(is_first, "{} has a function already: do all of its work in one", key.event_type);
    }

    pub(super) fn aggregate_types(&self) -> impl Iterator<Item = &str> {
        self.by_key.keys().map(|key| key.aggregate_type)
    }

    /// The aggregate type and the event type of each function, apart from those of these aggregate types.
    pub(super) fn types(&self, except: &BTreeSet<String>) -> Vec<(&'static str, &'static str)> {
        let keys = self.by_key.keys().filter(|key| !except.contains(key.aggregate_type));
        keys.map(|key| (key.aggregate_type, key.event_type)).collect()
    }

    /// The event types of those functions, without their versions.
    pub(super) fn event_types(&self, except: &BTreeSet<String>) -> BTreeSet<String> {
        self.types(except).into_iter().map(|(_, event_type)| unversioned(event_type).to_owned()).collect()
    }

    /// Whether such an event has a function, or is ignored.
    pub(super) fn expect(&self, aggregate_type: &str, event_type: &str) -> bool {
        self.find(Key { aggregate_type, event_type, content: Content::Payload }).is_some()
            || self.ignored.contains(event_type)
    }

    fn find(&self, key: Key<'_>) -> Option<Registered> {
        self.by_key.get(&key).cloned()
    }

    /// `None` if the event is ignored. The errors quote nothing, since `outbox blocked` masks quoted text.
    fn choose(&self, event: &handler::Event) -> Result<Option<Registered>, HandlerError> {
        let handler::Event { aggregate_type, event_type, .. } = event;
        let key = Key { aggregate_type, event_type, content: Content::of(event) };
        match self.find(key) {
            Some(function) => Ok(Some(function)),
            None if self.find(Key { content: Content::Payload, ..key }).is_some() => {
                Err(HandlerError::invalid_payload(format!(
                    "{event_type} is a tombstone: handle it with Functions::on_tombstone"
                ))
                .in_own_words())
            }
            None if self.ignored.contains(event_type) => Ok(None),
            None => Err(HandlerError::of_own_step("the event has no function")(format!(
                "add {event_type} of the aggregate type {aggregate_type} with Functions::on, or call Service::ignore"
            ))),
        }
    }

    /// All of them as the one function of a [`Handler`](handler::Handler).
    pub(super) fn combined(self: Arc<Self>) -> TransactionFn {
        Arc::new(move |event, tx| {
            let chosen = self.choose(&event);
            Box::pin(async move {
                match chosen? {
                    None => Ok(()),
                    Some(Registered { function, .. }) => function(event, tx).await,
                }
            })
        })
    }

    /// Makes an event's remote call, if it has one.
    pub(super) fn first_step(self: Arc<Self>) -> FirstStep {
        Arc::new(move |event| match self.choose(&event) {
            Ok(Some(Registered { call: Some(RemoteCall { first_step, .. }), .. })) => first_step(event),
            _ => Box::pin(ready(Ok(None))),
        })
    }
}

/// Decodes each event with `read`, and then calls `function` in the event's trace.
fn decoding<T, R, F>(read: R, function: F) -> Registered
where
    R: Fn(handler::Event) -> Result<Event<T>, HandlerError> + Send + Sync + 'static,
    F: for<'a, 'c> Fn(Event<T>, &'a mut PgTransaction<'c>) -> Call<'a> + Send + Sync + 'static,
{
    let function: TransactionFn = Arc::new(move |raw, tx| {
        let event = match read(raw) {
            Ok(event) => event,
            Err(error) => return Box::pin(ready(Err(error))),
        };

        Box::pin(trace::handling(trace_of(&event), function(event, tx)))
    });
    Registered { function, call: None, set: None }
}

/// A call's result as it is stored.
fn encode_result<R: Serialize + DeserializeOwned>(result: &R) -> Result<String, HandlerError> {
    let json = payload::encode_readable(result).map_err(HandlerError::unstorable_result)?;
    if json.len() > MAX_BYTES {
        return Err(HandlerError::unstorable_result(
            "it exceeds 1 MiB as JSON: return only what the second step needs",
        )
        .in_own_words());
    }
    Ok(json)
}

fn trace_of<T>(event: &Event<T>) -> Option<Trace> {
    event.traceparent.clone().map(|parent| Trace { parent, state: event.tracestate.clone() })
}
