//! The program `ferrokit-server`: a server, or the tool that its first argument names.

use std::ffi::OsString;
use std::process::ExitCode;
use std::rc::Rc;

use ferrokit_module::Module;
use ferrokit_server_core::commands::seams::Program;
use ferrokit_server_core::server::program;
use ferrokit_server_tools::{TOOLS, Tool};

use super::features::AllFeatures;
use crate::bundled::with_bundled;

/// The tools that start a whole server.
const DEMOS: &[Tool] = &[
    #[cfg(feature = "studio")]
    super::demo::TOOL,
];

const CLIENTS: &[Client] = &[
    #[cfg(feature = "terminal")]
    Client {
        name: "cli",
        summary: "Sends commands to a server, with completion and history",
        run: ferrokit_terminal::cli,
    },
    #[cfg(feature = "terminal")]
    Client { name: "top", summary: "Shows what a server does", run: ferrokit_terminal::top },
    #[cfg(feature = "terminal")]
    Client {
        name: "graph-load",
        summary: "Loads CSV files of nodes and edges into a graph",
        run: ferrokit_terminal::graph_load,
    },
];

/// A tool that reads all its arguments itself: it has those of `redis-cli`, where `-h` is the host.
pub(super) struct Client {
    name: &'static str,
    summary: &'static str,
    pub(super) run: fn(Vec<OsString>) -> ExitCode,
}

/// Reads the command line, and runs a server with these modules until it is asked to stop. A
/// program calls it through [`main!`](crate::main).
pub fn run(modules: Vec<Module>) -> ExitCode {
    let arguments = program::arguments();
    let is_named = |name: &str| arguments.first().is_some_and(|first| first == name.as_bytes());
    if let Some(client) = CLIENTS.iter().find(|client| is_named(client.name)) {
        return (client.run)(std::env::args_os().skip(2).collect());
    }
    let features: Rc<dyn Program> = Rc::new(AllFeatures::beside(&modules));
    let modules = with_bundled(modules);
    let Some(tool) = DEMOS.iter().chain(TOOLS).find(|tool| is_named(tool.name)) else {
        return program::run(&*features, modules);
    };
    let outcome = tool.start(Rc::clone(&features), &arguments[1..], modules);
    outcome.unwrap_or_else(|error| program::fail(&*features, &error))
}

/// The part of `--help` about the tools.
pub(super) fn list_tools() -> String {
    let clients = CLIENTS.iter().map(|client| (client.name, client.summary));
    let all = clients.chain(DEMOS.iter().chain(TOOLS).map(|tool| (tool.name, tool.summary)));
    let lines = String::from_iter(all.map(|(name, summary)| format!("  {name:<16} {summary}\n")));
    format!("Tools, each with its own --help:\n{lines}")
}
