//! `ferrokit-server-lite`: Redis' own commands and replication, on every engine.
//!
//! It has less to build than `ferrokit-server`, which opens its stores as they are.

#![deny(unsafe_code)]

mod absent;
mod foreign;
mod help;

use std::process::ExitCode;

use ferrokit_engine::Result;
use ferrokit_server_core::commands::seams::Assembly;
use ferrokit_server_core::commands::seams::Program;
use ferrokit_server_core::server::program;

ferrokit_server_core::use_mimalloc_before_main!();

struct Lite;

impl Program for Lite {
    fn name(&self) -> &'static str {
        env!("CARGO_PKG_NAME")
    }

    fn help(&self) -> String {
        help::text()
    }

    fn install(&self, assembly: &mut Assembly) -> Result<()> {
        ferrokit_server_collections::install(assembly);
        let replication = ferrokit_server_replication::install(assembly);
        foreign::install(assembly, &replication);
        absent::install(assembly)
    }
}

fn main() -> ExitCode {
    match program::arguments().first().map_or(Ok(()), |first| absent::check_tool(first)) {
        Ok(()) => program::run(&Lite, Vec::new()),
        Err(error) => program::fail(&Lite, &error),
    }
}
