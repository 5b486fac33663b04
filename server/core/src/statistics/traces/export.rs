//! [`Exporter`] makes spans by OpenTelemetry's conventions for databases, and sends them by OTLP.
//!
//! The SDK has the bounded queue and the thread. It reads the variables for headers, time limits,
//! batches and the resource itself.

use std::time::{Duration, UNIX_EPOCH};

use opentelemetry::trace::{Span, SpanKind, Status, Tracer, TracerProvider};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_otlp::{Protocol, SpanExporter, WithExportConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkError;
use opentelemetry_sdk::trace::{Sampler, SdkTracer, SdkTracerProvider};

use super::CommandSpan;
use super::options::Options;

const PROGRAM: &str = "ferrokit-server";
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// How long the collector may delay the end of the server.
const FLUSH_TIME: Duration = Duration::from_secs(2);

pub(super) struct Exporter {
    provider: SdkTracerProvider,
    tracer: SdkTracer,
}

impl Exporter {
    pub(super) fn start(options: &Options) -> Result<Self, String> {
        // The HTTP client takes the process' provider. This fails only if there is one already.
        let _ = ferrokit_tls::provider().install_default();
        let builder = SpanExporter::builder().with_http().with_protocol(Protocol::HttpBinary);
        let exporter = builder.with_endpoint(&options.url).build().map_err(|it| it.to_string())?;
        let mut resource = Resource::builder();
        if options.lacks_service_name {
            resource = resource.with_service_name(PROGRAM);
        }
        let provider = SdkTracerProvider::builder()
            .with_resource(resource.build())
            .with_sampler(Sampler::AlwaysOn)
            .with_batch_exporter(exporter)
            .build();
        let scope = InstrumentationScope::builder(PROGRAM).with_version(VERSION).build();
        Ok(Self { tracer: provider.tracer_with_scope(scope), provider })
    }

    pub(super) fn record(&self, command: CommandSpan<'_>) {
        let name = command.name.replace('|', " ").to_ascii_uppercase();
        let mut attributes = vec![
            KeyValue::new("db.system.name", "redis"),
            KeyValue::new("db.operation.name", name.clone()),
            KeyValue::new("db.namespace", command.database.to_string()),
            KeyValue::new("client.address", command.client_address),
        ];
        if let Some(port) = command.client_port {
            attributes.push(KeyValue::new("client.port", i64::from(port)));
        }
        if command.calls > 1 {
            attributes.push(KeyValue::new("db.operation.batch.size", command.calls as i64));
        }
        if let Some(code) = command.error_code {
            attributes.push(KeyValue::new("db.response.status_code", code.to_owned()));
            attributes.push(KeyValue::new("error.type", code.to_owned()));
        }
        let end = UNIX_EPOCH + Duration::from_micros(command.end_unix_micros);
        let builder = self.tracer.span_builder(name).with_kind(SpanKind::Server);
        let builder = builder.with_start_time(end - command.time).with_attributes(attributes);
        let mut span = builder.start(&self.tracer);
        if command.error_code.is_some() {
            // The text of an error can quote an argument.
            span.set_status(Status::error(""));
        }
        span.end_with_timestamp(end);
    }

    pub(super) fn stop(&self) {
        match self.provider.shutdown_with_timeout(FLUSH_TIME) {
            Ok(()) | Err(OTelSdkError::AlreadyShutdown) => {}
            Err(error) => tracing::warn!(%error, "the last spans were not sent"),
        }
    }
}
