//! The limits of documents, paths and answers, each with its error.

use ferrokit_module::Refusal;

/// The most arrays and objects that may lie within each other.
pub const DEPTH_MAX: usize = 128;
pub(crate) const TOO_DEEP: Refusal =
    Refusal::text("ERR recursion limit exceeded: a document has at most 128 levels");

/// The most bytes of a document in its stored form.
pub const DOCUMENT_BYTES_MAX: usize = 256 << 20;
pub(crate) const TOO_LARGE: Refusal = Refusal::text("ERR a document has at most 256 MiB");

/// The most bytes that one command collects or prints.
pub(crate) const ANSWER_BYTES_MAX: usize = 512 << 20;
pub(crate) const ANSWER_TOO_LARGE: Refusal = Refusal::text("ERR the answer exceeds 512 MiB");

pub(crate) const PATH_BYTES_MAX: usize = 64 << 10;
pub(crate) const PATH_TOO_LONG: Refusal = Refusal::text("ERR a path has at most 64 KiB");

/// The most filters, parentheses and negations that may lie within each other.
pub(crate) const FILTER_DEPTH_MAX: usize = 32;
pub(crate) const FILTER_TOO_DEEP: Refusal =
    Refusal::text("ERR the filters of a path have at most 32 levels");

pub(crate) const PATTERNS_MAX: usize = 16;
pub(crate) const TOO_MANY_PATTERNS: Refusal =
    Refusal::text("ERR a path has at most 16 regular expressions");
/// The most memory of a compiled regular expression, and again of its cache.
pub(crate) const PATTERN_BYTES_MAX: usize = 1 << 20;

/// The most values that a path has selected or has yet to look at.
pub(crate) const MATCHES_MAX: usize = 1 << 22;
pub(crate) const TOO_MANY_MATCHES: Refusal =
    Refusal::text("ERR the path selects more than 4194304 values");

/// Unions and descents multiply each other's work, so a short path could run for years. Returns the
/// bytes that a path may look at in a document of this size.
pub(crate) fn work_max(document_bytes: usize) -> u64 {
    (16 << 20) + 256 * document_bytes as u64
}
pub(crate) const TOO_MUCH_WORK: Refusal =
    Refusal::text("ERR the path visits the same values too often");
