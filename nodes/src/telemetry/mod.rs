//! Sets up logging and tracing. Fields of spans and events are ids, counts and reasons, never secrets.
//!
//! Logs go to standard error, as text or JSON. Traces are exported over OTLP if an endpoint is configured, and their
//! context is propagated as a W3C `traceparent` ([`trace`]).

pub mod counters;
pub mod disk_calls;
pub mod heartbeat_rate;
pub mod measures;
mod sampler;
#[cfg(test)]
mod tests;
pub mod trace;
pub mod traced_batches;

use crate::config::{LogFormat, TelemetryConfig};
use crate::tls::{roots, roots_of_this_host};
use fileio::log_output::{self, QueueOptions};
use opentelemetry::KeyValue;
use opentelemetry::trace::TracerProvider;
use opentelemetry_otlp::{SpanExporter, WithExportConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::SdkTracerProvider;
use sampler::RatioSampler;
use std::io::IsTerminal;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tonic::transport::ClientTlsConfig;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry};

/// At the end of the process, remaining spans are sent within this time.
const FLUSH_WITHIN: Duration = Duration::from_secs(3);

static IS_EXPORTING: AtomicBool = AtomicBool::new(false);

/// Whether this process sends its traces anywhere.
#[must_use]
pub fn is_exporting() -> bool {
    IS_EXPORTING.load(Ordering::Relaxed)
}

/// Keeps a blocked reader of standard error from blocking this process.
pub fn queue_log_output() {
    log_output::start(QueueOptions {
        bytes_max: 1 << 20,
        report_dropped: |dropped_lines| tracing::warn!(dropped_lines, "the reader of this log was too slow"),
    });
}

/// Why telemetry could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    #[error("the log filter `{filter}` is malformed: {why}; expected directives such as `info,nodes=debug`")]
    Filter { filter: String, why: String },
    #[error("cannot export traces to {endpoint}: {why}")]
    Exporter { endpoint: String, why: String },
    #[error("telemetry was already initialized in this process")]
    SetTwice,
}

/// Sends remaining spans when it is dropped.
#[must_use = "dropping it ends the export of traces"]
pub struct Telemetry {
    traces: Option<SdkTracerProvider>,
}

impl Telemetry {
    /// Sets up logs and traces of the process; `service` and `node` name it to the collector. Must be called in a
    /// tokio runtime.
    pub fn start(config: &TelemetryConfig, service: &str, node: &str) -> Result<Self, TelemetryError> {
        let directives = std::env::var("RUST_LOG").unwrap_or_else(|_| config.filter.clone());
        let filter = EnvFilter::try_new(without_repetitions(&directives))
            .map_err(|e| TelemetryError::Filter { filter: directives.clone(), why: e.to_string() })?;
        let traces = match &config.otlp_endpoint {
            Some(endpoint) => Some(exporter(endpoint, config, service, node)?),
            None => None,
        };
        let mut layers = vec![lines(config.format, filter)];
        if let Some(provider) = &traces {
            layers.push(spans(provider));
            IS_EXPORTING.store(true, Ordering::Relaxed);
        }
        tracing_subscriber::registry().with(layers).try_init().map_err(|_| TelemetryError::SetTwice)?;
        Ok(Telemetry { traces })
    }
}

impl Drop for Telemetry {
    fn drop(&mut self) {
        if let Some(traces) = self.traces.take() {
            // An unreachable collector does not matter at the end of the process.
            let _ = traces.shutdown_with_timeout(FLUSH_WITHIN);
        }
    }
}

type BoxedLayer = Box<dyn Layer<Registry> + Send + Sync>;

/// Silences repetitive library logs. openraft logs each attempt to reach a member or win an election, thirty per second
/// in a partitioned region. The NATS client does the same for its servers. The node's health issues report it once,
/// with the cause.
fn without_repetitions(directives: &str) -> String {
    let quiet = [("openraft", "error"), ("async_nats", "off")]
        .into_iter()
        .filter(|(name, _)| !directives.contains(name));
    quiet.fold(directives.to_owned(), |all, (name, level)| format!("{all},{name}={level}"))
}

fn lines(format: LogFormat, filter: EnvFilter) -> BoxedLayer {
    // Use colors only on a terminal, not in files.
    let is_coloured = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    // A line that cannot be written is lost. Reporting that on stderr would panic and end the node with a wrong exit
    // code.
    let layer = tracing_subscriber::fmt::layer().with_ansi(is_coloured).log_internal_errors(false);
    let layer = layer.with_writer(|| &log_output::STDERR);
    match format {
        LogFormat::Human => layer.with_filter(filter).boxed(),
        LogFormat::Json => layer.json().flatten_event(true).with_filter(filter).boxed(),
    }
}

/// Exports only this program's spans, since those of the exporter's own requests would cause further exports.
fn spans(provider: &SdkTracerProvider) -> BoxedLayer {
    let own = filter_fn(|metadata| {
        !["h2", "hyper", "tonic", "tower", "openraft"]
            .iter()
            .any(|other| metadata.target().starts_with(other))
    });
    tracing_opentelemetry::layer().with_tracer(provider.tracer("muster")).with_filter(own).boxed()
}

/// Checks the exporter's certificate files.
pub fn check(config: &TelemetryConfig) -> Result<(), TelemetryError> {
    config.otlp_endpoint.as_ref().map_or(Ok(()), |endpoint| tls(endpoint, config).map(drop))
}

/// The TLS configuration of an `https://` endpoint; none for others.
fn tls(endpoint: &str, config: &TelemetryConfig) -> Result<Option<ClientTlsConfig>, TelemetryError> {
    if !endpoint.starts_with("https://") {
        return Ok(None);
    }
    let roots = match &config.ca_file {
        Some(file) => roots(file),
        None => roots_of_this_host("telemetry.ca_file"),
    };
    let roots =
        roots.map_err(|e| TelemetryError::Exporter { endpoint: endpoint.to_owned(), why: e.to_string() })?;
    Ok(Some(ClientTlsConfig::new().trust_anchors(roots.roots)))
}

fn exporter(
    endpoint: &str,
    config: &TelemetryConfig,
    service: &str,
    node: &str,
) -> Result<SdkTracerProvider, TelemetryError> {
    let exporter = SpanExporter::builder().with_tonic().with_endpoint(endpoint);
    let exporter = match tls(endpoint, config)? {
        Some(tls) => exporter.with_tls_config(tls),
        None => exporter,
    };
    let exporter = exporter
        .build()
        .map_err(|e| TelemetryError::Exporter { endpoint: endpoint.to_owned(), why: e.to_string() })?;
    let resource = Resource::builder()
        .with_service_name(service.to_owned())
        .with_attribute(KeyValue::new("service.instance.id", node.to_owned()))
        .build();
    Ok(SdkTracerProvider::builder()
        .with_sampler(RatioSampler(config.trace_ratio))
        .with_batch_exporter(exporter)
        .with_resource(resource)
        .build())
}
