//! Reports of tests that this machine cannot run.
//!
//! Rust's harness counts a test that returns early as passed, and hides what it has printed. So a
//! report goes directly to standard error, as `SKIPPED: name; reason`. `.ci/run` collects these lines.

use std::fmt::Display;
use std::io::Write;
use std::panic::Location;

/// Reports that the running test, or a part of it, is skipped. The caller then leaves that out.
#[track_caller]
pub fn skip(reason: &str) {
    // The harness names a thread after its test. The place identifies a test on any other thread.
    let thread = std::thread::current();
    let place = Location::caller();
    let test = thread.name().unwrap_or("a test");
    skip_named(&format!("{test} ({}:{})", place.file(), place.line()), reason);
}

/// Returns what a test needs from the machine, or else reports a [`skip`] with the error.
#[track_caller]
pub fn or_skip<T>(need: &str, attempt: Result<T, impl Display>) -> Option<T> {
    if let Err(error) = &attempt {
        skip(&format!("it needs {need}: {error}"));
    }
    attempt.ok()
}

/// Like [`skip`], for a harness that names its tests itself.
pub fn skip_named(name: &str, reason: &str) {
    // A single write keeps the output of other threads out of the line.
    let line = format!("SKIPPED: {name}; {reason}\n");
    std::io::stderr().write_all(line.as_bytes()).expect("standard error takes the report");
}
