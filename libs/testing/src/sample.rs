//! The seeds and sample sizes that the environment asks for.

use std::hash::{BuildHasher, RandomState};
use std::str::FromStr;
use std::sync::LazyLock;

const USUAL_SEED: u64 = 1;

/// Half of the bits leave room for tests that count up from the seed.
static FRESH_SEED: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(0) >> 32);

/// Returns `thorough` under `FERROKIT_THOROUGH=1` or in a [soak](is_soak), and `quick` otherwise.
pub fn effort<T>(quick: T, thorough: T) -> T {
    if is_set("FERROKIT_THOROUGH") || is_soak() { thorough } else { quick }
}

/// Returns the first `quick` of the variants of a test, or all of them in a [thorough](effort) run.
pub fn sample<I: IntoIterator>(quick: usize, variants: I) -> impl Iterator<Item = I::Item> {
    variants.into_iter().take(effort(quick, usize::MAX))
}

/// Returns whether `FERROKIT_SOAK` asks for a long search for new failures.
pub fn is_soak() -> bool {
    is_set("FERROKIT_SOAK")
}

/// Returns and prints the seed of a random test: `FERROKIT_SEED`, or else a fresh one in a
/// [soak](is_soak), or else always the same one.
pub fn seed() -> u64 {
    let seed = seed_or(USUAL_SEED);
    println!("FERROKIT_SEED={seed}");
    seed
}

/// Like [`seed`], for a suite that has its own usual seed and prints it with a failure. All calls
/// of one process return the same.
pub fn seed_or(usual: u64) -> u64 {
    let unasked = if is_soak() { *FRESH_SEED } else { usual };
    variable("FERROKIT_SEED").unwrap_or(unasked)
}

/// Returns the value of an environment variable.
///
/// # Panics
/// If the value does not parse.
pub fn variable<T: FromStr>(name: &str) -> Option<T> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} cannot be {text:?}")))
}

fn is_set(name: &str) -> bool {
    std::env::var(name).is_ok_and(|value| !value.is_empty() && value != "0")
}
