//! `POST /webhook` takes the provider's notice that a charge has changed.

use axum::Router;
use axum::http::StatusCode;
use axum::routing::post;
use ordered_outbox::service::{ErrorKind, EventType, ExternalEvent, Service};
use serde::{Deserialize, Serialize};

/// It has the order's aggregate id, so it waits in the inbox until the charge is recorded as pending.
pub(super) const CHARGE_CHANGED: EventType<Notice> = EventType::new("charge", "ChargeChanged");

#[derive(Serialize, Deserialize)]
pub(super) struct Notice {
    id: String,
    /// The idempotency key of the charge.
    key: String,
}

pub fn webhook(service: Service) -> Router {
    Router::new().route("/webhook", post(async move |body: String| store(&service, &body).await))
}

async fn store(service: &Service, body: &str) -> StatusCode {
    let Ok(Notice { id, key }) = serde_json::from_str(body) else { return StatusCode::BAD_REQUEST };
    let Some(order_id) = key.strip_prefix("charge-") else { return StatusCode::BAD_REQUEST };

    let event = ExternalEvent {
        source: "provider",
        id: &id,
        aggregate_type: CHARGE_CHANGED.aggregate_type(),
        aggregate_id: order_id,
        event_type: CHARGE_CHANGED.name(),
        body,
    };
    match service.receive(event).await {
        Ok(_is_new) => StatusCode::OK,
        Err(error) if error.kind() == ErrorKind::InvalidMessage => StatusCode::BAD_REQUEST,
        Err(error) => {
            tracing::error!(%error, "a webhook was not stored");
            StatusCode::SERVICE_UNAVAILABLE
        }
    }
}
