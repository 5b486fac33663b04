//! The reference of commands, which is made from their declarations.

use std::collections::BTreeMap;

use ferrokit_module::syntax;
use ferrokit_server_core::commands::entry::CommandEntry;
use ferrokit_testing::generated_page::{self, code};

const HEAD: &str = "# Commands

<!-- Generated from the declarations: FERROKIT_WRITE_DOCS=1 cargo test -p ferrokit-server --lib reference -->

The server has these commands of Redis 8.8 and Valkey 9.1. Some answer as a server without replicas, a cluster or further users does: see the
[differences from Redis](../differences-from-redis.md). `COMMAND INFO` and `COMMAND DOCS` also show flags, keys and history.

";

fn row(entry: &CommandEntry) -> String {
    let name = entry.name.replace('|', " ").to_ascii_uppercase();
    let usage = format!("{name} {}", syntax::usage(entry.arguments));
    let advice = entry.replaced.map(|(_, by)| format!(" Deprecated for {by}.")).unwrap_or_default();
    format!("| {} | {}{advice} |\n", code(usage.trim_end()), entry.summary)
}

#[test]
fn the_page_is_current() {
    let registry = crate::server::features::registry(Vec::new());
    let mut groups: BTreeMap<&str, String> = BTreeMap::new();
    // A container that cannot run by itself has no row.
    for entry in registry.entries().iter().filter(|it| it.subcommands == 0 || it.arity.admits(1)) {
        groups.entry(entry.group).or_default().push_str(&row(entry));
    }
    let links: Vec<String> = groups.keys().map(|group| format!("[{group}](#{group})")).collect();
    let mut page = format!("{HEAD}{}\n", links.join(" · "));
    for (group, rows) in groups {
        page += &format!("\n## {group}\n\n| command | what it does |\n|---|---|\n{rows}");
    }
    generated_page::check("commands.md", &page);
}
