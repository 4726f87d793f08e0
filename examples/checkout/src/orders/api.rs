//! `PUT /orders/ID` places an order, and `GET` shows its status.

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::put;
use axum::{Json, Router};
use ordered_outbox::service::{Error, ErrorKind};
use sqlx::PgPool;

use crate::events::Order;

pub fn api(pool: PgPool) -> Router {
    Router::new().route("/orders/{id}", put(place).get(show)).with_state(pool)
}

async fn place(State(pool): State<PgPool>, Path(id): Path<String>, Json(order): Json<Order>) -> StatusCode {
    super::place(&pool, &id, &order).await.map_or_else(status_code, |()| StatusCode::CREATED)
}

async fn show(State(pool): State<PgPool>, Path(id): Path<String>) -> Result<String, StatusCode> {
    sqlx::query_scalar("SELECT status FROM orders WHERE id = $1").bind(id).fetch_one(&pool).await.map_err(status_code)
}

fn status_code(error: impl Into<anyhow::Error>) -> StatusCode {
    let error = error.into();
    if error.downcast_ref().map(Error::kind) == Some(ErrorKind::InvalidMessage) {
        return StatusCode::UNPROCESSABLE_ENTITY;
    }
    match error.downcast_ref() {
        Some(sqlx::Error::RowNotFound) => StatusCode::NOT_FOUND,
        Some(sqlx::Error::Database(cause)) if cause.is_unique_violation() => StatusCode::CONFLICT,
        Some(sqlx::Error::Database(cause)) if cause.is_check_violation() => StatusCode::UNPROCESSABLE_ENTITY,
        _ => {
            tracing::error!(%error, "a request has failed");
            StatusCode::INTERNAL_SERVER_ERROR
        }
    }
}
