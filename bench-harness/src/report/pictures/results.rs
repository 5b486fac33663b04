//! [`Results`]: the ratios of CPU time that `server --loads` wrote.

use std::collections::BTreeMap;
use std::fmt;

use ferrokit_engine::Result;
use serde::Deserialize;

use super::invalid;
use crate::ratio::TableRatio;
use crate::record::SCHEMA;
use crate::report::input::ServerParameters;

/// One server beside its peers.
pub(super) struct Results {
    /// It names the peers.
    pub(super) title: String,
    pub(super) points: BTreeMap<Setting, Point>,
    /// The lines that all this was read from. Those of single rounds are the bulk of a file, and
    /// are not among them.
    pub(super) lines: String,
}

/// What tells the points apart. In its order, those of a sweep follow each other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Setting {
    pub(super) pipeline: usize,
    pub(super) connections: usize,
    pub(super) value_bytes: usize,
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { pipeline, connections, value_bytes } = self;
        write!(f, "--pipeline {pipeline} --connections {connections} --value-size {value_bytes}")
    }
}

/// The ratios of one table.
pub(super) struct Point {
    pub(super) records: u64,
    pub(super) loads: BTreeMap<String, f64>,
    pub(super) mean: TableRatio,
}

#[derive(Deserialize)]
#[serde(tag = "record", rename_all = "snake_case")]
enum Line {
    Machine {
        schema: u32,
    },
    ServerVersion {
        server: String,
        version: Option<String>,
    },
    LoadRatio(Box<LoadRatio>),
    #[serde(other)]
    Other,
}

#[derive(Deserialize)]
struct LoadRatio {
    /// `None` in the line of the geometric mean, which ends a table.
    load: Option<String>,
    measure: String,
    server: String,
    parameters: ServerParameters,
    ratio: TableRatio,
}

impl LoadRatio {
    fn is_drawn(&self) -> bool {
        self.measure == "cpu" && self.parameters.rate_per_s.is_none()
    }
}

/// What all points must share, because the pictures do not show it for each.
#[derive(PartialEq)]
struct Conditions {
    server: String,
    peers: Vec<String>,
    durability: String,
    distribution: Option<String>,
}

#[derive(Default)]
pub(super) struct Reader {
    /// The servers of the current run, with their names in a picture.
    servers: BTreeMap<String, String>,
    /// The loads of the current table.
    loads: BTreeMap<String, f64>,
    conditions: Option<Conditions>,
    points: BTreeMap<Setting, Point>,
    lines: String,
}

impl Reader {
    pub(super) fn read(&mut self, text: &str) -> Result<()> {
        for (number, line) in text.lines().enumerate() {
            let wrong = |what| invalid(format!("line {}: {what}", number + 1));
            if !line.trim().is_empty() {
                self.read_line(line).map_err(wrong)?;
            }
        }
        Ok(())
    }

    fn read_line(&mut self, text: &str) -> Result<(), String> {
        match serde_json::from_str(text).map_err(|error| error.to_string())? {
            Line::Machine { schema: SCHEMA } => {
                self.servers.clear();
                self.loads.clear();
            }
            Line::Machine { schema } => {
                return Err(format!("schema {schema}, and {SCHEMA} is read here"));
            }
            Line::ServerVersion { server, version } => {
                let name = version.as_deref().and_then(release).unwrap_or_else(|| server.clone());
                self.servers.insert(server, name);
            }
            Line::LoadRatio(line) if line.is_drawn() => self.add(*line)?,
            Line::LoadRatio(_) | Line::Other => return Ok(()),
        }
        self.lines.push_str(text);
        self.lines.push('\n');
        Ok(())
    }

    fn add(&mut self, line: LoadRatio) -> Result<(), String> {
        self.check_conditions(&line)?;
        if line.ratio.of_medians <= 0.0 {
            return Err("the ratio is not above 0".to_owned());
        }
        if let Some(load) = line.load {
            self.loads.insert(load, line.ratio.of_medians);
            return Ok(());
        }
        let ServerParameters { pipeline, connections, value_bytes, records, .. } = line.parameters;
        let setting = Setting { pipeline, connections, value_bytes };
        if self.points.contains_key(&setting) {
            return Err(format!("{setting} is measured twice"));
        }
        let loads = std::mem::take(&mut self.loads);
        self.points.insert(setting, Point { records, loads, mean: line.ratio });
        Ok(())
    }

    fn check_conditions(&mut self, line: &LoadRatio) -> Result<(), &'static str> {
        let peers = self.servers.iter().filter(|(server, _)| **server != line.server);
        let conditions = Conditions {
            server: line.server.clone(),
            peers: peers.map(|(_, name)| name.clone()).collect(),
            durability: line.parameters.durability.clone(),
            distribution: line.parameters.distribution.clone(),
        };
        if self.conditions.as_ref().is_some_and(|before| *before != conditions) {
            return Err("the server, its peers, the durability or the distribution has changed");
        }
        self.conditions = Some(conditions);
        Ok(())
    }

    pub(super) fn finish(self) -> Result<Results> {
        let peers = self.conditions.map(|conditions| conditions.peers).unwrap_or_default();
        let peers = match peers.as_slice() {
            [] => return Err(invalid("no ratios to a peer from `server --loads --measure cpu`")),
            [only] => only.clone(),
            [one, other] => format!("the faster of {one} and {other}"),
            all => format!("the fastest of {}", all.join(", ")),
        };
        let title = format!("Server beside {peers}, per CPU second");
        Ok(Results { title, points: self.points, lines: self.lines })
    }
}

/// Makes `Redis 8.8` of `Redis server v=8.8.0 sha=...`.
fn release(version: &str) -> Option<String> {
    let (product, rest) = version.split_once(" server v=")?;
    let (major, rest) = rest.split_once('.')?;
    let (minor, _) = rest.split_once('.')?;
    Some(format!("{product} {major}.{minor}"))
}
