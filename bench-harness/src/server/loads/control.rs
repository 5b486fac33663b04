//! [`Control`]: a connection for single commands beside the load.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};

use ferrokit_engine::{Error, Result};

use super::reply::{Fault, Reader};
use crate::server::check::wrong_answer;
use crate::server::client::PATIENCE;
use crate::server::resp::Resp;

/// The longest reply, which is that of `INFO`.
const REPLY_BYTES_MAX: usize = 1 << 20;

pub(super) struct Control {
    stream: TcpStream,
}

impl Control {
    pub(super) fn open(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect_timeout(&address, PATIENCE).map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        stream.set_read_timeout(Some(PATIENCE)).map_err(failed)?;
        Ok(Self { stream })
    }

    /// Sends a command whose words are separated by spaces. Returns the text of its reply: a
    /// status, an integer or a string.
    pub(super) fn ask(&mut self, command: &str) -> Result<String> {
        let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        let mut request = Vec::new();
        Resp::write_command(&words, &mut request);
        self.stream.write_all(&request).map_err(failed)?;
        let mut reply = Vec::new();
        let mut buffer = [0; 4096];
        loop {
            match self.stream.read(&mut buffer) {
                Ok(0) => return Err(failed(io::ErrorKind::UnexpectedEof.into())),
                Ok(read) => reply.extend_from_slice(&buffer[..read]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(failed(error)),
            }
            match text_of(&reply) {
                Ok(text) => return Ok(String::from_utf8_lossy(text).into_owned()),
                Err(Fault::Incomplete) => {}
                Err(Fault::Failed(error)) => return Err(error),
            }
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

fn field_of<'a>(info: &'a str, name: &str) -> Result<&'a str> {
    let value = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.ok_or_else(|| wrong_answer(format!("INFO has no {name}")))
}

fn text_of(reply: &[u8]) -> Result<&[u8], Fault> {
    let mut reader = Reader::new(reply);
    match reader.line()? {
        (b'$', length) => reader.string(length, REPLY_BYTES_MAX),
        (b'+' | b':', text) => Ok(text),
        _ => Err(Fault::Failed(wrong_answer("a reply to another command"))),
    }
}

fn parse_number(text: &str) -> Result<u64> {
    text.parse().map_err(|_| wrong_answer(format!("\"{text}\" where a number is due")))
}

fn failed(error: io::Error) -> Error {
    Error::io("bench.server.control", error)
}
