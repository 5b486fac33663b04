//! Conformance suites for file systems and object tiers. Each backend's tests run them.

pub mod fs_suite;
pub mod object_suite;
