//! Fuzzes the host interface of WebAssembly functions, and the loading of modules.
#![no_main]

#[path = "../../server/wasm/tests/suite/fuzzing.rs"]
mod fuzzing;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzzing::fuzz(bytes));
