//! Code written against a released version must keep compiling. Unlike cargo-semver-checks, this also
//! covers items that are hidden from rustdoc. This file has 0.2.0, and each later release adds a
//! module. Never edit them to fix a build.
#![allow(unused, deprecated, elided_lifetimes_in_paths, clippy::pedantic, reason = "only has to compile")]

use std::time::Duration;

use ordered_outbox::{metrics, *};

macro_rules! paths {
    ($($module:ident)::+ => $($item:ident),+) => {{
        use $($module)::+::{$($item),+};
    }};
}

macro_rules! variants {
    ($($name:ident)::+ => $($variant:pat),+) => {{
        use $($name)::+::*;
        // A removed unit variant would otherwise become a catch-all binding.
        #[deny(non_snake_case)]
        fn matches(value: $($name)::+) {
            match value {
                $($variant => {})+
            }
        }
    }};
}

macro_rules! fields {
    ($($name:ident)::+ $(<$($argument:ty),+>)? => $($field:ident),+) => {{
        fn rebuild(value: $($name)::+ $(<$($argument),+>)?) {
            let $($name)::+ { $($field),+ } = value;
            let _ = $($name)::+ { $($field),+ };
        }
    }};
}

/// For a struct that users can read but not build.
macro_rules! readable {
    ($($name:ident)::+ => $($field:ident),+) => {{
        fn read(value: &$($name)::+) {
            $(let _ = &value.$field;)+
        }
    }};
}

macro_rules! members {
    ($name:ty => $($member:ident),+) => {
        $(let _ = <$name>::$member;)+
    };
}

// After the macros, which it uses.
#[path = "released_api/v0_3.rs"]
mod v0_3;
#[path = "released_api/v0_4.rs"]
mod v0_4;
#[path = "released_api/v0_5.rs"]
mod v0_5;
#[path = "released_api/v0_6.rs"]
mod v0_6;
#[path = "released_api/v0_7.rs"]
mod v0_7;
#[path = "released_api/v0_8.rs"]
mod v0_8;

#[path = "released_api/deprecated.rs"]
mod deprecated;

/// Implements only the required methods, so a new one must have a default.
struct Custom;

impl Publisher for Custom {
    fn destination(&self, _: &Message) -> Option<publisher::Destination> {
        None
    }

    fn limits(&self, _: &publisher::Destination) -> publisher::Limits {
        unimplemented!()
    }

    fn size(&self, _: &Message) -> usize {
        0
    }

    async fn publish(&self, _: &publisher::Destination, _: &[Message]) -> Vec<Outcome> {
        Vec::new()
    }
}

/// What the lists below cannot name: generic methods, provided methods and unit structs.
async fn calls(
    store: Store,
    adoption: migrate::adopt::Adoption,
    limits: publisher::Limits,
    recording: publisher::RecordingPublisher,
) {
    members! { Custom => aggregate_types, destinations, system, system_of }
    let _ = migrate::InvalidRolePrefix;
    let _ = [Check::new("name", State::Ok, ""), Check::ok("name", ""), Check::problem("name", "")];
    let _: Result<NewMessage, serde_json::Error> = NewMessage::new("order", "1", "Placed", &1);
    let _: NewMessage = NewMessage::from_json("order", "1", "Placed", "{}").header("name", "value");
    let _: Result<store::Verified, StoreError> = store.verify(1, Duration::ZERO, |_: u64, _: u64| {}).await;
    let _: Result<i64, _> = adoption.adopt(store.pool(), 1, |_: i64| {}).await;
    let _: usize = limits.fit([1]);
    recording.script(1, Vec::<Outcome>::new());
    let _: store::Login = store::Login::new(|| Ok(String::new()))
        .with_password(|_: store::Account| async { Ok(String::new()) })
        .in_schema("messages");
}

