//! [`Subject`]: the node, etcd or a baseline, and how it is started.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use ferrokit_engine::{Error, ErrorKind, Result, block_on};
use ferrokit_storage::Host;

use super::caller::Endpoint;
use super::keys::{Keys, SPLIT_KEY};
use super::kind::{Kind, Program};
use super::layout::{self, Observer, REPLICAS};
use super::load::Load;
use super::members::{ETCD_MARKER, ETCD_URL, Launch, Members, NODE_MARKER};
use super::{failed, runtime};
use crate::plan::Promise;
use crate::server::args::split_engine;
use crate::server::command::Workload;
use crate::server::engine::EngineTemplate;
use crate::server::locate::locate_program;
use crate::server::running::{RunningServer, data_directory};
use crate::server::subject::{connections, words};
use crate::server::{ServerMeasurement, ServerPlan, ServerUsage, Stop};

/// The options that turn names into subjects.
pub(crate) struct Selection<'a> {
    pub(crate) engines: &'a [String],
    pub(crate) node: Option<&'a Path>,
    pub(crate) extra: HashMap<&'a str, &'a [String]>,
    pub(crate) promise: Promise,
    pub(crate) scratch: String,
}

impl Selection<'_> {
    /// Those that are installed and support the durability. The others are reported.
    pub(crate) fn subjects(&self, host: &Host, names: &[String]) -> Result<Vec<Subject>> {
        let mut subjects: Vec<Subject> = Vec::new();
        for name in names {
            let (server, engine) = split_engine(name);
            let foreign = || invalid(format!("\"{name}\" is none of {}", Kind::names()));
            let kind = Kind::from_name(server)
                .filter(|kind| engine.is_none() || kind.has_engine())
                .ok_or_else(foreign)?;
            let engines: Vec<Option<&str>> = match engine {
                None if kind.has_engine() => {
                    self.engines.iter().map(|it| Some(it.as_str())).collect()
                }
                _ => vec![engine],
            };
            for engine in engines {
                match self.subject(host, kind, server, engine) {
                    Ok(subject) if subjects.iter().any(|other| other.name == subject.name) => {
                        return Err(invalid(format!("{} is named twice", subject.name)));
                    }
                    Ok(subject) => subjects.push(subject),
                    Err(error) if error.kind() == ErrorKind::Unsupported => {
                        println!("{name}: skipped: {error}")
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(subjects)
    }

    fn subject(
        &self,
        host: &Host,
        kind: Kind,
        server: &str,
        engine: Option<&str>,
    ) -> Result<Subject> {
        let extra = self.extra.get(server).copied().unwrap_or_default().to_vec();
        if kind.program == Program::Embedded && !extra.is_empty() {
            return Err(invalid("embedded takes no --server-args".to_owned()));
        }
        if kind.program == Program::Etcd && self.promise != Promise::Synced {
            return Err(Error::unsupported("bench.server", "etcd always syncs"));
        }
        let installed = |program: &str| {
            locate_program(program).ok_or_else(|| {
                Error::unsupported("bench.server", format!("{program} is not installed"))
            })
        };
        let program = match (kind.program, self.node) {
            (Program::Node, Some(path)) => path.to_owned(),
            (Program::Node, None) => installed("ferrokit-node")?,
            (Program::Etcd, _) => installed("etcd")?,
            (Program::Empty | Program::Embedded, _) => std::env::current_exe().map_err(failed)?,
        };
        let name = match engine {
            Some(url) => format!("{server}:{}", url.trim_end_matches(':')),
            None => server.to_owned(),
        };
        let engine = engine
            .map(|url| EngineTemplate::find(host, url, self.promise.durability(), &self.scratch))
            .transpose()?;
        Ok(Subject {
            name,
            kind,
            program: std::path::absolute(program).map_err(failed)?,
            engine,
            extra,
        })
    }
}

pub(crate) struct Subject {
    pub(crate) name: String,
    kind: Kind,
    program: PathBuf,
    engine: Option<EngineTemplate>,
    extra: Vec<String>,
}

impl Subject {
    /// The command line for the results, without what differs between runs.
    pub(crate) fn settings(&self, plan: &ServerPlan) -> String {
        self.arguments(plan, "DIRECTORY").join(" ")
    }

    /// Starts it with an empty directory under `parent`, runs the plan, and stops it.
    pub(in crate::server) fn measure(
        &self,
        host: &Host,
        workload: Workload,
        plan: &ServerPlan,
        parent: &Path,
        stop: &Stop,
    ) -> Result<ServerMeasurement> {
        stop.check()?;
        if !self.kind.supports(workload) {
            return Err(Error::unsupported(
                "bench.server",
                format!("it has no {}", workload.name()),
            ));
        }
        let keys = self.kind.keys;
        if keys != Keys::Plain && plan.records < 2 {
            return Err(invalid(format!("{} needs --records 2 or more", self.name)));
        }
        let load = Load { env: &host.env, workload, keys, plan, stop: stop.nested() };
        if self.kind.is_cluster {
            let launch = Launch { host, program: &self.program, count: REPLICAS, parent, stop };
            let members = self.start_cluster(&launch, plan)?;
            return self.measure_cluster(&load, &members).map_err(|error| members.explained(error));
        }
        let directory = parent.join("run");
        if self.kind.program == Program::Embedded {
            let directory = directory.display().to_string();
            host.fs.create_dir_all(&directory)?;
            let measured = measure_embedded(&load, self.url(&directory));
            host.fs.remove_dir_all(&directory)?;
            return measured;
        }
        let mut command = Command::new(&self.program);
        command.args(self.arguments(plan, &data_directory(&directory)));
        let marker = if self.kind.program == Program::Etcd { ETCD_MARKER } else { NODE_MARKER };
        let server = RunningServer::start_announced(
            &host.env, &self.name, command, marker, &directory, stop,
        )?;
        let addresses = [server.address()];
        let endpoint = self.endpoint(&addresses);
        let measurement =
            load.measure(endpoint, &|| server.usage()).map_err(|error| server.explained(error))?;
        // The others die of SIGTERM, without a status to check. Dropping them kills them.
        if self.kind.program == Program::Node {
            server.stop()?;
        }
        Ok(measurement)
    }

    fn start_cluster(&self, launch: &Launch<'_>, plan: &ServerPlan) -> Result<Members> {
        let arguments = |data: &str| self.arguments(plan, data);
        match self.kind.program {
            Program::Etcd => launch.etcd(&arguments),
            _ => launch.nodes(&|data| self.node_url(plan, data), &arguments),
        }
    }

    fn measure_cluster(&self, load: &Load<'_>, members: &Members) -> Result<ServerMeasurement> {
        let addresses = members.addresses();
        let measure = || load.measure(self.endpoint(&addresses), &|| members.usage());
        if self.kind.program == Program::Etcd {
            return measure();
        }
        let ranges_before = runtime()?.block_on(prepare_ranges(load, &addresses))?;
        let measurement = measure()?;
        let ranges_after = runtime()?.block_on(count_ranges(&addresses))?;
        if ranges_after != ranges_before {
            eprint!("({ranges_before} ranges became {ranges_after}) ");
        }
        Ok(measurement)
    }

    fn endpoint<'a>(&self, members: &'a [SocketAddr]) -> Endpoint<'a> {
        match self.kind.program {
            Program::Etcd => Endpoint::Etcd(members),
            Program::Empty => Endpoint::Empty(members),
            _ if self.kind.uses_client => Endpoint::Client(members),
            _ => Endpoint::Node(members),
        }
    }

    fn url(&self, directory: &str) -> String {
        self.engine.as_ref().map_or(String::new(), |engine| engine.url(directory))
    }

    fn node_url(&self, plan: &ServerPlan, directory: &str) -> String {
        let url = self.url(directory);
        let separator = if url.contains('?') { '&' } else { '?' };
        let durability = match plan.durability {
            Promise::Memory => "none",
            Promise::Os => "os",
            Promise::Synced => "sync",
        };
        format!("{url}{separator}durability={durability}")
    }

    fn arguments(&self, plan: &ServerPlan, directory: &str) -> Vec<String> {
        let mut arguments = match self.kind.program {
            Program::Node => words(&[
                ("--listen", "127.0.0.1:0"),
                ("--engine", &self.node_url(plan, directory)),
                ("--max-connections", &connections(plan)),
            ]),
            Program::Etcd => self.etcd_arguments(directory),
            Program::Empty => {
                vec!["empty-grpc".to_owned(), format!("--value-size={}", plan.value_bytes)]
            }
            Program::Embedded => vec![self.url(directory)],
        };
        arguments.extend_from_slice(&self.extra);
        arguments
    }

    fn etcd_arguments(&self, directory: &str) -> Vec<String> {
        let mut arguments = vec![
            format!("--data-dir={directory}/etcd"),
            format!("--listen-client-urls={ETCD_URL}"),
            format!("--advertise-client-urls={ETCD_URL}"),
            "--enable-grpc-gateway=false".to_owned(),
        ];
        // The members of a cluster get their peers when they are started.
        if !self.kind.is_cluster {
            arguments.push(format!("--listen-peer-urls={ETCD_URL}"));
            arguments.push(format!("--initial-advertise-peer-urls={ETCD_URL}"));
            arguments.push(format!("--initial-cluster=default={ETCD_URL}"));
        }
        arguments
    }
}

/// Waits for the cluster, and splits it if the load asks for that. Returns the number of ranges.
async fn prepare_ranges(load: &Load<'_>, members: &[SocketAddr]) -> Result<usize> {
    let client = layout::connect(members).await?;
    let observer = Observer { client: &client, env: load.env, stop: &load.stop };
    let count = layout::ranges(&observer.until_ready(1).await?).len();
    if load.keys == Keys::Plain {
        return Ok(count);
    }
    client.split_at(SPLIT_KEY).await.map_err(failed)?;
    Ok(layout::ranges(&observer.until_ready(count + 1).await?).len())
}

async fn count_ranges(members: &[SocketAddr]) -> Result<usize> {
    let cluster = layout::connect(members).await?.describe_cluster().await.map_err(failed)?;
    Ok(layout::ranges(&cluster).len())
}

fn measure_embedded(load: &Load<'_>, url: String) -> Result<ServerMeasurement> {
    let builder = ferrokit::Builder::new(url).durability(load.plan.durability.durability());
    let store = block_on(builder.open()).map_err(failed)?;
    let usage = || ServerUsage::of(rustix::process::getpid());
    let measured = load.measure(Endpoint::Embedded(&store), &usage);
    block_on(store.close()).map_err(failed)?;
    measured
}

fn invalid(message: String) -> Error {
    Error::invalid("bench.server", message)
}
