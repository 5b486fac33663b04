//! `ferrokit-server demo`: a store with sample data and the studio, for as long as the tool runs.

mod samples;
mod script;
mod traffic;

use std::net::{Ipv4Addr, TcpListener};
use std::process::ExitCode;

use ferrokit_engine::{Error, Result};
use ferrokit_module::Module;
use ferrokit_server_core::configuration::config::Config;
use ferrokit_server_core::server::program::show;
use ferrokit_server_core::system::pool;
use ferrokit_server_tools::Tool;
use ferrokit_server_tools::arguments::Arguments;
use ferrokit_service::signals::Signals;
use ferrokit_storage::Host;

use self::script::Script;
use super::Server;

pub(super) const TOOL: Tool = Tool {
    name: NAME,
    usage: "[--port PORT] [--studio-port PORT] [--idle]",
    summary: "Runs a store with sample data and the studio until Ctrl-C, and removes it then",
    details: "  --port PORT         For Redis clients [default: 6399, or a free one]
  --studio-port PORT  For browsers [default: 8001, or a free one]
  --idle              Sends no commands of its own after the sample data

Both ports are on 127.0.0.1. It reads no configuration, so it cannot touch a store of yours.
",
    run,
};

const NAME: &str = "demo";
/// Not that of Redis, so that no application takes the demo for its store.
const PORT: u16 = 6399;
const STUDIO_PORT: u16 = 8001;

fn failed(error: std::io::Error) -> Error {
    Error::io(NAME, error)
}

fn run(mut arguments: Arguments, modules: Vec<Module>) -> Result<ExitCode> {
    let port = arguments.number("--port")?.unwrap_or_else(|| unless_taken(PORT));
    let studio_port = arguments.number("--studio-port")?;
    let studio_port = studio_port.unwrap_or_else(|| unless_taken(STUDIO_PORT));
    let is_idle = arguments.flag("--idle");
    arguments.finish()?;

    let mut config = Config::default();
    let host = Host::system(config.settings.io_backend())?;
    let name = format!("ferrokit-demo-{:016x}", host.env.random.next_u64());
    let directory = std::env::temp_dir().join(name).to_string_lossy().into_owned();
    config.set("bind", "127.0.0.1")?.set("port", &port.to_string())?;
    config.set("studio-addr", &format!("127.0.0.1:{studio_port}"))?;
    config.set("dir", &directory)?.set("engine", &format!("hybridlog:{directory}/data"))?;
    // So the slow log has something to show.
    config.set("save", "")?.set("slowlog-log-slower-than", "500")?;

    let runtime = pool::runtime().map_err(failed)?;
    let mut signals = runtime.block_on(async { Signals::new() }).map_err(failed)?;
    host.fs.create_dir_all(&directory)?;
    let served = Server::start_with_modules(&host, &config, modules).and_then(|server| {
        let shown = runtime.block_on(async {
            tokio::select! {
                _ = signals.received(|| {}) => Ok(()),
                () = server.shutdown_requested() => Ok(()),
                failure = present(&server, &host, is_idle) => failure,
            }
        });
        shown.and(server.shutdown())
    });
    served.and(host.fs.remove_dir_all(&directory)).map(|()| ExitCode::SUCCESS)
}

/// 0 stands for a free port.
fn unless_taken(port: u16) -> u32 {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_or(0, |_| port.into())
}

/// Ends only with a failure.
async fn present(server: &Server, host: &Host, is_idle: bool) -> Result<()> {
    let port = server.port();
    let mut script = Script::connect(port, &host.env).await.map_err(failed)?;
    samples::add_all(&mut script);
    script.send().await.map_err(failed)?.map_err(|error| Error::invalid(NAME, error))?;
    let url = server.studio_url().unwrap_or_default();
    show(&format!(
        "The demo is ready. Ctrl-C ends it, and removes its data.\n\n  \
         Studio:   {url}\n  \
         Client:   ferrokit-server cli -p {port}\n  \
         Monitor:  ferrokit-server top -p {port}\n"
    ))?;
    if !is_idle {
        // The user may kill its connection, or set a password.
        _ = traffic::run(script).await;
    }
    std::future::pending().await
}
