//! The command line, which follows Redis, and its description for help, completion and the manual.
//!
//! `ferrokit-server [file] [--name value ...]... [-]`: a name may be followed by several words. One
//! argument may hold name and value (`"--maxmemory 1gb"`, `--name=value`). `-` at the end reads
//! more lines from standard input.

use clap::{Arg, ArgAction, Command};
use ferrokit_server_core::configuration::cli::explain;
pub use ferrokit_server_core::configuration::cli::{CommandLine, Invocation, parse};
use ferrokit_server_core::configuration::settings::value::Hint;
use ferrokit_server_core::configuration::settings::{Settings, rows};

/// The description of the command line, from the table of parameters.
pub fn command() -> Command {
    let defaults = Settings::default();
    let mut command = Command::new("ferrokit-server")
        .version(env!("CARGO_PKG_VERSION"))
        .about("A Redis-compatible server over any ferrokit engine")
        .override_usage(
            "ferrokit-server [FILE] [--NAME VALUE...]... [-]\n       ferrokit-server TOOL ARGUMENT...",
        )
        .after_help(
            "Each parameter can also be set in a configuration file (the syntax of redis.conf, or \
             TOML if its name ends in .toml) and in the environment (FERROKIT_ and its name). The \
             command line counts for more than the environment, and that for more than the file. \
             A - at the end reads lines in the syntax of redis.conf from standard input. \
             --help lists the tools, such as import and export. Write ./NAME for a file that has \
             the name of a tool.",
        )
        .disable_version_flag(true)
        .arg(Arg::new("FILE").help("A configuration file").value_hint(clap::ValueHint::FilePath))
        .arg(
            Arg::new("version")
                .long("version")
                .short('v')
                .action(ArgAction::Version)
                .help("Prints the version"),
        )
        .arg(
            Arg::new("engines")
                .long("engines")
                .action(ArgAction::SetTrue)
                .help("Lists the engines that can be named by --engine"),
        );
    for row in rows() {
        let parameter = (row.value)(&defaults);
        let mut arg = Arg::new(row.name)
            .long(row.name)
            .visible_aliases(row.aliases.to_vec())
            .help(explain(row, &defaults))
            .action(ArgAction::Append);
        arg = match parameter.hint() {
            Hint::Name(name) => arg.value_name(name),
            Hint::OneOf(names) => arg.value_name("NAME").value_parser(names.to_vec()),
        };
        if parameter.is_list() {
            arg = arg.num_args(0..);
        }
        command = command.arg(arg);
    }
    command
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_description_is_sound() {
        super::command().debug_assert();
    }
}
