//! The reference of parameters, which is made from their table.

use ferrokit_testing::generated_page::{self, code};

use ferrokit_server_core::configuration::settings::unsupported::{UNSUPPORTED, Weight};
use ferrokit_server_core::configuration::settings::value::Hint;
use ferrokit_server_core::configuration::settings::{Row, Settings, rows};

const HEAD: &str = "# Parameters of the server

<!-- Generated from their table: FERROKIT_WRITE_DOCS=1 cargo test -p ferrokit-server --lib reference -->

Each parameter can be set by a flag, a variable or a [configuration file](../server.md). `CONFIG SET` changes those marked *live*.

| parameter | value | default | live | meaning |
|---|---|---|---|---|
";

const HEAD_OF_UNSUPPORTED: &str = "
## Parameters of Redis that have no meaning here

`CONFIG GET` shows their defaults in Redis, and `CONFIG SET` always accepts those. Another value is ignored with a warning in the log, or is an error. A parameter that is turned off
never stops the start.

| parameters | another value | why |
|---|---|---|
";

fn listed(names: impl Iterator<Item = &'static str>) -> String {
    names.map(code).collect::<Vec<_>>().join(", ")
}

fn row(defaults: &Settings, row: &Row) -> String {
    let value = match (row.value)(defaults).hint() {
        Hint::Name(name) => code(name),
        Hint::OneOf(names) => listed(names.iter().copied()),
    };
    let default = code(&String::from_utf8_lossy(&defaults.show(row)));
    let live = if row.change.is_live() { "live" } else { "" };
    let meaning = row.doc.replace('*', "\\*");
    format!("| {} | {value} | {default} | {live} | {meaning} |\n", listed(row.names()))
}

#[test]
fn the_page_is_current() {
    let defaults = Settings::default();
    let mut page = HEAD.to_owned();
    page.extend(rows().map(|it| row(&defaults, it)));
    page += HEAD_OF_UNSUPPORTED;
    for unsupported in UNSUPPORTED {
        let start = match unsupported.weight {
            Weight::Tuning => "warning",
            Weight::Behaviour => "warning at the start, error in `CONFIG SET`",
            Weight::Safety => "error",
        };
        page += &format!("| {} | {start} | {} |\n", listed(unsupported.names()), unsupported.why);
    }
    generated_page::check("parameters.md", &page);
}
