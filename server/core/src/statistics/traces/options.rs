//! [`Options`]: where traces go, and how many. A parameter takes precedence over a variable.

use crate::configuration::settings::Settings;
use crate::configuration::settings::traces::{check_endpoint, parse_ratio};

/// OpenTelemetry's default is to trace all, but a span costs more than most commands.
const DEFAULT_RATIO: f64 = 0.001;

/// Gives the value of an environment variable, unless it is unset or empty.
type Variables<'v> = &'v dyn Fn(&str) -> Option<String>;

#[derive(Debug, PartialEq)]
pub(super) struct Options {
    /// The whole URL that spans are posted to.
    pub url: String,
    pub(super) ratio: f64,
    /// No variable names the service.
    pub(super) lacks_service_name: bool,
}

impl Options {
    /// `None` if no traces are wanted.
    pub(super) fn read(
        settings: &Settings,
        variable: Variables<'_>,
    ) -> Result<Option<Self>, String> {
        if variable("OTEL_SDK_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true")) {
            return Ok(None);
        }
        let url = match settings.otel_endpoint.to_text().as_str() {
            "" => url_of_variables(variable)?,
            base => Some(with_path(base)),
        };
        let Some(url) = url else { return Ok(None) };
        let ratio = match settings.otel_sample_ratio.to_text().as_str() {
            "" => ratio_of_variables(variable)?,
            ratio => parse_ratio(ratio)?,
        };
        let attributes = variable("OTEL_RESOURCE_ATTRIBUTES").unwrap_or_default();
        let mut keys = attributes.split(',').filter_map(|pair| pair.split('=').next());
        let lacks_service_name =
            variable("OTEL_SERVICE_NAME").is_none() && !keys.any(|it| it.trim() == "service.name");
        Ok((ratio > 0.0).then_some(Self { url, ratio, lacks_service_name }))
    }
}

fn with_path(base: &str) -> String {
    format!("{}/v1/traces", base.trim_end_matches('/'))
}

fn url_of_variables(variable: Variables<'_>) -> Result<Option<String>, String> {
    let named = |name: &'static str| variable(name).map(|value| (name, value));
    let whole = named("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT");
    let base = named("OTEL_EXPORTER_OTLP_ENDPOINT").map(|(name, base)| (name, with_path(&base)));
    let Some((name, url)) = whole.or(base) else { return Ok(None) };
    match variable("OTEL_TRACES_EXPORTER").as_deref() {
        None | Some("otlp") => {}
        Some("none") => return Ok(None),
        Some(other) => return Err(format!("OTEL_TRACES_EXPORTER '{other}': give otlp or none")),
    }
    check_endpoint(url.as_bytes()).map_err(|why| format!("{name}: {why}"))?;
    match named("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL").or(named("OTEL_EXPORTER_OTLP_PROTOCOL")) {
        Some((name, protocol)) if protocol != "http/protobuf" => {
            Err(format!("{name} '{protocol}': only http/protobuf is spoken"))
        }
        _ => Ok(Some(url)),
    }
}

fn ratio_of_variables(variable: Variables<'_>) -> Result<f64, String> {
    let Some(sampler) = variable("OTEL_TRACES_SAMPLER") else { return Ok(DEFAULT_RATIO) };
    // Redis' protocol carries no context, so no span has a parent.
    match sampler.trim_start_matches("parentbased_") {
        "always_on" => Ok(1.0),
        "always_off" => Ok(0.0),
        "traceidratio" => variable("OTEL_TRACES_SAMPLER_ARG").map_or(Ok(1.0), |ratio| {
            parse_ratio(&ratio).map_err(|why| format!("OTEL_TRACES_SAMPLER_ARG '{ratio}': {why}"))
        }),
        _ => Err(format!(
            "OTEL_TRACES_SAMPLER '{sampler}': give always_on, always_off or traceidratio"
        )),
    }
}
