//! `ferrokit-node`: serves a store, or is its client for the shell.

#![forbid(unsafe_code)]

mod allocator;
mod budget;
mod cli;
mod cluster_options;
mod demo;
mod options;
mod reload;
mod secrets;
mod serve;
mod sources;
mod units;
mod users_file;

use std::error::Error;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, CommandFactory, Parser, Subcommand};
use clap_complete::Shell;
use ferrokit_node::Node;

/// A result whose error ends the program with a line for the operator.
type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// An ordered, transactional key-value store over gRPC. Without a command it serves
#[derive(Parser)]
#[command(name = "ferrokit-node", version, args_conflicts_with_subcommands = true)]
#[command(args_override_self = true, after_help = SOURCES)]
struct Program {
    #[command(flatten)]
    options: options::Options,
    #[command(subcommand)]
    tool: Option<Tool>,
}

const SOURCES: &str = "Each option can also be set in the file of --config (max-watches = 100) \
    and in the environment (FERROKIT_NODE_MAX_WATCHES=100). The command line counts for more than \
    the environment, and that for more than the file.";

#[derive(Subcommand)]
enum Tool {
    /// Reads, writes, backs up and restores the data of a running node
    Cli(Box<cli::Cli>),
    /// Makes a new or an existing store the first node of a cluster. It takes the options of that node
    #[command(args_override_self = true)]
    Bootstrap {
        #[command(flatten)]
        founding: Founding,
        #[command(flatten)]
        options: Box<options::Options>,
    },
    /// Runs a cluster of three nodes on this machine, and prints its URL
    Demo(demo::Demo),
    /// Writes the man pages, and completions for bash, zsh and fish
    Manuals {
        /// The directory to write into
        directory: PathBuf,
    },
}

#[derive(Args)]
struct Founding {
    /// The copies of all data: 3 outlast the loss of one node, and 5 of two
    #[arg(long, value_name = "NUMBER", default_value_t = 3)]
    replicas: u32,
}

fn main() -> ExitCode {
    let program = Program::parse();
    let outcome = match program.tool {
        None => {
            sources::merge(program.options.config, None).and_then(|options| serve::run(&options))
        }
        Some(Tool::Cli(cli)) => return cli.run(),
        Some(Tool::Bootstrap { founding, options }) => bootstrap(options.config, founding.replicas),
        Some(Tool::Demo(demo)) => demo.run(),
        Some(Tool::Manuals { directory }) => write_manuals(&directory).map_err(about(&directory)),
    };
    outcome.map_or_else(|error| fail(&*error, 1), |()| ExitCode::SUCCESS)
}

fn bootstrap(file: Option<PathBuf>, replicas: u32) -> Outcome {
    let options = sources::merge(file, Some(Founding::augment_args))?;
    Node::bootstrap(&options.node_config(&options.secrets()?)?, replicas)?;
    Ok(writeln!(io::stdout(), "the store is node 1 of a new cluster")?)
}

fn fail(error: &dyn Error, code: u8) -> ExitCode {
    // If standard error is closed, the exit code still tells.
    let _ = writeln!(io::stderr(), "ferrokit-node: {error}");
    ExitCode::from(code)
}

/// Names the file in an error.
fn about(path: &Path) -> impl Fn(io::Error) -> Box<dyn Error> {
    move |error| format!("{}: {error}", path.display()).into()
}

/// Runs a future on this thread. It does not wait for blocking work that the future has given up.
fn block_on<T>(future: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let outcome = runtime.block_on(future);
    runtime.shutdown_background();
    outcome
}

#[expect(clippy::disallowed_methods, reason = "what a packager asks for, not an engine's files")]
fn write_manuals(directory: &Path) -> io::Result<()> {
    std::fs::create_dir_all(directory)?;
    clap_mangen::generate_to(Program::command(), directory)?;
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        clap_complete::generate_to(shell, &mut Program::command(), "ferrokit-node", directory)?;
    }
    Ok(())
}
