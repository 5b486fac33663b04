//! [`Control`]: a connection for single commands beside the load.

use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use ferrokit_engine::{Error, Result};
use ferrokit_redis_client::{self as client, Decoder, blocking};

use super::check::wrong_answer;
use super::client::PATIENCE;
use super::protocol::LINE_BYTES_MAX;
use super::reader::{Fault, Reader, malformed};
use super::resp::Resp;

const REPLY_BYTES_MAX: usize = 1 << 30;

pub(super) struct Control {
    pub(super) stream: TcpStream,
    decoder: Decoder,
}

impl Control {
    pub(super) fn open(address: SocketAddr) -> Result<Self> {
        Self::with_patience(address, PATIENCE)
    }

    /// A connection that waits so long for each reply.
    pub(super) fn with_patience(address: SocketAddr, patience: Duration) -> Result<Self> {
        let stream = blocking::connect(address, PATIENCE).map_err(failed)?;
        stream.set_read_timeout(Some(patience)).map_err(failed)?;
        Ok(Self { stream, decoder: Decoder::new(LINE_BYTES_MAX) })
    }

    /// Sends a command whose words are separated by spaces. Returns its reply in the same form.
    pub(super) fn ask(&mut self, command: &str) -> Result<String> {
        Ok(String::from_utf8_lossy(&self.call(command, &[])?).into_owned())
    }

    /// Like [`ask`](Self::ask), for any bytes. Each `?` in `command` stands for one of `arguments`.
    pub(super) fn call(&mut self, command: &str, arguments: &[&[u8]]) -> Result<Vec<u8>> {
        self.send(command, arguments)?;
        self.receive()
    }

    /// The first half of [`call`](Self::call).
    pub(super) fn send(&mut self, command: &str, arguments: &[&[u8]]) -> Result<()> {
        let mut request = Vec::new();
        Resp::write_line(command, arguments, &mut request);
        self.stream.write_all(&request).map_err(failed)
    }

    /// The second half of [`call`](Self::call).
    pub(super) fn receive(&mut self) -> Result<Vec<u8>> {
        let take = |decoder: &mut Decoder| decoder.reply(REPLY_BYTES_MAX);
        let reply = blocking::receive(&mut self.stream, &mut self.decoder, take).map_err(failed)?;
        let mut flat = Vec::new();
        match Reader::new(&reply).flatten(&mut flat) {
            Ok(()) => Ok(flat),
            Err(Fault::Incomplete) => Err(failed(io::ErrorKind::UnexpectedEof.into())),
            Err(Fault::Failed(error)) => Err(error),
        }
    }

    /// The field `name` of a section of `INFO`.
    pub(super) fn info(&mut self, section: &str, name: &str) -> Result<String> {
        field_of(&self.ask(&format!("INFO {section}"))?, name).map(str::to_owned)
    }

    /// A number of `INFO`.
    pub(super) fn figure(&mut self, section: &str, name: &str) -> Result<u64> {
        self.sum(section, &[name])
    }

    /// The sum of some numbers of `INFO`, at one moment.
    pub(super) fn sum(&mut self, section: &str, names: &[&str]) -> Result<u64> {
        let text = self.ask(&format!("INFO {section}"))?;
        names.iter().map(|name| parse_number(field_of(&text, name)?)).sum()
    }

    /// The number of keys.
    pub(super) fn keys(&mut self) -> Result<u64> {
        parse_number(&self.ask("DBSIZE")?)
    }
}

pub(super) fn field_of<'a>(info: &'a str, name: &str) -> Result<&'a str> {
    let value = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.ok_or_else(|| wrong_answer(format!("INFO has no {name}")))
}

pub(super) fn parse_number(text: &str) -> Result<u64> {
    text.parse().map_err(|_| wrong_answer(format!("\"{text}\" where a number is due")))
}

fn failed(error: io::Error) -> Error {
    let wrong = client::Fault::of(&error).and_then(malformed);
    wrong.map_or_else(|| Error::io("bench.server.control", error), Error::from)
}
