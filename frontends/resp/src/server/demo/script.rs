//! [`Script`]: commands that the demo sends to its own server.

use std::io;
use std::net::Ipv4Addr;

use ferrokit_engine::Env;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// Its echo ends the replies.
const END: &str = "end-of-script";

pub(super) struct Script {
    stream: BufReader<TcpStream>,
    /// Inline commands, as a person would type them.
    lines: String,
    env: Env,
    draws: u64,
}

impl Script {
    pub(super) async fn connect(port: u16, env: &Env) -> io::Result<Self> {
        let stream = BufReader::new(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?);
        Ok(Self { stream, lines: "CLIENT SETNAME demo\n".into(), env: env.clone(), draws: 0 })
    }

    pub(super) fn add(&mut self, line: impl AsRef<str>) {
        self.lines.push_str(line.as_ref());
        self.lines.push('\n');
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.env.clock.now().0
    }

    /// A number below `end`. Each run draws the same ones, so the manual's pictures can be repeated.
    pub(super) fn draw(&mut self, end: u64) -> u64 {
        self.draws += 1;
        xxhash_rust::xxh3::xxh3_64(&self.draws.to_le_bytes()) % end
    }

    /// Like [`draw`](Self::draw), but small numbers are much more frequent.
    pub(super) fn draw_skewed(&mut self, end: u64) -> u64 {
        (0..3).fold(end - 1, |most, _| self.draw(most + 1))
    }

    /// Runs the commands so far. The inner error is the first that the server has answered.
    pub(super) async fn send(&mut self) -> io::Result<Result<(), String>> {
        self.add(format!("ECHO {END}"));
        let lines = std::mem::take(&mut self.lines);
        self.stream.write_all(lines.as_bytes()).await?;
        let mut outcome = Ok(());
        let mut line = Vec::new();
        while line.trim_ascii_end() != END.as_bytes() {
            line.clear();
            if self.stream.read_until(b'\n', &mut line).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            // No value of the samples begins with a minus.
            if let (Ok(()), Some(error)) = (&outcome, line.strip_prefix(b"-")) {
                outcome = Err(String::from_utf8_lossy(error.trim_ascii_end()).into_owned());
            }
        }
        Ok(outcome)
    }
}
