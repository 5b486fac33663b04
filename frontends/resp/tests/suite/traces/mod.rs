//! Traces, as a collector gets them; and the refusal of a build without them.

#![cfg_attr(feature = "opentelemetry", expect(clippy::unwrap_used, reason = "helpers of tests"))]

#[cfg(feature = "opentelemetry")]
mod collector;
#[cfg(feature = "opentelemetry")]
mod spans;

#[test]
#[cfg(not(feature = "opentelemetry"))]
fn a_build_without_traces_refuses_their_parameters() {
    for (name, value) in [("--otel-endpoint", "http://127.0.0.1:0"), ("--otel-sample-ratio", "1")] {
        let error = crate::support::refusal(&["--engine", "memory:", "--port", "0", name, value]);
        assert!(error.contains(name) && error.contains("--features opentelemetry"), "{error}");
    }
}
