//! `ferrokit-server-lite`: Redis' own commands and replication, on every engine.
//!
//! It has less to build than `ferrokit-server`, which opens its stores as they are.

#![deny(unsafe_code)]

mod absent;
mod foreign;

use std::process::ExitCode;

use ferrokit_engine::Result;
use ferrokit_server_core::commands::seams::Assembly;
use ferrokit_server_core::commands::seams::Program;
use ferrokit_server_core::configuration::cli;
use ferrokit_server_core::server::program;

ferrokit_server_core::use_mimalloc_before_main!();

struct Lite;

impl Program for Lite {
    fn name(&self) -> &'static str {
        env!("CARGO_PKG_NAME")
    }

    fn help(&self) -> String {
        let command = cli::command()
            .override_usage(format!("{} [FILE] [--NAME VALUE...]... [-]", self.name()))
            .after_help(
                "Each parameter can also be set in a configuration file, and in the environment \
                 (FERROKIT_ and its name). Modules, cluster mode, regions, tenants, feeds, \
                 federation, the studio and the tools need the full server, ferrokit-server.",
            );
        let mut command = command.mut_args(|argument| {
            let is_hidden =
                argument.is_hide_set() || argument.get_long().is_some_and(absent::lacks_parameter);
            argument.hide(is_hidden)
        });
        command.render_long_help().to_string()
    }

    fn install(&self, assembly: &mut Assembly) -> Result<()> {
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
