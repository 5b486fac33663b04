//! [`RunningServer`]: a server process, from its start until its directory is removed.
//!
//! The process has a process group of its own, so that Ctrl-C reaches only this program. If this
//! program is killed, the kernel kills the server. Dropping a `RunningServer` kills the group and
//! removes the directory. [`RunningServer::stop`] sends SIGTERM to the server, and checks how it
//! ended.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use ferrokit_engine::{Env, Error, ErrorKind, Result};
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, waitid,
};

use super::plan::ServerPlan;
use super::product::Product;
use super::raw::die_with_parent;
use super::stop::Stop;
use super::subject::Subject;
use super::usage::ServerUsage;

/// The longest time until a server is ready.
const START_PATIENCE: Duration = Duration::from_secs(30);
/// A server that has not ended after this time is killed.
const STOP_PATIENCE: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const ANSWER_PATIENCE: Duration = Duration::from_millis(500);
/// How many ports are tried, because another process may take a free port first.
const PORTS_TRIED: usize = 3;
/// The part of the log that is shown when a server fails.
const LOG_BYTES_SHOWN: usize = 1500;
/// What identifies a server is in the first bytes of its answer.
const IDENTITY_BYTES_MAX: usize = 64 << 10;
const READY_LINE: &str = "ready to accept connections port=";

/// A server that accepts connections.
pub struct RunningServer {
    env: Env,
    /// The server's process, which leads its process group. It is waited for only after the group
    /// was killed. Until then no other process can get its process id.
    child: Child,
    command: Command,
    name: String,
    directory: PathBuf,
    address: SocketAddr,
}

impl RunningServer {
    /// Starts a server in `directory`, which is not there yet, and waits until it is ready.
    ///
    /// # Errors
    /// `Io` with the end of its log if it does not become ready; `Closed` if `stop` interrupts the
    /// wait.
    pub fn start(
        env: &Env,
        subject: &Subject,
        plan: &ServerPlan,
        directory: &Path,
        stop: &Stop,
    ) -> Result<Self> {
        for attempt in 1.. {
            let port = if subject.product == Product::Ferrokit { 0 } else { free_port()? };
            let mut command = subject.command();
            command.args(subject.arguments(plan, port, &data_directory(directory)));
            let mut server = Self::spawn(env, &subject.name, command, directory)?;
            server.address.set_port(port);
            match server.wait_until_ready(&|server| server.is_ready(subject.product), stop) {
                Ok(()) => return Ok(server),
                Err(error) if error.kind() == ErrorKind::Conflict && attempt < PORTS_TRIED => {}
                Err(error) => return Err(server.explained(error)),
            }
        }
        Err(Error::invalid("bench.server.start", "no port was tried"))
    }

    /// Starts a server that chooses its port, and logs its address in a line with `marker`.
    pub(super) fn start_announced(
        env: &Env,
        name: &str,
        command: Command,
        marker: &str,
        directory: &Path,
        stop: &Stop,
    ) -> Result<Self> {
        let mut server = Self::spawn(env, name, command, directory)?;
        server.await_announcement(marker, stop)?;
        Ok(server)
    }

    /// Waits for the line with `marker`, and takes the address from it.
    pub(super) fn await_announcement(&mut self, marker: &str, stop: &Stop) -> Result<()> {
        let is_ready = |server: &mut Self| {
            server.announced(marker).inspect(|address| server.address = *address).is_some()
        };
        self.wait_until_ready(&is_ready, stop).map_err(|error| self.explained(error))
    }

    /// The address in a line of the log with `marker`.
    pub(super) fn announced(&self, marker: &str) -> Option<SocketAddr> {
        let log = self.log();
        let mut lines = log.split_inclusive('\n').filter(|line| line.contains(marker));
        let port = lines.find_map(|line| port_after(line, "127.0.0.1:").filter(|port| *port != 0));
        Some(SocketAddr::from((Ipv4Addr::LOCALHOST, port?)))
    }

