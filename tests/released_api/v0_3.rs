//! What version 0.3.0 added. The lists follow its rustdoc JSON, with hidden items.

use std::future::{Ready, ready};
use std::num::NonZeroU32;

use super::*;

type Function = fn(handler::Event, &mut sqlx::PgConnection) -> Ready<Result<(), handler::HandlerError>>;
type Observer = fn(&store::Resend, Option<&operator::resend::Wait>);
type FutureOf<'t> = <Function as handler::HandlerFn<'t>>::Future;

/// What the lists below cannot name: generic methods and provided methods.
async fn calls(
    store: Store,
    login: store::Login,
    removal: migrate::adopt::Removal,
    plan: operator::Plan<'_>,
    mut draft: operator::resend::Draft,
    selection: operator::resend::Selection,
    run: operator::resend::Run<Observer>,
) {
    use publisher::webhook::{WebhookConfig, WebhookError};

    members! { Custom => is_handler, retry_after, source_name }
    let _: NewMessage = NewMessage::from_text("order", "1", "Placed", "text");
    let _: Result<store::Verification, StoreError> = store.verification(1, Duration::ZERO, |_: u64, _: u64| {}).await;
    let _: store::Login = login.preferring_schema("messages");
    let _: Result<_, consumer::InvalidDelivery> = consumer::Delivery::new("1", "source-1", [("name", "value")], "{}");
    let _: handler::HandlerError = handler::HandlerError::permanent("cause");
    let _: Result<i64, _> = removal.run(store.pool(), 1, |_: i64| {}).await;
    let _: Result<operator::Progress, operator::Stopped> =
        plan.execute(&store, NonZeroU32::MIN, ready(()), |_: &operator::Progress| {}).await;
    let _: Result<(), _> = draft.select(&selection, |_: u64| {}).await;
    let _: Result<operator::resend::Report, _> = run.publish(&Custom).await;
    let _: Result<WebhookConfig, WebhookError> = WebhookConfig::by_aggregate_type([("order", "url")])
        .and_then(|config| config.with_secret_file("path"))
        .and_then(|config| config.with_headers_file("path"));
}

#[test]
fn paths_resolve() {
    paths! { ordered_outbox => Received, Receiver, ReceiverError }
    paths! { ordered_outbox::check => Repairs }
    paths! { ordered_outbox::config => Backoff, Patience }
    paths! { ordered_outbox::consumer =>
        Arrival, Assignment, AuditRecord, Delivery, InvalidDelivery, LateMessage, Refusal,
        Resolution, admitted, deduplicate
    }
    paths! { ordered_outbox::dispatcher => Cursor, check_route_conflicts }
    paths! { ordered_outbox::handler => Event, Handler, HandlerError, HandlerFn }
    paths! { ordered_outbox::metrics => CATALOG }
    paths! { ordered_outbox::migrate => Script }
    paths! { ordered_outbox::migrate::adopt =>
        Decisions, Encoding, Findings, Mapping, Plan, Removal
    }
    paths! { ordered_outbox::operator =>
        Action, Applied, Delay, EraseTarget, Erased, Erasure, HoldTarget, NotSent, Obstacle,
        OperatorError, Plan, Progress, Risk, Stopped, Viewed, Waited, check_json, view,
        wait_until_sent
    }
    paths! { ordered_outbox::operator::moves =>
        Allowed, MAX_AGGREGATES, Move, MoveError, Obstacle, Outcome, Phase
    }
    paths! { ordered_outbox::operator::resend =>
        Draft, Moment, Preview, Problem, Purpose, Report, ResendError, Run, Selection, Wait, cancel,
        unfinished
    }
    paths! { ordered_outbox::publisher => WebhookPublisher }
    paths! { ordered_outbox::publisher::webhook =>
        Format, WebhookConfig, WebhookError, WebhookPublisher, destination
    }
    paths! { ordered_outbox::reconcile =>
        Difference, Kind, Moment, Parties, Reason, ReconcileError, Reconciliation, Scope, Totals,
        export_interval
    }
    paths! { ordered_outbox::store =>
        Access, Cause, CountedGate, Extension, Failing, NewSource, Original, PastSample,
        QueueChange, QueueChanges, Receipt, Received, Repair, Resend, Resent, RouteConflict,
        SourceError, Survey, Verification
    }
}