#[test]
fn paths_resolve() {
    paths! { ordered_outbox =>
        Check, ConfigError, Dispatcher, DispatcherConfig, DispatcherError, EnqueueError, Exporter,
        ExporterError, Health, Message, MessageId, Monitor, NewMessage, Outcome, Publisher, State,
        Status, Store, StoreError, Summary, Trouble, enqueue, enqueue_many
    }
    paths! { ordered_outbox::backoff => Backoff, jitter }
    paths! { ordered_outbox::check => Check, State }
    paths! { ordered_outbox::config =>
        ConfigError, DEDUPLICATION_WINDOW, DispatcherConfig, FINALIZE_MARGIN, MAX_BATCH_BYTES,
        MAX_BATCH_SIZE, MAX_GROUP_BATCHING, MAX_LEASE, MIN_LEASE, MIN_RETENTION
    }
    paths! { ordered_outbox::consumer => Envelope, Handled, SCHEMA, TABLE, in_order, is_new }
    paths! { ordered_outbox::dispatcher => Dispatcher, DispatcherError, Summary }
    paths! { ordered_outbox::enqueue =>
        EnqueueError, InvalidMessage, MAX_AGGREGATE_ID_CHARS, check_aggregate_id, check_headers,
        check_payload, enqueue, enqueue_many
    }
    paths! { ordered_outbox::fingerprint => Fingerprint }
    paths! { ordered_outbox::message => Message, MessageId, NewMessage, Status, UnknownStatus }
    paths! { ordered_outbox::metrics => ALL, Family, Kind, Label, Metric, Values }
    paths! { ordered_outbox::migrate =>
        InvalidRolePrefix, MigrateError, Migrated, POSTGRES_VERSIONS, RolePrefix, RolesError,
        SchemaError, check, create_consumer, grant_roles, known_version, run
    }
    paths! { ordered_outbox::migrate::adopt =>
        AdoptError, Adoption, LAST_ROWS, Mark, PayloadAs, Proposal, Refused, STEP, Trial, Unsorted,
        Wanted, take_back, take_back_script
    }
    paths! { ordered_outbox::outcome =>
        MAX_ERROR_CHARS, MAX_OUTAGE_WAIT, Outcome, Patience, Trouble, Verdict
    }
    paths! { ordered_outbox::publisher =>
        Destination, Limits, LinePublisher, Publisher, RecordingPublisher, RoutedPublisher,
        SnsPublisher, SqsPublisher
    }
    paths! { ordered_outbox::publisher::batch => Limits }
    paths! { ordered_outbox::publisher::lines => LinePublisher }
    paths! { ordered_outbox::publisher::recording => RecordingPublisher }
    paths! { ordered_outbox::publisher::routed => RouteError, RoutedPublisher }
    paths! { ordered_outbox::publisher::sns => Routes, SnsError, SnsPublisher }
    paths! { ordered_outbox::publisher::sqs =>
        Routes, SqsError, SqsPublisher, identity, is_refusal
    }
    paths! { ordered_outbox::store =>
        Account, Answer, AnswerError, Answered, AttemptsCount, AuditFilter, Claim, ClaimRequest,
        Contents, Death, Finalize, Finalized, Finding, Found, FoundOfAKind, Gate, GateFilter,
        GateGroup, GateOrder, Head, HeldBy, History, HistoryPart, Hold, HoldError, HoldKind,
        InTrouble, Inversions, Left, Listener, Login, Look, Marks, NewContents, News, Overtaken,
        Parked, PassedOver, Position, Purged, QueueOf, Recovered, Release, Replaced, Row, Said,
        Sample, Session, Stats, StatusCount, Store, StoreError, Surroundings, Swept, Untried,
        Verified, WaitsForRoute, Window
    }
}

