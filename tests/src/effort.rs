//! [`effort`]: how many seeds, rounds and crash points a test tries.

/// Returns `thorough` under `FERROKIT_THOROUGH=1`, which CI sets, or `FERROKIT_SOAK=1`, and `quick`
/// otherwise.
pub fn effort<T>(quick: T, thorough: T) -> T {
    let is_set = |name| std::env::var(name).is_ok_and(|value| value == "1");
    if is_set("FERROKIT_THOROUGH") || is_set("FERROKIT_SOAK") { thorough } else { quick }
}