/// A list that ends in `_` is that of a `non_exhaustive` enum.
#[test]
fn enums_keep_their_variants() {
    variants! { ReceiverError => NotAnInbox, VisibilityTimeout, Blocked(_), Panicked(_), _ }
    variants! { consumer::Arrival => New(_), Duplicate, Late, Unknown, _ }
    variants! { consumer::Assignment => Source(_), NotSource(_), Nothing, _ }
    variants! { consumer::Refusal => NotListed(_), NotStored(_), Unknown(_), _ }
    variants! { consumer::Resolution => Admit, AdmitUnknown, Dismiss, _ }
    variants! { migrate::adopt::Encoding => Json, Text, Base64, Raw, _ }
    variants! { operator::Delay => Blocked(_), Leased, Retrying(_), Unclaimed, _ }
    variants! { operator::EraseTarget => Aggregate(_), Messages(_), _ }
    variants! { operator::NotSent => Skipped, Dead(_), TimedOut(_, _), _ }
    variants! { operator::Obstacle => NextDead(_), Behind(_), Held(_), NoRoute(_), _ }
    variants! { operator::OperatorError =>
        InvalidJson { part, reason, .. }, Unsendable { id, reason, .. }, BulkMove, NothingToErase,
        Unsent { id, status, .. }, InFlight(_), NoFilter, NoMatch, EmptyName,
        UnknownName { kind, name, suggestions, .. }, Moving, Resolve(_), Hold(_), Store(_), _
    }
    variants! { operator::Risk => RejectedAgain, _ }
    variants! { operator::moves::MoveError =>
        SameSource(_), Inbox, TooMany, Changed, Old(_), New(_), _
    }
    variants! { operator::moves::Obstacle =>
        Unknown, WrittenOnNew, Held { shard }, Moved { source_name }, NotStarted, NotFinished,
        Unsent { id }, Gate { id }, Resend, OpenTransaction, Stray { id }, Switched { id },
        NoDispatcher { shard, aggregate_type }, OtherDestination { aggregate_type, old, new },
        LowerIds { id }, _
    }
    variants! { operator::moves::Phase => Start, Finish, Close, Cancel, _ }
    variants! { operator::resend::Purpose =>
        Missing { queue_url, source, hold }, Again { repeat }, _
    }
    variants! { operator::resend::ResendError =>
        NoCondition, NoMatch(_), Mismatch(_), OtherSource(_, _), Inbox, Unfinished(_), Repeated(_),
        Stale, NotRunning(_), Leased(_), Lost(_), OtherPurpose(_), Store(_), _
    }
    variants! { operator::resend::Wait => Deduplication(_), Locked(_), Backlog, Outage(_), _ }
    variants! { publisher::webhook::Format => CloudEvents, Payload, _ }
    variants! { reconcile::Kind => Missing, Late, Gated, Unknown, Unapplied, _ }
    variants! { reconcile::Moment => At(_), Ago(_), _ }
    variants! { reconcile::Reason =>
        Unsent, InFlight, Skipped, Erased, Filtered, Purged, Expired, LegacyMark, _
    }
    variants! { reconcile::ReconcileError =>
        Producer(_), Consumer(_), Schema(_), Mismatch(_), Interrupted, _
    }
    variants! { store::NewSource => Keep, Random, Named(_), _ }
    variants! { store::SourceError => Invalid, InUse, Store(_), _ }
}

