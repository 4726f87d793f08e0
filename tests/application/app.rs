//! An axum application with its own state, repository, errors, metrics and AWS configuration.
//! docs/guides/existing-application.md quotes it.

use std::sync::Arc;
use std::time::Duration;

use aws_config::SdkConfig;
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use ordered_outbox::service::{Event, EventType, Functions, HandlerError, Outbox, Service, configure_recorder};
use serde::{Deserialize, Serialize};
use sqlx::{PgPool, PgTransaction};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
pub(crate) enum OrderEvent {
    Placed { cents: i64 },
    Cancelled,
}

impl OrderEvent {
    const PLACED: EventType<Self> = EventType::new("order", "OrderPlaced");
    const CANCELLED: EventType<Self> = EventType::new("order", "OrderCancelled");

    pub(crate) const fn event_type(&self) -> EventType<Self> {
        match self {
            Self::Placed { .. } => Self::PLACED,
            Self::Cancelled => Self::CANCELLED,
        }
    }
}

pub(crate) const INVOICED: EventType<i64> = EventType::new("invoice", "Invoiced");

#[derive(Debug, thiserror::Error)]
enum AppError {
    #[error("the tax service is unavailable")]
    TaxUnavailable,
    #[error("the amount is not positive")]
    InvalidAmount,
    #[error(transparent)]
    Database(#[from] sqlx::Error),
    #[error(transparent)]
    Outbox(#[from] ordered_outbox::service::Error),
}

fn classify(error: AppError) -> HandlerError {
    match error {
        AppError::TaxUnavailable => HandlerError::deferred(error, Duration::from_secs(15)),
        AppError::InvalidAmount => HandlerError::permanent(error),
        AppError::Database(_) | AppError::Outbox(_) => error.into(),
    }
}

/// The repository.
struct Invoices;

impl Invoices {
    async fn insert(tx: &mut PgTransaction<'_>, order_id: &str, cents: i64) -> Result<(), AppError> {
        sqlx::query("INSERT INTO invoices VALUES ($1, $2)").bind(order_id).bind(cents).execute(&mut **tx).await?;
        Outbox::new().enqueue(tx, INVOICED.message(order_id, &cents)?).await?;
        Ok(())
    }

    async fn void(tx: &mut PgTransaction<'_>, order_id: &str) -> Result<(), AppError> {
        sqlx::query("UPDATE invoices SET cents = 0 WHERE order_id = $1").bind(order_id).execute(&mut **tx).await?;
        Ok(())
    }
}

pub(crate) struct App {
    /// `None` while the tax service is unavailable.
    pub(crate) tax_percent: Option<i64>,
}

impl App {
    async fn bill(&self, event: Event<OrderEvent>, tx: &mut PgTransaction<'_>) -> Result<(), AppError> {
        match event.payload {
            OrderEvent::Placed { cents } => Invoices::insert(tx, &event.aggregate_id, self.with_tax(cents)?).await,
            OrderEvent::Cancelled => Invoices::void(tx, &event.aggregate_id).await,
        }
    }

    fn with_tax(&self, cents: i64) -> Result<i64, AppError> {
        if cents <= 0 {
            return Err(AppError::InvalidAmount);
        }
        Ok(cents + cents * self.tax_percent.ok_or(AppError::TaxUnavailable)? / 100)
    }
}

pub(crate) fn service(pool: PgPool, app: Arc<App>) -> Service {
    let functions = Functions::with_classifier(app, classify)
        .on(OrderEvent::PLACED, App::bill)
        .on(OrderEvent::CANCELLED, App::bill);
    Service::new("billing", pool)
        .functions(functions)
        .on_error(|event, error| tracing::warn!(%error, kind = ?error.kind(), "{} has failed", event.name))
}

pub(crate) fn install_recorder() -> anyhow::Result<PrometheusHandle> {
    let metrics = configure_recorder(PrometheusBuilder::new()).install_recorder()?;
    tokio::spawn(run_upkeep(metrics.clone()));
    Ok(metrics)
}

pub(crate) async fn run_upkeep(metrics: PrometheusHandle) {
    loop {
        tokio::time::sleep(Duration::from_secs(5)).await;
        metrics.run_upkeep();
    }
}

fn probes(service: Service) -> Router {
    let unavailable = |reason| (StatusCode::SERVICE_UNAVAILABLE, reason);
    Router::new()
        .route("/healthz", get(async move |State(it): State<Service>| it.health().await.map_err(unavailable)))
        .route("/readyz", get(async move |State(it): State<Service>| it.readiness().await.map_err(unavailable)))
        .with_state(service)
}

/// What `main` has set up.
pub(crate) struct Process<'a> {
    pub(crate) pool: PgPool,
    pub(crate) app: Arc<App>,
    pub(crate) aws: SdkConfig,
    pub(crate) file: &'a str,
    pub(crate) listener: TcpListener,
    pub(crate) router: Router,
    pub(crate) shutdown: CancellationToken,
}

pub(crate) async fn run(process: Process<'_>) -> anyhow::Result<()> {
    let Process { pool, app, aws, file, listener, router, shutdown } = process;

    let service = service(pool, app).aws_config(&aws).config_text(file)?;
    service.migrate().await?;

    let router = router.merge(probes(service.clone()));
    let api = axum::serve(listener, router).with_graceful_shutdown(shutdown.clone().cancelled_owned());
    tokio::try_join!(async { anyhow::Ok(api.await?) }, async { Ok(service.run(shutdown.cancelled()).await?) })?;

    Ok(())
}
