//! Helpers for an application's tests.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use sqlx::postgres::PgRow;
use sqlx::{AssertSqlSafe, Connection as _, PgTransaction, Row as _};

use super::builder::Service;
use super::error::Error;
use super::event::{Event, TEST_SOURCE};
use super::event_type::EventType;
use super::outbox::in_schema;
use crate::enqueue::headers;
use crate::inbox::handler::group::{Group, GroupApplier};
use crate::inbox::handler::remote::{FirstStep, with_result};
use crate::inbox::handler::transaction::{Applier, ensure_ended};
use crate::inbox::handler::{self, EventTimes, HandlerError, TransactionFn};
use crate::inbox::rollback::{changed_since, states};
use crate::message::{Message, MessageId, NewMessage};
use crate::store::quoted;

/// Delivers events to a service's functions, and lists what was enqueued. It contacts no broker.
///
/// Deliveries commit, so each test needs a database of its own, which `#[sqlx::test]` provides.
///
/// ```no_run
/// # use ordered_outbox::service::{EventType, FailureKind, HandlerError, Service};
/// # const PAID: EventType<i64> = EventType::new("order", "OrderPaid");
/// # const BOOKED: EventType<i64> = EventType::new("entry", "Booked");
/// # async fn test(service: Service) -> Result<(), HandlerError> {
/// let test = service.test().await?;
///
/// test.deliver(PAID, "order-42", &1999).await?;
/// assert_eq!(test.enqueued(BOOKED).await?[0].payload, 1999);
///
/// let error = test.deliver(PAID, "order-43", &-1).await.unwrap_err();
/// assert_eq!(error.kind(), FailureKind::Permanent);
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Test {
    service: Service,
    checks_rollback: bool,
    since_first_try: Duration,
    /// By aggregate id: the event whose last delivery has failed.
    unfinished: Mutex<HashMap<String, Unfinished>>,
}

/// An event that blocks its aggregate.
#[derive(Clone, Debug)]
struct Unfinished {
    message: NewMessage,
    failed_tries: u32,
    /// What its call has returned, unless that is safe to repeat.
    call_result: Option<String>,
}

impl Service {
    /// Installs the outbox and the inbox in a test's database, and returns the helper for that test.
    ///
    /// # Errors
    /// As [`migrate`](Self::migrate).
    pub async fn test(&self) -> Result<Test, Error> {
        let service = self.clone().outbox(self.own_outbox());
        service.install_tables().await?;
        Ok(Test { service, checks_rollback: true, since_first_try: Duration::ZERO, unfinished: Mutex::default() })
    }
}

impl Test {
    /// Calls each function only once. Use it if one writes outside its transaction on purpose, or if a mock
    /// expects one call.
    #[must_use]
    pub fn without_rollback_check(self) -> Self {
        Self { checks_rollback: false, ..self }
    }

    /// Delivers each event as a retry, whose [first try](Event::since_first_try) was this long ago.
    #[must_use]
    pub fn since_first_try(self, duration: Duration) -> Self {
        Self { since_first_try: duration, ..self }
    }

    /// Delivers an event as production would, and commits.
    ///
    /// The function runs twice, with both of its steps if it has two. The first time is the *rollback check*:
    /// it is rolled back, and must leave every table unchanged.
    ///
    /// An event that fails blocks its aggregate. Deliver the same event again to retry it, or [`skip`](Self::skip) it.
    /// If its call has succeeded, the retry runs only the second step.
    ///
    /// # Errors
    /// The function's own error, or what else would have failed the event. An event that waits behind another one is
    /// not delivered, and its error is a deferral.
    ///
    /// # Panics
    /// The function writes outside its transaction, or the payload would arrive changed.
    pub async fn deliver<T: PartialEq + Debug + Sync>(
        &self,
        event_type: EventType<T>,
        aggregate_id: &str,
        payload: &T,
    ) -> Result<(), HandlerError> {
        let message = event_type.message(aggregate_id, payload)?;
        assert_eq!(
            &Event::read(event_type, arriving(0, &message, headers(&message))?)?.payload,
            payload,
            "the payload of {} would arrive changed: if that is deliberate, use `deliver_message`",
            event_type.name()
        );
        self.deliver_message(message).await
    }