#[test]
fn enums_match_exhaustively() {
    variants! { ConfigError =>
        BatchSize(_), BatchBytes(_), Zero(_), GroupBatching(_),
        PublishTimeout { publish_timeout, lease }, LeaseTooShort(_), Lease(_), Retention(_),
        Connections(_)
    }
    variants! { DispatcherError => GraceExceeded { grace, held }, Panicked(_) }
    variants! { EnqueueError => Invalid { index, source }, Insert(_), _ }
    variants! { Outcome =>
        Published { broker_message_id, broker_sequence }, Backoff { error },
        Defer { delay, reason }, Permanent { error }, Unavailable { trouble, error },
        TimedOut { error }, Unclassified { error }, Untried
    }
    variants! { State => Ok, Warning, Unknown, Problem }
    variants! { Status => Pending, Processing, Done, Dead }
    variants! { StoreError =>
        Url, UrlProtection(_), Connect { target, source }, Query { step, source }, OnlyReads,
        Row { step, id, reason }
    }
    variants! { Trouble =>
        Network, Timeout, Throttled, Internal, Credentials, Access, Kms, Queue, Endpoint, Route
    }
    variants! { enqueue::InvalidMessage =>
        Empty(_), AggregateIdTooLong(_), UnorderedIdTooLong(_), AggregateIdCharacter(_),
        PayloadNotJson(_), NulCharacter(_), PayloadCharacter(_), HeadersNotTexts, TooManyHeaders(_),
        HeaderName { name, problem }, EmptyAttribute(_), AttributeCharacter { name, character },
        TooLarge { size }
    }
    variants! { metrics::Family => Process, Table }
    variants! { metrics::Kind => Counter, Gauge, Histogram(_) }
    variants! { metrics::Values => Known(_), Queues, Version }
    variants! { migrate::MigrateError =>
        ServerTooOld { found }, Newer { found, known }, Failed(_), Query(_)
    }
    variants! { migrate::RolesError =>
        MayNotCreate { role, statements }, NotOwner { role, owner }, Query { step, source }
    }
    variants! { migrate::SchemaError =>
        Unmigrated, Older { found, known }, Newer { found, known }, Query(_)
    }
    variants! { migrate::adopt::AdoptError =>
        NoTable(_), ManyTables(_), Ours(_), NotATable(_), Inherited(_), Partition { table, parent },
        Adopted(_), NotAdopted(_), NoColumn { asked, columns }, Missing { table, flags, columns },
        Unsorted(_), Refused(_), StillWaiting(_, _), Changing, Query { step, source }
    }
    variants! { migrate::adopt::Mark => Set(_), Delete, Nothing }
    variants! { migrate::adopt::PayloadAs => Json, Text, Base64 }
    variants! { outcome::Verdict =>
        Done { broker_message_id, broker_sequence }, Backoff { delay, error },
        Defer { delay, error }, Dead { error }
    }
    variants! { publisher::routed::RouteError => Queue(_), Topic(_) }
    variants! { publisher::sns::Routes => All(_), ByAggregateType(_) }
    variants! { publisher::sns::SnsError =>
        Start(_), NoRoutes, MalformedArn { arn, problem },
        RegionMismatch { arn, actual, configured }, StandardTopic(_), TopicMissing { arn, code },
        CredentialsRefused(_), AccessDenied { arn, code }, Unreachable { arn, problem },
        Check { arn, problem }
    }
    variants! { publisher::sqs::SqsError =>
        NoRoutes, Source(_), MalformedUrl { url, problem }, NoRegion, RegionUnknown(_),
        RegionMismatch { url, actual, configured }, StandardQueue(_), QueueMissing { url, code },
        NoAuthorities, NoCredentials, CredentialsRefused(_), AccessDenied { url, code },
        Unreachable { url, problem }, Check { url, problem }
    }
    variants! { store::Answer => Retry, Replace(_), ReplaceContents(_), Skip }
    variants! { store::AnswerError =>
        Unknown(_), NotDead { id, status }, Overtaken(_), Changed(_), Payload(_), Headers(_),
        Store(_)
    }
    variants! { store::Finalized => Finalized, LeaseLost, Busy }
    variants! { store::Finding =>
        OutOfOrder, Overtaken, OrphanLease, StrandedHead, Late, SentAgain
    }
    variants! { store::GateOrder => Newest(_), Oldest(_), Widest(_, _) }
    variants! { store::HoldError => AlreadyHeld { kind, name }, NotHeld { kind, name }, Store(_) }
    variants! { store::HoldKind => Aggregate, AggregateType, Queue }
    variants! { store::News => Answered, Enqueued }
    variants! { store::Overtaken => Sent { id, by }, OnItsWay { id, by } }
}

