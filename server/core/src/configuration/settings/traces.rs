//! The parameters of traces. A build without them refuses any value.

use super::value::Problem;

pub(crate) fn check_endpoint(url: &[u8]) -> Result<(), Problem> {
    let Some(url) = given(url)? else { return Ok(()) };
    let rest = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
    match rest.and_then(|rest| rest.split('/').next()) {
        None | Some("") => Err("argument must be a URL such as http://collector:4318".into()),
        // CONFIG GET and the log show the URL.
        Some(host) if host.contains('@') => {
            Err("give credentials in OTEL_EXPORTER_OTLP_HEADERS, not in the URL".into())
        }
        Some(_) => Ok(()),
    }
}

pub(super) fn check_ratio(ratio: &[u8]) -> Result<(), Problem> {
    given(ratio)?.map_or(Ok(()), |ratio| parse_ratio(ratio).map(drop))
}

pub(crate) fn parse_ratio(text: &str) -> Result<f64, Problem> {
    let ratio = text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
    ratio.ok_or_else(|| "argument must be a number from 0 to 1".into())
}

/// The text of a value, unless it is empty.
fn given(value: &[u8]) -> Result<Option<&str>, Problem> {
    if value.is_empty() {
        return Ok(None);
    }
    if !cfg!(feature = "opentelemetry") {
        return Err("this build has no traces; build it with --features opentelemetry".into());
    }
    std::str::from_utf8(value).map(Some).map_err(|_| "argument must be UTF-8".into())
}
