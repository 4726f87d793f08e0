//! What version 0.8.0 added, without the feature `internals`, which only this repository's tests use.

use std::sync::Arc;

use chrono::{DateTime, Utc};
use metrics_exporter_prometheus::PrometheusBuilder;
use sqlx::{PgPool, PgTransaction};

use super::*;
use ordered_outbox::service::{
    Error, Event, EventType, Functions, HandlerError, ReconcileSchedule, Service, StateFn, Warning,
};

const PLACED: EventType<i64> = EventType::new("order", "Placed");

struct App;

impl App {
    async fn method<T>(&self, event: Event<T>, _: &mut PgTransaction<'_>) -> anyhow::Result<()> {
        let _: DateTime<Utc> = event.enqueued_at();
        let _: Duration = event.since_first_try();
        Ok(())
    }
}

fn register<E: 'static>(
    functions: Functions<App, E>,
    function: impl for<'a, 'c> StateFn<&'a App, i64, &'a mut PgTransaction<'c>, E>,
) -> Functions<App, E> {
    functions.on(PLACED, function)
}

async fn service_calls(pool: PgPool, aws: &aws_config::SdkConfig, since: reconcile::Moment) -> Result<(), Error> {
    let schedule = ReconcileSchedule::new("billing", "url")
        .inbox_schema("inbox")
        .aggregate_type("order")
        .every(Duration::ZERO)
        .short_every(Some(Duration::ZERO))
        .older_than(Duration::ZERO)
        .since(since);
    let classify = |error: anyhow::Error| HandlerError::permanent(error);

    let service: Service = Service::new("shop", pool.clone())
        .functions(register(Functions::new(App), App::method::<i64>))
        .functions(Functions::with_classifier(Arc::new(App), classify).on_tombstone(PLACED, App::method::<()>))
        .on_error(|_: &Event<()>, _: &HandlerError| {})
        .database_pool("bank", pool)
        .aws_config(aws)
        .reconcile(schedule)
        .ignore_warning(Warning::Replication)
        .inbox_timeout(Duration::ZERO)
        .share_inbox()
        .config_file("outbox.toml")?
        .config_text("")?;

    let _: [Result<(), String>; 2] = [service.health().await, service.readiness().await];
    let _: service::Test = service.test().await?.since_first_try(Duration::ZERO);
    let _: PrometheusBuilder = service::configure_recorder(PrometheusBuilder::new());
    Ok(())
}

#[test]
fn enums_keep_their_variants() {
    variants! { service::Warning => Replication, Reconciliation, _ }
    variants! { service::FailureKind => Outage, _ }
}