#[test]
fn structs_keep_their_fields() {
    fields! { Check => name, subject, state, finding }
    fields! { DispatcherConfig =>
        owner, batch_size, batch_bytes, run_length, group_batching, concurrency, lease,
        publish_timeout, poll_interval, wake_up, patience, breaker, sample_interval, retention,
        shutdown_grace
    }
    fields! { Message =>
        id, lease_version, attempts, aggregate_type, aggregate_id, event_type, payload,
        headers_json, first_tried, created_at, age
    }
    fields! { NewMessage =>
        aggregate_type, aggregate_id, event_type, payload, headers, available_at, ordered
    }
    fields! { Summary =>
        claimed, published, backoff, deferred, dead, released, unavailable, outages, unclassified,
        lease_lost, stranded, order_gaps
    }
    fields! { backoff::Backoff => base, cap }
    fields! { consumer::Envelope => payload, attributes }
    fields! { consumer::Handled<(), ()> => done, failed }
    fields! { metrics::Label => name, values }
    fields! { metrics::Metric => name, help, kind, labels, family }
    fields! { migrate::Migrated => from, to }
    fields! { migrate::adopt::Proposal =>
        table, aggregate_type, aggregate_id, event_type, payload, headers, order_by, unsent, mark
    }
    fields! { migrate::adopt::Refused => reason, rows, examples }
    fields! { migrate::adopt::Trial => waiting, refused, unsorted }
    fields! { migrate::adopt::Unsorted => aggregates, examples }
    fields! { migrate::adopt::Wanted =>
        table, aggregate_type, aggregate_id, event_type, payload, payload_as, headers, more_headers,
        order_by, unsent, mark, only, takes_stored_order
    }
    fields! { outcome::Patience => max_attempts, max_defer_age, backoff }
    fields! { publisher::Limits => entries, bytes }
    fields! { store::Account => host, port, user }
    fields! { store::Answered =>
        id, answered_at, answered_by, login, action, kind, name, aggregate_id, reason, before, after
    }
    fields! { store::AttemptsCount => attempts, count }
    fields! { store::AuditFilter => before, message, aggregate }
    fields! { store::Claim => messages, window }
    fields! { store::ClaimRequest =>
        owner, lease, max_attempts, batch_size, batch_bytes, run_length, fill_up_to, look, except,
        queues
    }
    fields! { store::Contents => headers, payload }
    fields! { store::Death => id, aggregate_id, lease_version }
    fields! { store::Finalize => id, lease_version, verdict, ends_lane, insists }
    fields! { store::Found => id, aggregate_id, later_id }
    fields! { store::FoundOfAKind => total, first }
    fields! { store::Gate =>
        id, aggregate_type, aggregate_id, event_type, attempts, last_error, fingerprint, created_at,
        age_seconds, waiting, oldest_waiting_seconds
    }
    fields! { store::GateFilter => aggregate, aggregate_type, event_type, fingerprint, older_than }
    fields! { store::GateGroup =>
        fingerprint, text, gates, waiting, event_types, oldest_seconds, sample_id, sample_error
    }
    fields! { store::Head => id, status, available_at }
    fields! { store::HeldBy => kind, reason, held_by, held_at }
    fields! { store::History => messages, answers, next_before, read_back_to, passed_over }
    fields! { store::HistoryPart => before, since, limit, within }
    fields! { store::Hold => kind, name, reason, held_by, held_at, age_seconds, waiting }
    fields! { store::InTrouble => kind, name, trouble, error, since, age_seconds, reported_by }
    fields! { store::Inversions => inverted, reached, ended }
    fields! { store::Left => dead, tried }
    fields! { store::Look => takes_over, from, window, skip, tail, tail_window, tail_skip }
    fields! { store::Marks => database, are_here, others }
    fields! { store::NewContents => payload, headers, without_headers }
    fields! { store::Parked => rows, ended, reached }
    fields! { store::PassedOver => after, before }
    fields! { store::Purged => rows, ended, reached }
    fields! { store::QueueOf => aggregate_type, queue }
    fields! { store::Recovered => next_id, untried }
    fields! { store::Release => id, lease_version, is_first_try }
    fields! { store::Replaced => audit_id, payload, headers }
    fields! { store::Row =>
        id, aggregate_type, aggregate_id, event_type, status, attempts, created_at, available_at,
        first_tried_at, lease_owner, lease_until, lease_version, last_error, died_at, done_at,
        skip_reason, broker_message_id, broker_sequence, queue, waits_behind, held
    }
    fields! { store::Sample =>
        taken_at, took, pending, processing, done, dead, parked, expired_leases, gated_aggregates,
        held_aggregates, waiting_behind_gates, by_attempts, highest_attempts, oldest_pending,
        oldest_due, oldest_gate, oldest_done, purged, unrouted_types
    }
    fields! { store::Stats =>
        depth, oldest_undelivered_seconds, expired_leases, not_yet_due, gated_aggregates,
        waiting_behind_gates, waiting_behind_not_yet_due, attempts
    }
    fields! { store::StatusCount => status, count }
    fields! { store::Surroundings => database, schema, has_outbox, others, has_foreign_table }
    fields! { store::Swept => stranded, reached }
    fields! { store::Untried => messages, first_id, last_id }
    fields! { store::Verified => messages, without_sequence, findings }
    fields! { store::WaitsForRoute => aggregate_type, aggregates, first }
    fields! { store::Window =>
        reached, tail, ended, aggregates, waiting, excepted, lost_of_backlog, lost_of_tail, expired
    }
}

