//! [`Benchmark`]: what a file of Redis' specification asks of one server and one client.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ferrokit_engine::{Error, Result};
use serde::Deserialize;
use serde_json::Value;

use super::scaling::{Run, Scale, number};
use crate::server::running::read_text;

const MEMTIER: &str = "memtier_benchmark";

/// Its parts, scaled down, in the order in which they run.
pub(super) struct Benchmark {
    /// A `CONFIG SET` for each parameter.
    pub(super) settings: Vec<Vec<String>>,
    /// The arguments of memtier that fill the server.
    pub(super) preload: Option<Vec<String>>,
    /// Further commands that fill it.
    pub(super) commands: Vec<Vec<String>>,
    /// The arguments of memtier that are measured.
    pub(super) load: Vec<String>,
}

#[derive(Deserialize)]
struct File {
    dbconfig: Database,
    clientconfig: Option<Tool>,
    #[serde(rename = "redis-topologies")]
    topologies: Vec<String>,
}

#[derive(Deserialize)]
struct Database {
    #[serde(rename = "configuration-parameters", default)]
    parameters: BTreeMap<String, Value>,
    dataset: Option<String>,
    preload_tool: Option<Tool>,
    /// One line, or a list of lines and lists of words.
    #[serde(default)]
    init_commands: Value,
    init_lua: Option<String>,
}

#[derive(Deserialize)]
struct Tool {
    tool: String,
    arguments: String,
}

/// The benchmarks in a folder, in the order of their names.
pub(super) fn list(folder: &Path) -> Result<Vec<(String, PathBuf)>> {
    let failed = |error| Error::io("bench.specification", error).with_file(&shown(folder));
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        let file_name = path.file_name().and_then(|it| it.to_str()).unwrap_or_default();
        if let Some(name) = file_name.strip_suffix(".yml").filter(|name| *name != "defaults") {
            files.push((name.trim_start_matches("memtier_benchmark-").to_owned(), path.clone()));
        }
    }
    files.sort_unstable();
    Ok(files)
}

impl Benchmark {
    /// It gets up to `size_max` keys or elements. The inner error says why a valid file cannot run.
    pub(super) fn read(path: &Path, size_max: u64) -> Result<Result<Self, &'static str>> {
        let text = read_text(path).map_err(|error| Error::io("bench.specification", error));
        text.and_then(|text| Self::parse(&text, size_max))
            .map_err(|error| error.with_file(&shown(path)))
    }

    fn parse(text: &str, size_max: u64) -> Result<Result<Self, &'static str>> {
        let mut options = serde_saphyr::Options::default();
        // Some files list 100,000 commands, and `y` or `n` may be a member there.
        options.budget = None;
        options.strict_booleans = true;
        let File { dbconfig, clientconfig, topologies } =
            serde_saphyr::from_str_with_options(text, options).map_err(invalid)?;
        let Some(client) = clientconfig else { return Ok(Err("it has several clients")) };
        if [&client].into_iter().chain(&dbconfig.preload_tool).any(|it| it.tool != MEMTIER) {
            return Ok(Err("it needs another client"));
        }
        if dbconfig.dataset.is_some() {
            return Ok(Err("it needs a download"));
        }
        if !topologies.iter().any(|it| it == "oss-standalone") {
            return Ok(Err("it needs replicas, shards or further threads"));
        }
        let load = Run::parse(&split(&client.arguments)?)?;
        if load.limits_its_rate() {
            return Ok(Err("it measures latency at a fixed rate"));
        }
        let preload =
            dbconfig.preload_tool.map(|it| Run::parse(&split(&it.arguments)?)).transpose()?;
        let mut commands = match &dbconfig.init_commands {
            Value::Null => Vec::new(),
            Value::Array(commands) => commands.iter().map(command).collect::<Result<_>>()?,
            line => vec![command(line)?],
        };
        commands.extend(dbconfig.init_lua.map(|script| vec!["EVAL".into(), script, "0".into()]));
        let size = match &preload {
            Some(preload) => preload.requests(),
            None if commands.is_empty() => load.keys(),
            // What commands have created keeps its size.
            None => size_max,
        };
        let scale = Scale::new(size, size_max);
        Ok(Ok(Self {
            settings: settings(&dbconfig.parameters, scale)?,
            preload: preload.map(|run| scale.preload(&run)),
            commands,
            load: scale.load(&load),
        }))
    }
}

