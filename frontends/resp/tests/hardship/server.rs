//! [`ServerProcess`]: the server in a process of its own, whose clock can be moved.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use ferrokit_engine::{Clock, UnixMillis};
use ferrokit_server::logs::Logs;
use ferrokit_server::{Config, Server, StopSignal};
use ferrokit_storage::{Host, IoBackend};

use crate::World;

/// Set for the process that is to serve.
const ENGINE: &str = "FERROKIT_HARDSHIP_SERVES";
const AHEAD: &str = "FERROKIT_HARDSHIP_CLOCK_AHEAD_MS";
/// Before the port, in a line of the server's output.
const SERVES: &str = "serves on port=";

pub(crate) struct ServerProcess {
    child: Child,
    orders: ChildStdin,
    output: BufReader<std::process::ChildStdout>,
}

impl ServerProcess {
    /// Starts the server and waits until it serves, however full its device is.
    pub(crate) fn start(world: &World, engine: &str) -> Self {
        let ahead_ms = world.clock.read().unwrap().ahead_ms;
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "serves_if_it_is_the_server", "--nocapture"])
            .current_dir(&world.directory)
            .env(ENGINE, engine)
            .env(AHEAD, ahead_ms.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let orders = child.stdin.take().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        let mut server = Self { child, orders, output };
        let port = server.line_with(SERVES).parse().unwrap();
        world.port.store(port, Ordering::SeqCst);
        server
    }

    /// As `kill -9`.
    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// As SIGTERM: a clean shutdown.
    pub(crate) fn stop(&mut self) {
        writeln!(self.orders, "stop").unwrap();
        self.line_with("stopped");
        assert!(self.child.wait().unwrap().success());
    }

    pub(crate) fn set_clock(&mut self, ahead_ms: i64) {
        writeln!(self.orders, "{ahead_ms}").unwrap();
        self.line_with("the clock is moved");
    }

    /// What follows `start` in the next line that has it.
    fn line_with(&mut self, start: &str) -> String {
        loop {
            let mut line = String::new();
            let bytes = self.output.read_line(&mut line).unwrap();
            assert!(bytes > 0, "the server ended: {:?}", self.child.wait());
            if let Some((_, rest)) = line.split_once(start) {
                return rest.trim_end().to_owned();
            }
        }
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

struct MovedClock {
    system: Arc<dyn Clock>,
    ahead_ms: AtomicI64,
}

impl Clock for MovedClock {
    fn now(&self) -> UnixMillis {
        let ahead_ms = self.ahead_ms.load(Ordering::Relaxed);
        UnixMillis(self.system.now().0.saturating_add_signed(ahead_ms))
    }

    fn monotonic(&self) -> Duration {
        self.system.monotonic()
    }
}

/// Serves until it is told to stop, if this process was started for it.
pub(crate) fn serve_if_asked() {
    let Ok(engine) = std::env::var(ENGINE) else { return };
    let ahead_ms = AtomicI64::new(std::env::var(AHEAD).unwrap().parse().unwrap());
    let mut host = Host::system(IoBackend::Auto).unwrap();
    let clock = Arc::new(MovedClock { system: Arc::clone(&host.env.clock), ahead_ms });
    host.env.clock = Arc::clone(&clock) as Arc<dyn Clock>;
    let mut config = Config::default();
    for (name, value) in
        [("port", "0"), ("engine", engine.as_str()), ("io-threads", "2"), ("loglevel", "warning")]
    {
        config.set(name, value).unwrap();
    }
    config.logs = Logs::start(&config.settings).unwrap();
    let server = Server::start(&host, &config).unwrap();
    println!("{SERVES}{}", server.port());
    for order in std::io::stdin().lines() {
        match order.unwrap().parse() {
            Ok(ahead_ms) => {
                clock.ahead_ms.store(ahead_ms, Ordering::SeqCst);
                println!("the clock is moved");
            }
            Err(_) => break,
        }
    }
    assert!(server.prepare_shutdown(StopSignal::Terminate));
    server.shutdown().unwrap();
    println!("stopped");
}
