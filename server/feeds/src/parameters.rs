//! The parameters of pipelines.

use ferrokit_server_core::configuration::settings::list::{List, ListValue};
use ferrokit_server_core::configuration::settings::table::INT;
use ferrokit_server_core::configuration::settings::value::{Memory, Number, Problem};
use ferrokit_sinks::Declaration;

ferrokit_server_core::parameters! {
    PipelineSettings::pipeline;

    /// The webhooks and Kafka topics that pipelines may use, each as `NAME=webhook:URL` or `NAME=kafka:HOST:PORT/TOPIC`.
    "pipeline-sinks" Change::AtStart, sinks: List<Sinks> = List::new(Default::default());
    /// Milliseconds that the function of a pipeline may take for one entry.
    "pipeline-lua-time-limit" Change::AtOnce, lua_time_limit: Number = Number::new(5000, 1, INT);
    /// The memory of the function of each pipeline.
    "pipeline-lua-max-memory" Change::AtOnce, lua_max_memory: Memory = Memory::new(64 << 20, 1 << 20, 1 << 30);
}

pub(crate) fn parse_sinks(words: &[impl AsRef<str>]) -> Result<Vec<Declaration>, Problem> {
    let mut sinks: Vec<Declaration> = Vec::new();
    for (number, word) in (1..).zip(words) {
        let sink: Declaration =
            word.as_ref().parse().map_err(|error| format!("sink {number}: {error}"))?;
        if sinks.iter().any(|earlier| earlier.name() == sink.name()) {
            return Err(format!("the sink {} is declared twice", sink.name()).into());
        }
        sinks.push(sink);
    }
    Ok(sinks)
}

/// One word for each sink.
#[derive(Default)]
pub struct Sinks(pub Vec<String>);

impl ListValue for Sinks {
    const HINT: &'static str = "SINK";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let words = words.iter().filter(|word| !word.is_empty()).map(|word| str::from_utf8(word));
        let words = words.collect::<Result<Vec<_>, _>>().map_err(|_| "argument must be UTF-8")?;
        parse_sinks(&words)?;
        Ok(Self(words.into_iter().map(str::to_owned).collect()))
    }

    fn show(&self) -> String {
        self.0.join(" ")
    }
}
