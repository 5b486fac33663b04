//! [`Sinks`]: the value of `pipeline-sinks`.

use super::checks;
use super::list::ListValue;
use super::value::Problem;

/// One word for each sink.
#[derive(Default)]
pub struct Sinks(pub Vec<String>);

impl ListValue for Sinks {
    const HINT: &'static str = "SINK";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let words = words.iter().filter(|word| !word.is_empty()).map(|word| str::from_utf8(word));
        let words = words.collect::<Result<Vec<_>, _>>().map_err(|_| "argument must be UTF-8")?;
        checks::run("pipeline-sinks", &words)?;
        Ok(Self(words.into_iter().map(str::to_owned).collect()))
    }

    fn show(&self) -> String {
        self.0.join(" ")
    }
}