#[test]
fn methods_and_constants_exist() {
    members! { Dispatcher<Custom> => drain, health, new, run }
    members! { DispatcherConfig => checks, problems, validate }
    members! { Exporter => install, render, upkeep }
    members! { Health => is_dispatching, trouble }
    members! { Message => headers, size_bytes }
    members! { Monitor => new, serve, waits_for, watch }
    members! { NewMessage => available_at, unordered, validate }
    members! { Outcome => class, is_published, published }
    members! { Status => as_str }
    members! { Store =>
        answer, audit, check_retention, check_routes, check_schema, check_work, check_writable,
        checks, claim, close, connect, connect_through_pooler, contents, death, deaths, finalize,
        gate_groups, gates, give_back, grant_roles, head, history, hold, holds,
        inversions, is_pooled, is_unrouted, is_writable, known, left, listen, log_in_by, marks,
        migrate, migrate_consumer, new, overtaken, park, pool, purge, purge_turn, reap, recover,
        release, replace, replace_contents, replaced, replaced_contents, retry, sample, session,
        show, skip, source, stats, surroundings, sweep, troubles, unhold, waiting_for_route
    }
    members! { StoreError => is_of_a_row }
    members! { Trouble => ALL, as_str }
    members! { backoff::Backoff => ceiling, full_jitter }
    members! { consumer::Envelope => open }
    members! { fingerprint::Fingerprint => key, of, text }
    members! { migrate::adopt::Adoption => proposal, propose, script, trial }
    members! { outcome::Patience => verdict }
    members! { publisher::Destination => as_str, label, new }
    members! { publisher::LinePublisher => is_unread, to_file, to_stdout, unread }
    members! { publisher::RecordingPublisher => accepted, accepted_ids, new, requests }
    members! { publisher::RoutedPublisher => checks, connect_lazy, reach }
    members! { publisher::SnsPublisher =>
        checks, checks_at, connect, connect_at, connect_lazy, connect_lazy_at, reach
    }
    members! { publisher::SqsPublisher =>
        check_source, checks, checks_at, connect, connect_at, connect_lazy, connect_lazy_at, reach,
        waiting
    }
    members! { store::Answer => new_contents }
    members! { store::Finalize => new }
    members! { store::Finding => is_violation }
    members! { store::GateOrder => NEWEST, OLDEST, WIDEST, after }
    members! { store::Listener => next }
    members! { store::Login => check_url, through_pooler }
    members! { store::Look => after, from_the_front }
    members! { store::NewContents => check }
    members! { store::Overtaken => id }
    members! { store::Position => new }
    members! { store::Release => new }
    members! { store::Session => claim, finalize, is_resting, release, rest, sleep }
    members! { store::Surroundings => missing, place }
    members! { store::Verified => violations }
}

/// The length of an array is part of its type.
#[test]
fn released_arrays_keep_their_length() {
    use ordered_outbox::metrics::{ALL, CATALOG, Metric};
    use ordered_outbox::outcome::Trouble;

    let _: [Trouble; 10] = Trouble::ALL;
    let released: [Metric; 48] = ALL;
    assert!(released.iter().all(|old| CATALOG.iter().any(|metric| metric.name == old.name)));
}
