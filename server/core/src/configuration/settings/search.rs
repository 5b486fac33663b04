//! Checks the parameters of search.

use super::checks;
use super::list::ListValue;
use super::value::Problem;

/// `search-embedders`. The module checks the declarations when it opens them.
#[derive(Default)]
pub struct Embedders(Vec<String>);

impl ListValue for Embedders {
    const HINT: &'static str = "EMBEDDER";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let words = words.iter().filter(|word| !word.is_empty());
        let words: Result<Vec<_>, _> = words.map(|word| str::from_utf8(word)).collect();
        let words = words.map_err(|_| "argument must be UTF-8")?;
        checks::run("search-embedders", &words)?;
        Ok(Self(words.into_iter().map(str::to_owned).collect()))
    }

    fn show(&self) -> String {
        self.0.join(" ")
    }
}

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