    pub(super) fn spawn(env: &Env, name: &str, command: Command, directory: &Path) -> Result<Self> {
        Self::spawn_with_input(env, name, command, Stdio::null(), directory)
    }

    pub(super) fn spawn_with_input(
        env: &Env,
        name: &str,
        mut command: Command,
        input: Stdio,
        directory: &Path,
    ) -> Result<Self> {
        let failed = |error| {
            Error::io("bench.server.start", error).with_file(&directory.display().to_string())
        };
        let data = data_directory(directory);
        DirBuilder::new().recursive(true).create(&data).map_err(failed)?;
        let log = OpenOptions::new()
            .create_new(true)
            .write(true)
            .open(directory.join("log"))
            .map_err(failed)?;
        command
            .current_dir(directory)
            .stdin(input)
            .stdout(log.try_clone().map_err(failed)?)
            .stderr(log)
            .process_group(0);
        die_with_parent(&mut command);
        let child = command.spawn().map_err(|error| {
            Error::io("bench.server.start", error)
                .with_file(&command.get_program().to_string_lossy())
        })?;
        Ok(Self {
            env: env.clone(),
            child,
            command,
            name: name.to_owned(),
            directory: directory.to_owned(),
            address: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        })
    }

    /// Adds arguments for the next [`respawn`](Self::respawn).
    pub(super) fn add_arguments(&mut self, arguments: &[&str]) {
        self.command.args(arguments);
    }

    /// Its working directory.
    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Kills the server if it still runs, and starts it again on its data.
    pub(super) fn respawn(&mut self) -> Result<()> {
        let failed = |error| Error::io("bench.server.start", error);
        self.kill_group();
        self.child.wait().map_err(failed)?;
        self.child = self.command.spawn().map_err(failed)?;
        Ok(())
    }

    /// `Conflict` if the server ends by itself, as it does when its port is taken.
    fn wait_until_ready(
        &mut self,
        is_ready: &dyn Fn(&mut Self) -> bool,
        stop: &Stop,
    ) -> Result<()> {
        let deadline = self.env.clock.monotonic() + START_PATIENCE;
        while !is_ready(self) {
            if self.has_ended()? {
                return Err(Error::new(ErrorKind::Conflict, "bench.server.start", "it ended"));
            }
            if self.env.clock.monotonic() > deadline {
                let message = format!("not ready after {} s", START_PATIENCE.as_secs());
                return Err(Error::new(ErrorKind::Io, "bench.server.start", message));
            }
            stop.sleep(&self.env, POLL_INTERVAL)?;
        }
        Ok(())
    }