fn settings(parameters: &BTreeMap<String, Value>, scale: Scale) -> Result<Vec<Vec<String>>> {
    let mut commands = Vec::new();
    for (name, value) in parameters {
        let value = match name.as_str() {
            // All servers keep a log that is synced every second, and take no snapshots.
            "save" | "appendonly" => continue,
            "maxmemory" => scale.apply(number(&word(value))?).to_string(),
            _ => word(value),
        };
        commands.push(vec!["CONFIG".into(), "SET".into(), name.clone(), value]);
    }
    Ok(commands)
}

fn command(value: &Value) -> Result<Vec<String>> {
    let words = match value {
        Value::Array(words) => words.iter().map(word).collect(),
        line => split(&word(line))?,
    };
    if words.is_empty() { Err(invalid("a command is empty")) } else { Ok(words) }
}

fn word(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Splits as a shell does.
fn split(line: &str) -> Result<Vec<String>> {
    shlex::split(line).ok_or_else(|| invalid("a quote is not closed"))
}

fn invalid(why: impl ToString) -> Error {
    Error::invalid("bench.specification", why.to_string())
}

fn shown(path: &Path) -> String {
    path.display().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: &str = "
redis-topologies: [oss-standalone]
clientconfig: {tool: memtier_benchmark, arguments: '--command=\"GET a\" -c 2'}
";

    #[test]
    fn commands_are_lines_or_lists() {
        let database = "
dbconfig:
  configuration-parameters: {save: '\"\"', maxmemory: 1024, activerehashing: 'no'}
  init_commands: ['SET a \"b c\"', [SADD, s, 7, n]]
  init_lua: return 1";
        let benchmark = Benchmark::parse(&format!("{database}{CLIENT}"), 9).unwrap().unwrap();
        let joined = |all: &[Vec<String>]| Vec::from_iter(all.iter().map(|it| it.join("|")));
        let settings = ["CONFIG|SET|activerehashing|no", "CONFIG|SET|maxmemory|1024"];
        assert_eq!(joined(&benchmark.settings), settings);
        assert_eq!(joined(&benchmark.commands), ["SET|a|b c", "SADD|s|7|n", "EVAL|return 1|0"]);
        assert_eq!(benchmark.load[..4], ["--command", "GET a", "--key-maximum", "10000000"]);
    }

    #[test]
    fn the_preload_sets_the_scale_of_the_load_and_of_the_memory() {
        let database = "
dbconfig:
  configuration-parameters: {maxmemory: 9000}
  preload_tool: {tool: memtier_benchmark, arguments: --key-maximum 5000000 -n 500 -c 1 -t 2}";
        let benchmark = Benchmark::parse(&format!("{database}{CLIENT}"), 10).unwrap().unwrap();
        assert_eq!(benchmark.settings[0][3], "90");
        assert_eq!(benchmark.preload.unwrap()[..2], ["--key-maximum", "50000"]);
        assert_eq!(benchmark.load[2..4], ["--key-maximum", "100000"]);
    }

    #[test]
    fn a_file_that_needs_more_is_told_from_a_wrong_one() {
        let parse = |database: &str| Benchmark::parse(&format!("dbconfig: {database}{CLIENT}"), 9);
        assert_eq!(parse("{dataset: x.rdb}").unwrap().err(), Some("it needs a download"));
        assert!(parse("{init_commands: 'SET \"a'}").is_err());
        assert!(parse("7").is_err());
    }
}
