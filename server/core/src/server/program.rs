//! Runs a [`Program`] as a process: its command line, its signals and its exit code.

use std::io::{ErrorKind, Read, Write};
use std::os::unix::ffi::OsStringExt;
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use ferrokit_engine::{Error, Result};
use ferrokit_engines::EngineInfo;
use ferrokit_module::Module;
use ferrokit_service::signals::{Signals, Stop};
use ferrokit_storage::Host;

use super::supervisor::Supervisor;
use super::{Server, StopSignal, background};
use crate::commands::seams::Program;
use crate::configuration::cli::{self, Invocation};
use crate::configuration::config::Config;
use crate::configuration::logs::Logs;
use crate::configuration::settings::rows;
use crate::configuration::start_up;

/// The log says that the engine is being opened if that takes longer than this.
const LOG_OPENING_AFTER: Duration = Duration::from_secs(1);

/// The command line, without the name of the program.
pub fn arguments() -> Vec<Vec<u8>> {
    std::env::args_os().skip(1).map(OsStringExt::into_vec).collect()
}

/// Reads the command line, and runs a server with these modules until it is asked to stop.
pub fn run(program: &dyn Program, modules: Vec<Module>) -> ExitCode {
    match run_server(program, modules) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(program, &error),
    }
}

/// Shows the error with which a program ends.
pub fn fail(program: &dyn Program, error: &Error) -> ExitCode {
    // If standard error is closed, the exit code still tells.
    let _ = writeln!(std::io::stderr(), "{}: {error}", program.name());
    ExitCode::FAILURE
}

fn run_server(program: &dyn Program, modules: Vec<Module>) -> Result<()> {
    match cli::parse(&arguments())? {
        Invocation::Help => show(&program.help()),
        Invocation::Version => show(&format!("{} {}\n", program.name(), env!("CARGO_PKG_VERSION"))),
        Invocation::Engines => show(&list_engines()),
        Invocation::Serve(line) => serve(program, &line, modules),
    }
}

/// Writes to standard output. The reader may close it early, as `--help | head` does.
pub fn show(text: &str) -> Result<()> {
    let mut output = std::io::stdout().lock();
    match output.write_all(text.as_bytes()).and_then(|()| output.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(Error::io("standard output", error))
        }
        _ => Ok(()),
    }
}

fn list_engines() -> String {
    let line = |engine: &EngineInfo| {
        format!("{:<10} {} ({})\n", engine.name, engine.description, engine.example)
    };
    ferrokit_engines::engines().map(line).collect()
}

/// Reads standard input, if the command line says that it has parameters.
pub fn parameters_on_input(line: &cli::CommandLine) -> Result<Vec<u8>> {
    let mut input = Vec::new();
    if line.reads_input {
        std::io::stdin()
            .read_to_end(&mut input)
            .map_err(|error| Error::io("standard input", error))?;
    }
    Ok(input)
}

/// Reads all parameters, and enters `dir`.
pub fn configure(line: &cli::CommandLine, input: &[u8]) -> Result<Config> {
    // A variable that is not UTF-8 is no parameter.
    let variables = std::env::vars_os()
        .filter_map(|(name, it)| Some((name.into_string().ok()?, it.into_string().ok()?)));
    let config = start_up::configure_with(line, input, variables)?;
    config.settings.take_memory_of_process()?;
    Ok(config)
}

fn serve(program: &dyn Program, line: &cli::CommandLine, modules: Vec<Module>) -> Result<()> {
    let input = parameters_on_input(line)?;
    let directory = std::env::current_dir().ok();
    let config = configure(line, &input)?;
    if background::enter(&config, directory, &input)? {
        return Ok(());
    }
    let host = Host::system(config.settings.io_backend())?;
    let runtime =
        crate::system::pool::runtime().map_err(|error| Error::io("server.start", error))?;
    // Signals are handled before the server starts, so that from its first reply on a signal ends
    // it in order.
    let mut signals = {
        let _inside = runtime.enter();
        Signals::new().map_err(|error| Error::io("server.signals", error))?
    };
    let mut supervisor = Supervisor::new(&config.settings, &host)?;
    let mut server = Server::begin(&host, &config, program, modules, None)?;
    let opening = opened(&server, &supervisor, &mut signals, &config.logs);
    if let Some(reason) = runtime.block_on(opening)? {
        tracing::info!(reason, "stopping before the engine is open");
        supervisor.stopping();
        return server.shutdown();
    }
    log_memory(&server);
    // Scripts wait for this line and take the port from it: the manual promises its beginning.
    tracing::info!(
        target: "ferrokit_server",
        port = server.port(),
        engine = config.settings.engine_url(),
        appendfsync = config.settings.appendfsync.get().name(),
        io = host.fs.backend(),
        workers = server.workers(),
        "ready to accept connections"
    );
    supervisor.ready()?;
    let reason = runtime.block_on(async {
        loop {
            let signal = tokio::select! {
                signal = received(&mut signals, &server, &config.logs) => signal,
                () = server.shutdown_requested() => return "SHUTDOWN",
            };
            if server.prepare_shutdown(signal) {
                return signal.name();
            }
        }
    });
    tracing::info!(reason, "stopping");
    supervisor.stopping();
    server.shutdown()?;
    tracing::info!("stopped");
    Ok(())
}

fn log_memory(server: &Server) {
    let services = server.services();
    let Some(budget) = services.settings.budget_bytes() else { return };
    let engine = services.persistence.engine().stats().get("memory_limit_bytes");
    let shares = rows().filter_map(|row| {
        let bytes = (row.value)(&services.settings).as_share_of_budget()?.get();
        Some(format!(" {}={bytes}", row.name))
    });
    let engine = engine.map(|bytes| format!(" engine={bytes}"));
    let sizes: String = engine.into_iter().chain(shares).collect();
    tracing::info!("memory, in bytes budget={budget}{sizes}");
}

/// Waits until the engine is open. Returns the reason if the wait ended early. Until then a signal
/// ends the server at once, which leaves the engine's files as a crash would.
async fn opened(
    server: &Server,
    supervisor: &Supervisor,
    signals: &mut Signals,
    logs: &Logs,
) -> Result<Option<&'static str>> {
    let mut opened = pin!(server.opened());
    let mut is_told = pin!(tokio::time::sleep(LOG_OPENING_AFTER));
    loop {
        tokio::select! {
            opened = &mut opened => return opened.map(|()| None),
            signal = received(signals, server, logs) => return Ok(Some(signal.name())),
            () = server.shutdown_requested() => return Ok(Some("SHUTDOWN")),
            () = &mut is_told, if !is_told.is_elapsed() => {
                supervisor.loading();
                tracing::info!(port = server.port(), "the engine is being opened; clients wait");
            }
        }
    }
}

/// Waits for a signal to stop. SIGHUP reopens the logs and the certificates meanwhile.
async fn received(signals: &mut Signals, server: &Server, logs: &Logs) -> StopSignal {
    let reopen = || {
        logs.reopen();
        server.reopen_files();
    };
    match signals.received(reopen).await {
        Stop::Terminate => StopSignal::Terminate,
        Stop::Interrupt => StopSignal::Interrupt,
    }
}
