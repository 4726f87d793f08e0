//! What version 0.4.0 added. The lists follow its rustdoc JSON, with hidden items but without the
//! feature `internals`, which only this repository's tests use.

use super::*;

/// What the lists below cannot name: generic methods.
fn calls(delivery: consumer::Delivery, config: publisher::webhook::WebhookConfig) {
    let _: NewMessage = NewMessage::from_bytes("order", "1", "Placed", b"bytes", "application/octet-stream");
    let _: Result<Vec<u8>, NotBase64> = delivery.bytes();
    let _: handler::HandlerError = handler::HandlerError::deferred("reason", Duration::ZERO);
    let _: Result<_, publisher::webhook::WebhookError> =
        config.with_ca_file("path").and_then(|config| config.with_client_certificate("path", "path"));
}

#[test]
fn paths_resolve() {
    paths! { ordered_outbox => NotBase64, cli_main }
    paths! { ordered_outbox::operator::resend => Period }
}

#[test]
fn enums_keep_their_variants() {
    variants! { operator::NotSent => Contradicted(_), _ }
    variants! { operator::OperatorError => Contradicted { id, effect, .. }, NotContradicted(_), _ }
}

#[test]
fn structs_keep_their_fields() {
    readable! { Received => delayed }
    readable! { handler::Event => bytes }
    readable! { operator::Applied => copy }
    readable! { operator::Progress => delivered }
    readable! { operator::resend::Period => by_creation, applied, created, both }
    readable! { operator::resend::Preview =>
        moved_from, moved_to, unmarked, since, until, period, already_copied
    }
    readable! { operator::resend::Selection => by_creation, skip_copied }
    readable! { reconcile::Parties => since }
    readable! { store::PastSample => blocked_without_gate, failures_per_second }
}

#[test]
fn methods_and_constants_exist() {
    members! { Dispatcher<Custom> => source_queue }
    members! { Receiver => confirm_empty }
    members! { Store => require_apply, requires_apply }
    members! { migrate::Script => require_apply }
    members! { operator::Action => applying_again }
    members! { operator::Plan => by_cause, skipping_unapplied, warning }
    members! { publisher::webhook::WebhookConfig => with_quoted_idempotency_key }
}