    /// Like [`deliver`](Self::deliver), for any message, and without the comparison of its payload.
    ///
    /// # Errors
    /// As [`deliver`](Self::deliver).
    ///
    /// # Panics
    /// The function writes outside its transaction.
    pub async fn deliver_message(&self, message: NewMessage) -> Result<(), HandlerError> {
        message.validate()?;
        let mut tried = self.unfinished_try_of(message)?;
        let delivered = self.try_once(&mut tried).await;

        tried.failed_tries += 1;
        let aggregate_id = tried.message.aggregate_id.clone();
        if tried.message.ordered {
            match &delivered {
                Ok(()) => self.unfinished().remove(&aggregate_id),
                Err(_) => self.unfinished().insert(aggregate_id, tried),
            };
        }
        delivered
    }

    /// Delivers these events in one transaction, as production may if their functions
    /// [share transactions](super::Functions::share_transactions). Each function runs twice, since the whole group
    /// gets the rollback check.
    ///
    /// ```no_run
    /// # use ordered_outbox::service::{EventType, HandlerError, Test};
    /// # const PAID: EventType<i64> = EventType::new("order", "OrderPaid");
    /// # async fn test(test: Test) -> Result<(), HandlerError> {
    /// test.deliver_together([PAID.message("order-1", &1999)?, PAID.message("order-2", &500)?]).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The first error of a function, or that of the commit. None of the events has then taken effect, and none blocks
    /// its aggregate. Production would try them again without that one, and then try it alone.
    ///
    /// # Panics
    /// The events do not all belong to one set of functions that shares transactions, or a function writes outside its
    /// transaction.
    pub async fn deliver_together(&self, messages: impl IntoIterator<Item = NewMessage>) -> Result<(), HandlerError> {
        let messages: Vec<_> = messages.into_iter().collect();
        let Some(first) = messages.first() else { return Ok(()) };
        self.assert_one_group(first, &messages);

        let schema = self.schema_of(first);
        let mut stored = Vec::new();
        for message in &messages {
            message.validate()?;
            stored.push(self.store(&schema, &self.unfinished_try_of(message.clone())?).await?);
        }

        let applier = GroupApplier::new(&quoted(&schema));
        if self.checks_rollback {
            let rolled_back = async {
                let mut tx = self.service.pool.begin().await?;
                let result = self.call_together(&applier, &mut tx, &stored).await;
                tx.rollback().await?;
                result.map(drop)
            };
            self.assert_no_write("a function of the group", rolled_back).await?;
        }

        let mut connection = self.service.pool.acquire().await?;
        let mut tx = connection.begin().await?;
        self.call_together(&applier, &mut tx, &stored).await?.commit(tx).await?;
        ensure_ended(&connection).inspect_err(|_| connection.close_on_drop())?;

        self.unfinished().retain(|_, unfinished| !messages.contains(&unfinished.message));
        Ok(())
    }

    fn assert_one_group(&self, first: &NewMessage, messages: &[NewMessage]) {
        let sets = self.service.functions.shared_sets();
        let set_of = |message: &NewMessage| sets.get(message.aggregate_type.as_str())?.get(message.event_type.as_str());

        for message in messages {
            assert!(
                set_of(message).is_some(),
                "{} shares no transaction: give it a function that is not remote, in a `Functions` with \
                 `share_transactions`",
                message.event_type
            );

            let is_same_set = set_of(first).zip(set_of(message)).is_some_and(|(one, other)| Arc::ptr_eq(one, other));
            assert!(
                is_same_set && self.schema_of(message) == self.schema_of(first),
                "{} never shares a transaction with {}: put both functions into one `Functions`, and let both events \
                 be received or both be the service's own",
                message.event_type,
                first.event_type
            );
        }
    }

