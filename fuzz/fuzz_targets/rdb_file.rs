//! Fuzzes the reader and the writer of RDB files.
#![no_main]

use ferrokit_redis::Store;
use ferrokit_redis::rdb::load_anything;
use ferrokit_storage::sim::SimMachine;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let host = SimMachine::new(1).host();
    let engine = ferrokit_engines::open(&host, "memory:").expect("an engine in memory");
    let store = Store::new(engine, &host.env).with_paged_strings();
    host.wait(load_anything(&store, bytes));
});
