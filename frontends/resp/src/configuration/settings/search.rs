//! Checks the parameters of search.

use super::value::Problem;

pub(super) fn check_on_timeout(value: &[u8]) -> Result<(), Problem> {
    let is_known = value.eq_ignore_ascii_case(b"fail") || value.eq_ignore_ascii_case(b"return");
    if is_known { Ok(()) } else { Err("argument must be 'fail' or 'return'".into()) }
}

pub(super) fn check_scorer(value: &[u8]) -> Result<(), Problem> {
    const SCORERS: [&str; 6] = ["BM25STD", "BM25", "TFIDF", "TFIDF.DOCNORM", "DISMAX", "DOCSCORE"];
    if SCORERS.iter().any(|name| value.eq_ignore_ascii_case(name.as_bytes())) {
        return Ok(());
    }
    Err(format!("argument must be one of {}", SCORERS.join(", ")).into())
}