#[test]
fn structs_keep_their_fields() {
    fields! { operator::moves::Allowed => unknown, other_destination, lower_ids }
    fields! { operator::moves::Move => old, new, aggregates, allowed, by, reason }
    fields! { store::Extension => after, owner, rows }
    readable! { Received => stored, duplicates, gated }
    readable! { check::Repairs => repaired, remaining }
    readable! { consumer::AuditRecord => id, acted_at, acted_by, role, action, subject, reason }
    readable! { consumer::Delivery =>
        id, deduplication_id, aggregate_type, aggregate_id, attributes, payload
    }
    readable! { consumer::LateMessage =>
        entry, consumer, source, aggregate_type, aggregate_id, id, result, cause, state, received_at
    }
    readable! { handler::Event =>
        source, id, aggregate_type, aggregate_id, event_type, body, headers
    }
    readable! { migrate::adopt::Decisions =>
        stored_order, accept_refusals, accept_gates, accept_reordering, missed
    }
    readable! { migrate::adopt::Findings => questions, warnings, unused_columns, examined }
    readable! { migrate::adopt::Mapping =>
        aggregate_type, aggregate_id, event_type, payload, encoding, headers, more_headers,
        available_at, unordered, order_by, unsent, mark, only, ignored
    }
    readable! { migrate::adopt::Plan => adoption, proposal, details, trial, findings }
    readable! { operator::Applied => status, obstacle, risk, moved }
    readable! { operator::Erased => erased, skipped }
    readable! { operator::Progress => resolved, changed }
    readable! { operator::Stopped => progress, failure }
    readable! { operator::Viewed => payload, is_text, headers }
    readable! { operator::Waited => status, sent }
    readable! { operator::moves::Outcome => from, to, unknown, blocked }
    readable! { operator::resend::Preview =>
        messages, repeated, redirected, skipped, copies, purged, erased, unsendable, purged_before,
        waits_until
    }
    readable! { operator::resend::Problem => id, aggregate_id, cause }
    readable! { operator::resend::Report => resend, problems }
    readable! { operator::resend::Selection =>
        aggregates, aggregate_types, event_types, since, until
    }
    readable! { reconcile::Difference => kind, aggregate_id, ids, overtaken }
    readable! { reconcile::Parties => source, consumer, consumer_database, inbox, started_at }
    readable! { reconcile::Scope =>
        source, consumer, aggregates, aggregate_types, event_types, since, older_than
    }
    readable! { reconcile::Totals =>
        compared, missing, overtaken, late, gated, unknown, unapplied, waiting, dismissed,
        not_compared, purged_before, warnings
    }
    readable! { store::Access => now, can_read_headers, can_operate, sources }
    readable! { store::Cause => key, text }
    readable! { store::CountedGate =>
        id, aggregate_type, aggregate_id, event_type, cause, created_at, waiting
    }
    readable! { store::Failing => id, aggregate_id, age_seconds, error }
    readable! { store::Original =>
        aggregate_type, aggregate_id, event_type, available_at, headers, payload
    }
    readable! { store::PastSample =>
        taken_at, waiting, gated_aggregates, oldest_pending_seconds, sent_per_second
    }
    readable! { store::QueueChange => aggregate_id, id, queue, later_id, later_queue }
    readable! { store::QueueChanges => total, first }
    readable! { store::Receipt => message_id, source, producer_id, received_at, applied_at }
    readable! { store::Repair => aggregate_type, aggregate_id, event_type, is_text }
    readable! { store::Resend =>
        id, state, queue_url, queue, source, holds, rate, reason, started_by, started_at,
        finished_at, purged_before, lease_until, selected, resent, purged, erased, unsendable
    }
    readable! { store::Resent => message_id, resend_id, resent_at, copy_id, queue, by, reason }
    readable! { store::RouteConflict => dispatcher, reason }
    readable! { store::Verification => verified, queue_changes }
}

#[test]
fn methods_and_constants_exist() {
    members! { Check => strict }
    members! { DispatcherConfig => checks_for_handlers }
    members! { Health => blocked }
    members! { Message => idempotency_key }
    members! { Monitor => expect_no_dispatcher }
    members! { Receiver =>
        VISIBILITY_TIMEOUT, checks, connect, connect_at, drain, health, run, visibility_timeout
    }
    members! { Store =>
        access, arrivals, assign_marks, broken_adoptions, can_skip, census, check_identity,
        consumer_audit, consumer_drift, consumer_retention, failing, find_received,
        has_consumer_schema, has_messages, holds_from, is_inbox, late_checks, late_messages,
        migrate_inbox, oldest_waiting, original, receipts, repair, resends, resent, resolve_late,
        route_conflicts, rows, running_dispatchers, sample_history, set_consumer_retention,
        set_source, traceparent, transaction, unapplied, unordered
    }
    members! { dispatcher::Cursor => new, next, rewind, saw }
    members! { handler::Handler<Function> => new }
    members! { migrate::Script => consumer, inbox, new, outbox }
    members! { migrate::adopt::Plan => new }
    members! { migrate::adopt::Removal => new, script, warning }
    members! { operator::Action =>
        apply, dry_run, expecting, reason, repair, repair_received, replace, resolution, retry, skip
    }
    members! { operator::Erasure => execute, new, planned }
    members! { operator::HoldTarget =>
        abandoning_move, expecting, hold, hold_in_advance, kind, name, new, resolve, typed_as,
        unhold
    }
    members! { operator::Plan => accepted, including_blocked, new, rejected, unsendable }
    members! { operator::moves::Move => run }
    members! { operator::resend::Draft =>
        add, check, dry_run, new, preview, set_purged_before, start
    }
    members! { operator::resend::Preview => unavailable }
    members! { operator::resend::Run<Observer> => acquire, copy }
    members! { publisher::RoutedPublisher => with_safe_attributes }
    members! { publisher::SnsPublisher => with_safe_attributes }
    members! { publisher::WebhookPublisher => new, reach }
    members! { publisher::webhook::WebhookConfig => checks, new, with_format }
    members! { reconcile::Kind => as_str }
    members! { reconcile::Reconciliation => finish, parties, scanned, start, step }
    members! { reconcile::Totals => by_kind, differences, is_conclusive, is_ok }
    members! { store::CountedGate => matches }
    members! { store::Login => without_schema_fallback }
    members! { store::Resend => pending }
    members! { store::Session => extend }
    members! { store::Survey => new, step, store }
}
