//! [`Script`]: commands that the demo sends to its own server.

use std::io;
use std::net::Ipv4Addr;

use ferrokit_engine::Env;
use ferrokit_redis_client::{Connection, Decoder, Requests, Token, tokens};
use tokio::net::TcpStream;

pub(super) struct Script {
    connection: Connection<TcpStream>,
    /// Inline commands, as a person would type them.
    lines: String,
    env: Env,
    draws: u64,
}

impl Script {
    pub(super) async fn connect(port: u16, env: &Env) -> io::Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        let connection = Connection { stream, decoder: Decoder::new(usize::MAX) };
        Ok(Self { connection, lines: "CLIENT SETNAME demo\n".into(), env: env.clone(), draws: 0 })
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
        let lines = std::mem::take(&mut self.lines);
        let requests = Requests { count: lines.lines().count(), bytes: lines.into_bytes() };
        let replies = self.connection.ask(&requests, usize::MAX).await?.concat();
        let error = tokens(&replies).find_map(Token::error);
        Ok(error.map_or(Ok(()), |error| Err(String::from_utf8_lossy(error).into_owned())))
    }
}
