//! Spans leave by OTLP, as the variables of OpenTelemetry say: <https://opentelemetry.io/docs/specs/otel/protocol/exporter/>.

use std::time::Duration;

use opentelemetry_otlp::{OTEL_EXPORTER_OTLP_ENDPOINT, OTEL_EXPORTER_OTLP_TRACES_ENDPOINT, SpanExporter};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::SdkTracerProvider;

/// Maximum wait at exit for an unresponsive collector.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// Sends what is left when it is dropped.
pub(crate) struct Exporting(SdkTracerProvider);

/// Starts the export if an endpoint is set. A platform may set these variables for every process, so
/// a value that cannot be used only causes a warning.
pub(crate) fn export() -> Option<Exporting> {
    let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let is = |name, wanted| std::env::var_os(name).is_some_and(|value| value.eq_ignore_ascii_case(wanted));
    let is_off = is("OTEL_SDK_DISABLED", "true") || is("OTEL_TRACES_EXPORTER", "none");
    if is_off || ![OTEL_EXPORTER_OTLP_ENDPOINT, OTEL_EXPORTER_OTLP_TRACES_ENDPOINT].into_iter().any(is_set) {
        return None;
    }
    let exporter = SpanExporter::builder()
        .with_http()
        .build()
        .inspect_err(|error| {
            tracing::warn!(%error, "spans cannot be exported: check the OTEL_EXPORTER_OTLP_* variables");
        })
        .ok()?;
    let mut resource = Resource::builder();
    if !is_set("OTEL_SERVICE_NAME") {
        resource = resource.with_service_name("outbox");
    }
    let provider = SdkTracerProvider::builder().with_batch_exporter(exporter).with_resource(resource.build()).build();
    opentelemetry::global::set_tracer_provider(provider.clone());
    Some(Exporting(provider))
}

impl Drop for Exporting {
    fn drop(&mut self) {
        if let Err(error) = self.0.shutdown_with_timeout(SHUTDOWN_TIMEOUT) {
            tracing::warn!(%error, "the last spans were not exported");
        }
    }
}