    /// Records these stored events, each of which follows its idempotency key, and calls their functions.
    async fn call_together<'a>(
        &self,
        applier: &'a GroupApplier,
        tx: &mut PgTransaction<'_>,
        stored: &[(String, handler::Event)],
    ) -> Result<Group<'a>, HandlerError> {
        let mut source = "";
        let mut keys = Vec::new();
        for (key, event) in stored {
            let (own_source, id) = key.rsplit_once('-').ok_or("the idempotency key has no id")?;
            source = own_source;
            keys.push((id.parse()?, event.aggregate_id.as_str()));
        }

        let mut group = applier.record(tx, source, &keys).await?;
        if group.members().len() < stored.len() {
            return Err("an aggregate is locked, or has an unfinished message: deliver its events one by one".into());
        }

        let function = Arc::clone(&self.service.functions).combined();
        for (_, event) in stored {
            group.call_next(tx, event.clone(), &function, None).await?;
        }
        Ok(group)
    }

    /// Gives up the failed event that blocks this aggregate, as an operator's skip does.
    ///
    /// # Panics
    /// No event blocks it.
    #[track_caller]
    pub fn skip(&self, aggregate_id: &str) {
        let skipped = self.unfinished().remove(aggregate_id);
        assert!(skipped.is_some(), "no failed event blocks {aggregate_id}, so there is nothing to skip");
    }

    fn unfinished(&self) -> MutexGuard<'_, HashMap<String, Unfinished>> {
        self.unfinished.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What earlier deliveries of this message have left. It fails if another one is unfinished (P3).
    fn unfinished_try_of(&self, message: NewMessage) -> Result<Unfinished, HandlerError> {
        match self.unfinished().get(&message.aggregate_id).filter(|_| message.ordered) {
            None => Ok(Unfinished { message, failed_tries: 0, call_result: None }),
            Some(head) if head.message == message => Ok(head.clone()),
            Some(Unfinished { message: head, .. }) => {
                let reason = format!(
                    "{} waits behind the unfinished {} of {}: deliver that again first, or call `Test::skip`",
                    message.event_type, head.event_type, head.aggregate_id
                );
                Err(HandlerError::deferred(reason, Duration::ZERO))
            }
        }
    }

    async fn try_once(&self, tried: &mut Unfinished) -> Result<(), HandlerError> {
        let Service { pool, functions, .. } = &self.service;
        let schema = &self.schema_of(&tried.message);
        let (key, event) = self.store(schema, tried).await?;

        let function = Arc::clone(functions).combined();
        let first_step = Arc::clone(functions).first_step();
        let was_answered = tried.call_result.is_some();
        if self.checks_rollback {
            self.check_rollback(&first_step, &function, event.clone(), tried).await?;
        }

        // A crash before the commit would repeat the call of the rollback check too.
        tried.call_result.take_if(|_| !was_answered);
        let function = with_result(&function, self.call(&first_step, event.clone(), tried).await?);

        let applier = Applier::new(&quoted(schema));
        let mut connection = pool.acquire().await?;
        let mut tx = connection.begin().await?;
        let uncommitted = applier.apply(&mut tx, &key, event, &function, None).await?;
        applier.commit(tx, uncommitted).await?;
        ensure_ended(&connection).inspect_err(|_| connection.close_on_drop())
    }

    /// The inbox, unless the message is one of the service's own.
    fn schema_of(&self, message: &NewMessage) -> String {
        let inbox = self.service.inbox().filter(|_| !self.service.own_types.contains(&message.aggregate_type));
        inbox.map_or_else(|| self.service.own_outbox().schema.into_owned(), str::to_owned)
    }

    /// Stores the message where nothing dispatches it. Returns its idempotency key, and what a handler would get.
    async fn store(&self, schema: &str, tried: &Unfinished) -> Result<(String, handler::Event), HandlerError> {
        let message = &tried.message;
        let headers = headers(message);
        let (key, id, payload, now): (String, MessageId, String, DateTime<Utc>) =
            sqlx::query_as(AssertSqlSafe(in_schema(include_str!("sql/test_request.sql"), schema)))
                .bind(&message.aggregate_type)
                .bind(&message.aggregate_id)
                .bind(&message.event_type)
                .bind(&message.payload)
                .bind(&headers)
                .fetch_one(&self.service.pool)
                .await?;

        let mut event = arriving(id, &NewMessage { payload, ..message.clone() }, headers)?;
        let enqueued_at = TimeDelta::from_std(self.since_first_try).ok().and_then(|age| now.checked_sub_signed(age));
        event.times = EventTimes {
            enqueued_at: enqueued_at.unwrap_or_default(),
            since_first_try: self.since_first_try,
            earlier_tries: tried.failed_tries + u32::from(!self.since_first_try.is_zero()),
        };
        Ok((key, event))
    }

    /// The result of the event's call, if it has one. It makes the call unless that result is stored.
    async fn call(
        &self,
        first_step: &FirstStep,
        event: handler::Event,
        tried: &mut Unfinished,
    ) -> Result<Option<String>, HandlerError> {
        if tried.call_result.is_some() {
            return Ok(tried.call_result.clone());
        }

        let stores_result = self.service.functions.remote_functions().any(|it| {
            it.settings.key_lifetime.limit().is_some()
                && it.aggregate_type == event.aggregate_type
                && it.event_type == event.event_type
        });
        let result = first_step(event).await?;
        tried.call_result = result.clone().filter(|_| stores_result);
        Ok(result)
    }

    async fn check_rollback(
        &self,
        first_step: &FirstStep,
        function: &TransactionFn,
        event: handler::Event,
        tried: &mut Unfinished,
    ) -> Result<(), HandlerError> {
        let subject = format!("the function for {}", event.event_type);
        let rolled_back = async {
            let call_result = self.call(first_step, event.clone(), tried).await?;
            let mut tx = self.service.pool.begin().await?;
            let result = with_result(function, call_result)(event, &mut tx).await;
            tx.rollback().await?;
            result
        };
        self.assert_no_write(&subject, rolled_back).await
    }

    async fn assert_no_write(
        &self,
        subject: &str,
        rolled_back: impl Future<Output = Result<(), HandlerError>>,
    ) -> Result<(), HandlerError> {
        let pool = &self.service.pool;
        let before = states(&mut *pool.acquire().await?).await?;

        let result = rolled_back.await;

        let changed = Vec::from_iter(changed_since(&before, &mut *pool.acquire().await?).await?).join(", ");
        assert!(
            changed.is_empty(),
            "{subject} was rolled back, but {changed} kept a write, which every retry would repeat: write only through \
             `tx`, and give each test a database of its own"
        );
        result
    }

    /// The committed messages of this type in the outbox, oldest first.
    ///
    /// # Errors
    /// A payload cannot be read, or the query failed.
    pub async fn enqueued<T>(&self, event_type: EventType<T>) -> Result<Vec<Event<T>>, HandlerError> {
        let mut events = self.all_enqueued().await?;
        events.retain(|it| it.aggregate_type == event_type.aggregate_type() && it.event_type == event_type.name());
        events.into_iter().map(|event| Event::read(event_type, event)).collect()
    }

    /// The event type of every committed message in the outbox, oldest first.
    ///
    /// # Errors
    /// The query failed.
    pub async fn enqueued_types(&self) -> Result<Vec<String>, HandlerError> {
        Ok(self.all_enqueued().await?.into_iter().map(|event| event.event_type).collect())
    }

    async fn all_enqueued(&self) -> Result<Vec<handler::Event>, HandlerError> {
        let sql = in_schema(include_str!("sql/test_enqueued.sql"), &self.service.own_outbox().schema);
        let rows = sqlx::query(AssertSqlSafe(sql)).fetch_all(&self.service.pool).await?;
        let read = |row: &PgRow| {
            let text = |column: &str| row.try_get::<String, _>(column);
            let message = NewMessage::from_json(
                text("aggregate_type")?,
                text("aggregate_id")?,
                text("event_type")?,
                text("payload")?,
            );
            let mut event = arriving(row.try_get("id")?, &message, text("headers")?)?;
            event.times.enqueued_at = row.try_get("created_at")?;
            Ok(event)
        };
        rows.iter().map(read).collect()
    }
}

/// What a handler would get for a stored message with these headers.
fn arriving(id: MessageId, message: &NewMessage, headers_json: String) -> Result<handler::Event, HandlerError> {
    let claimed = Message {
        id,
        aggregate_type: message.aggregate_type.clone(),
        aggregate_id: message.aggregate_id.clone(),
        event_type: message.event_type.clone(),
        payload: message.payload.clone(),
        headers_json,
        lease_version: 1,
        attempts: 1,
        first_tried: None,
        created_at: DateTime::UNIX_EPOCH,
        age: Duration::ZERO,
        ..Message::default()
    };
    handler::Event::new(&claimed.decoded(), TEST_SOURCE)
}
