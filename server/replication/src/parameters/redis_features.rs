//! [`RedisFeatures`]: what the operator knows about replicas that run Redis or Valkey.

use bitflags::bitflags;

use ferrokit_server_core::configuration::settings::list::ListValue;
use ferrokit_server_core::configuration::settings::value::Problem;

bitflags! {
    /// `repl-redis-features`.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct RedisFeatures: u8 {
        /// A replica with the handshake of Redis 7 runs 7.4.
        const REDIS_7_4 = 1;
        /// A replica with the handshake of Redis 8 runs 8.8 or later.
        const REDIS_8_8 = 1 << 1;
        /// The replicas have a module for JSON.
        const JSON = 1 << 2;
        /// The replicas may lack the search indexes.
        const NO_INDEXES = 1 << 3;
/// The replicas may lack the WebAssembly libraries.
const NO_WASM = 1 << 4;
    }
}

const WORDS: [(&str, RedisFeatures); 5] = [
    ("redis-7.4", RedisFeatures::REDIS_7_4),
    ("redis-8.8", RedisFeatures::REDIS_8_8),
    ("json", RedisFeatures::JSON),
    ("no-indexes", RedisFeatures::NO_INDEXES),
    ("no-wasm", RedisFeatures::NO_WASM),
];

impl ListValue for RedisFeatures {
    const HINT: &'static str = "redis-7.4|redis-8.8|json|no-indexes|no-wasm";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        const UNKNOWN: &str = "argument(s) must be one of the following: redis-7.4, redis-8.8, \
                               json, no-indexes, no-wasm";
        let mut features = Self::empty();
        for word in words.iter().filter(|word| !word.is_empty()) {
            let known = WORDS.iter().find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes()));
            features |= known.ok_or(UNKNOWN)?.1;
        }
        Ok(features)
    }

    fn show(&self) -> String {
        let present = WORDS.iter().filter(|(_, feature)| self.contains(*feature));
        present.map(|(name, _)| *name).collect::<Vec<_>>().join(" ")
    }
}
