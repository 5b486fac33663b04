//! Runs the binary in a directory of its own, with an empty environment.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Output};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fs, thread};

pub(crate) use ferrokit_testing::{PATIENCE, eventually};
use rustix::process::{Pid, Signal, kill_process};

pub(crate) struct Directory(pub(crate) PathBuf);

impl Directory {
    pub(crate) fn new() -> Self {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let name = format!("ferrokit-node-program-{}-{number}", std::process::id());
        let path = std::env::temp_dir().join(name);
        let _ = fs::remove_dir_all(&path);
        fs::create_dir(&path).unwrap();
        Self(path)
    }

    pub(crate) fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.0.join(name), bytes).unwrap();
    }

    pub(crate) fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.0.join(name)).unwrap()
    }

    pub(crate) fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ferrokit-node"));
        command.current_dir(&self.0).env_clear().args(arguments.split_whitespace());
        // No test may meet a node at the default port.
        command.env("FERROKIT_NODE_LISTEN", "127.0.0.1:0").env("FERROKIT_NODE_URL", "cluster://");
        command
    }

    pub(crate) fn spawn(&self, command: &mut Command) -> Node<'_> {
        let log = fs::File::create(self.0.join("log")).unwrap();
        Node { process: Process(command.stderr(log).spawn().unwrap()), directory: self }
    }

    pub(crate) fn serve(&self, arguments: &str) -> Node<'_> {
        self.spawn(self.command(arguments).args(["--threads", "1"]))
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("the log: {}", fs::read_to_string(self.0.join("log")).unwrap_or_default());
        }
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// A child that does not outlive its test.
pub(crate) struct Process(pub(crate) Child);

impl Process {
    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }

    pub(crate) fn exit_code(&mut self) -> Option<i32> {
        eventually(|| self.0.try_wait().unwrap()).code()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub(crate) struct Node<'d> {
    pub(crate) process: Process,
    directory: &'d Directory,
}

impl Node<'_> {
    /// Waits for a text in the log, and returns the rest of its line.
    pub(crate) fn logged(&self, text: &str) -> String {
        eventually(|| {
            let log = String::from_utf8(self.directory.read("log")).ok()?;
            Some(log.split_once(text)?.1.split_once('\n')?.0.to_owned())
        })
    }

    pub(crate) fn cli(&self, arguments: &str) -> Command {
        let address = self.logged("ready to accept connections listen=");
        self.directory.command(&format!("cli --url cluster://{address} {arguments}"))
    }

    /// The output of a command that succeeds.
    #[track_caller]
    pub(crate) fn ask(&self, arguments: &str) -> String {
        String::from_utf8(ends(&mut self.cli(arguments), 0, "")).unwrap()
    }

    pub(crate) fn http(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(self.logged("metrics are served address=")).unwrap();
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    }
}

/// Runs a command, checks its exit code and a part of its complaint, and returns its output.
#[track_caller]
pub(crate) fn ends(command: &mut Command, code: i32, complaint: &str) -> Vec<u8> {
    let Output { status, stdout, stderr } = command.output().unwrap();
    let said = String::from_utf8_lossy(&stderr);
    assert!(
        status.code() == Some(code) && said.contains(complaint),
        "{command:?}: {status}: {said}"
    );
    assert_eq!(said.is_empty(), code <= 1, "{command:?}: {said}");
    stdout
}
