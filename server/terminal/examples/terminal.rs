//! Runs a tool without the server around it.

use std::process::ExitCode;

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    match arguments.next() {
        Some(tool) if tool == "top" => ferrokit_terminal::top(arguments.collect()),
        Some(tool) if tool == "cli" => ferrokit_terminal::cli(arguments.collect()),
        Some(tool) if tool == "graph-load" => ferrokit_terminal::graph_load(arguments.collect()),
        _ => {
            eprintln!("Usage: terminal top|cli|graph-load [ARGUMENT...]");
            ExitCode::from(2)
        }
    }
}
