//! What `--help` shows. It is plain text, because a library for that would lengthen the build.

use ferrokit_server_core::configuration::cli::explain;
use ferrokit_server_core::configuration::settings::value::Hint;
use ferrokit_server_core::configuration::settings::{Row, Settings, rows};

use crate::absent::lacks_parameter;

const HEAD: &str = "\
A Redis-compatible server over any ferrokit engine

Usage: ferrokit-server-lite [FILE] [--NAME VALUE...]... [-]
       ferrokit-server-lite --help | --version | --engines

Each parameter can also be set in the configuration file FILE, and in the environment.
A - at the end reads lines in the syntax of redis.conf from standard input.
Modules, cluster mode, regions, tenants, feeds, federation, the studio and the tools need the
full server, ferrokit-server.

Parameters:
";

pub(crate) fn text() -> String {
    let defaults = Settings::default();
    let offered = rows().filter(|row| !lacks_parameter(row.name));
    let paragraphs: String = offered.map(|row| paragraph(row, &defaults)).collect();
    format!("{HEAD}{paragraphs}")
}

fn paragraph(row: &Row, defaults: &Settings) -> String {
    let parameter = (row.value)(defaults);
    let names = Vec::from_iter(row.names()).join(", --");
    let value = match parameter.hint() {
        Hint::Name(name) => name.to_owned(),
        Hint::OneOf(words) => words.join("|"),
    };
    let more = if parameter.is_list() { "..." } else { "" };
    format!("\n  --{names} <{value}>{more}\n      {}\n", explain(row, defaults))
}