    fn is_ready(&mut self, product: Product) -> bool {
        // The process that answers on the port must be this server.
        let (request, field) = match product {
            Product::Ferrokit => {
                let port = port_after(&self.log(), READY_LINE);
                port.inspect(|port| self.address.set_port(*port));
                return port.is_some();
            }
            Product::Redis | Product::Valkey | Product::Kvrocks => {
                ("INFO server\r\n", "process_id:")
            }
            Product::Memcached => ("stats\r\n", "STAT pid "),
        };
        let answer = ask(self.address, request, field).unwrap_or_default();
        answer.parse().is_ok_and(|pid: u32| pid == self.child.id())
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The id of its process.
    pub(super) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The resources that the server has used so far.
    ///
    /// # Errors
    /// Those of the operating system.
    pub fn usage(&self) -> Result<ServerUsage> {
        ServerUsage::of(Pid::from_child(&self.child))
    }

    /// Stops the server and removes its directory.
    ///
    /// # Errors
    /// `Io` with the end of its log if it does not end by itself, or ends with an error.
    pub fn stop(mut self) -> Result<()> {
        let failed = |error: rustix::io::Errno| Error::io("bench.server.stop", error.into());
        if !self.has_ended()? {
            kill_process(Pid::from_child(&self.child), Signal::TERM).map_err(failed)?;
        }
        let deadline = self.env.clock.monotonic() + STOP_PATIENCE;
        while !self.has_ended()? {
            if self.env.clock.monotonic() > deadline {
                let message = format!("it did not end within {} s", STOP_PATIENCE.as_secs());
                let error = Error::new(ErrorKind::Io, "bench.server.stop", message);
                return Err(self.explained(error));
            }
            ferrokit_engine::block_on(self.env.timer.sleep(POLL_INTERVAL));
        }
        self.kill_group();
        let status = self.child.wait().map_err(|error| Error::io("bench.server.stop", error))?;
        if status.success() {
            return Ok(());
        }
        let error = Error::new(ErrorKind::Io, "bench.server.stop", format!("it ended: {status}"));
        Err(self.explained(error))
    }

    /// Adds the server's name and the end of its log to an error. `Closed`, which means that the
    /// benchmark was interrupted, is returned unchanged.
    pub fn explained(&self, error: Error) -> Error {
        if error.kind() == ErrorKind::Closed {
            return error;
        }
        let log = self.log();
        let mut start = log.len().saturating_sub(LOG_BYTES_SHOWN);
        while !log.is_char_boundary(start) {
            start += 1;
        }
        let log = log.get(start..).unwrap_or_default().trim();
        let message = format!("{} failed: {error}; the end of its log:\n{log}", self.name);
        Error::new(error.kind(), "bench.server", message)
    }

    pub(super) fn log(&self) -> String {
        let text = read_text(&self.directory.join("log"));
        text.unwrap_or_else(|error| format!("(the log cannot be read: {error})"))
    }

    /// Whether the process has ended. Does not wait for it.
    pub(super) fn has_ended(&self) -> Result<bool> {
        let pid = WaitId::Pid(Pid::from_child(&self.child));
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        match waitid(pid, options) {
            Ok(status) => Ok(status.is_some()),
            Err(rustix::io::Errno::INTR) => Ok(false),
            Err(error) => Err(Error::io("bench.server.stop", error.into())),
        }
    }

    /// Kills what is left of the group. The child must not have been waited for.
    pub(super) fn kill_group(&self) {
        // It is fine if no process is left.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
    }
}

impl Drop for RunningServer {
    fn drop(&mut self) {
        // After the child was waited for, its process id may belong to another process.
        if self.has_ended().is_ok() {
            self.kill_group();
            let _ = self.child.wait();
        }
        if let Err(error) = std::fs::remove_dir_all(&self.directory) {
            eprintln!("ferrokit-bench: {} stays: {error}", self.directory.display());
        }
    }
}

/// Where a server that runs in `directory` keeps its data.
pub(super) fn data_directory(directory: &Path) -> String {
    directory.join("data").display().to_string()
}

fn port_after(text: &str, prefix: &str) -> Option<u16> {
    // The number is complete when another character follows it.
    text.split_once(prefix)?.1.split_once(|next: char| !next.is_ascii_digit())?.0.parse().ok()
}

/// A port that is free at this moment.
pub(super) fn free_port() -> Result<u16> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .and_then(|listener| listener.local_addr())
        .map(|address| address.port())
        .map_err(|error| Error::io("bench.server.port", error))
}

/// Sends a request, and returns what follows `field` in a line of the answer.
fn ask(address: SocketAddr, request: &str, field: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, ANSWER_PATIENCE)?;
    stream.set_read_timeout(Some(ANSWER_PATIENCE))?;
    stream.set_write_timeout(Some(ANSWER_PATIENCE))?;
    stream.write_all(request.as_bytes())?;
    let mut answer = Vec::new();
    let mut buffer = [0; 4096];
    while answer.len() < IDENTITY_BYTES_MAX {
        let read = stream.read(&mut buffer)?;
        if read == 0 {
            break;
        }
        answer.extend_from_slice(buffer.get(..read).unwrap_or_default());
        let text = String::from_utf8_lossy(&answer);
        if let Some((_, rest)) = text.split_once(field)
            && let Some((value, _)) = rest.split_once("\r\n")
        {
            return Ok(value.to_owned());
        }
    }
    Err(io::ErrorKind::InvalidData.into())
}

#[expect(clippy::disallowed_methods, reason = "what another program wrote, not an engine's file")]
pub(super) fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
