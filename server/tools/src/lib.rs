//! The tools of the program: `ferrokit-server NAME ARGUMENT...`. Each has a row in [`TOOLS`].

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    rustdoc::private_intra_doc_links,
    reason = "only the server's crates use it"
)]

mod address;
pub mod arguments;
mod cluster_backup;
mod compare;
mod demo_cluster;
mod export;
mod import;
mod progress;
mod restore;

use std::process::ExitCode;
use std::rc::Rc;

use ferrokit_engine::Result;
use ferrokit_module::Module;
use ferrokit_server_core::commands::seams::Program;
use ferrokit_server_core::server::program::show;

use self::arguments::Arguments;

pub const TOOLS: &[Tool] = &[
    import::TOOL,
    export::TOOL,
    compare::TOOL,
    restore::TOOL,
    cluster_backup::backup::TOOL,
    cluster_backup::restore::TOOL,
    demo_cluster::TOOL,
];

/// A job other than serving.
pub struct Tool {
    pub name: &'static str,
    /// Its arguments, in one line.
    pub usage: &'static str,
    /// What it does, in one line.
    pub summary: &'static str,
    /// The rest of its `--help`.
    pub details: &'static str,
    pub run: fn(Arguments, Vec<Module>) -> Result<ExitCode>,
}

impl Tool {
    /// Runs it with the arguments behind its name.
    pub fn start(
        &self,
        program: Rc<dyn Program>,
        words: &[Vec<u8>],
        modules: Vec<Module>,
    ) -> Result<ExitCode> {
        let Self { name, usage, summary, details, run } = self;
        if words.iter().any(|word| word == b"--help" || word == b"-h") {
            show(&format!("{summary}\n\nUsage: ferrokit-server {name} {usage}\n\n{details}"))?;
            return Ok(ExitCode::SUCCESS);
        }
        run(Arguments::new(program, name, words), modules)
    }
}
