//! Runs `top` or `cli` without the server around them.

use std::process::ExitCode;

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    match arguments.next() {
        Some(tool) if tool == "top" => ferrokit_terminal::top(arguments.collect()),
        Some(tool) if tool == "cli" => ferrokit_terminal::cli(arguments.collect()),
        _ => {
            eprintln!("Usage: terminal top|cli [ARGUMENT...]");
            ExitCode::from(2)
        }
    }
}
