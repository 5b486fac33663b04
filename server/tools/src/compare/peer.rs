//! [`Peer`]: a blocking connection to one of the two servers, in RESP2.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use ferrokit_engine::{Error, Result};
use ferrokit_protocol::parse_integer;
use ferrokit_server_core::network::outbound::push_request;

use super::super::address::Address;
use super::TOOL;

const CONNECT_PATIENCE: Duration = Duration::from_secs(10);
const PATIENCE: Duration = Duration::from_secs(60);
const LINE_BYTES_MAX: u64 = 64 << 10;
const DEPTH_MAX: usize = 16;
/// The errors of a read whose key or group has changed since the read before.
const CHANGES: &[&str] = &[
    "WRONGTYPE",
    "NOGROUP",
    "ERR no such key",
    "ERR TSDB: the key does not exist",
    "ERR not found",
    "ERR Invalid graph operation on empty key",
    "CMS: key does not exist",
    "TopK: key does not exist",
    "ERR T-Digest: key does not exist",
];

/// A reply.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Value {
    Null,
    Integer(i64),
    Bytes(Vec<u8>),
    Array(Vec<Value>),
    Error(String),
}

impl Value {
    /// Empty for any other kind of reply, like [`items`](Self::items).
    pub(super) fn bytes(&self) -> &[u8] {
        if let Self::Bytes(bytes) = self { bytes } else { &[] }
    }

    pub(super) fn items(&self) -> &[Self] {
        if let Self::Array(items) = self { items } else { &[] }
    }

    pub(super) fn integer(&self) -> Option<i64> {
        if let Self::Integer(number) = self { Some(*number) } else { None }
    }

    /// The item at an index, or null.
    pub(super) fn at(&self, index: usize) -> &Self {
        self.items().get(index).unwrap_or(&Self::Null)
    }

    /// The item behind a name, in an array of names and values; or null.
    pub(super) fn field(&self, name: &str) -> &Self {
        let mut pairs = self.items().as_chunks::<2>().0.iter();
        pairs.find(|[key, _]| key.bytes() == name.as_bytes()).map_or(&Self::Null, |[_, it]| it)
    }

    fn is_unknown_command(&self) -> bool {
        matches!(self, Self::Error(text) if text.starts_with("ERR unknown command"))
    }
}

pub(super) struct Peer {
    pub name: String,
    /// It is Redis or Valkey.
    pub(super) is_redis: bool,
    stream: BufReader<TcpStream>,
    /// They wait for the next flush.
    requests: Vec<u8>,
}

impl Peer {
    pub(crate) fn connect(address: &Address) -> Result<Self> {
        let name = address.place.clone();
        let stream = open(&name).map_err(|error| Error::io(TOOL.name, error).with_file(&name))?;
        let mut peer =
            Self { name, is_redis: false, stream: BufReader::new(stream), requests: Vec::new() };
        let info = peer.greet(address)?;
        peer.is_redis = !String::from_utf8_lossy(info.bytes()).contains("ferrokit_version:");
        Ok(peer)
    }

    /// Logs in if that is needed, and returns what the server says about itself.
    fn greet(&mut self, address: &Address) -> Result<Value> {
        let question: &[&[u8]] = &[b"INFO", b"server"];
        // REDISCLI_AUTH serves both addresses, but one of the servers may have no password.
        if address.login.is_empty() {
            self.send(question);
            self.flush()?;
            match self.receive_any()? {
                Value::Error(text) if text.starts_with("NOAUTH") => {}
                reply => return self.unless_refused(reply),
            }
        }
        let login = address.completed_login();
        if login.is_empty() {
            return Err(self.failure("it needs a password: set REDISCLI_AUTH, or see --help"));
        }
        let mut words = vec![b"AUTH".as_slice()];
        words.extend(login.iter().map(Vec::as_slice));
        self.ask(&words)?;
        self.ask(question)
    }

    pub(crate) fn send(&mut self, words: &[&[u8]]) {
        push_request(&mut self.requests, words);
    }

    pub(crate) fn flush(&mut self) -> Result<()> {
        let requests = std::mem::take(&mut self.requests);
        self.stream.get_mut().write_all(&requests).map_err(|error| self.broken(error))
    }

    /// Reads a reply. It is an error reply only if the key has changed; any other one fails.
    pub(super) fn receive(&mut self) -> Result<Value> {
        let reply = self.receive_any()?;
        self.unless_refused(reply)
    }

    pub(super) fn ask(&mut self, words: &[&[u8]]) -> Result<Value> {
        self.send(words);
        self.flush()?;
        self.receive()
    }

    /// Whether the server has a command. A node of a cluster may redirect the request.
    pub(super) fn knows(&mut self, words: &[&[u8]]) -> Result<bool> {
        self.send(words);
        self.flush()?;
        Ok(!self.receive_any()?.is_unknown_command())
    }

    /// `None` if the server does not have the command.
    fn ask_if_known(&mut self, words: &[&[u8]]) -> Result<Option<Value>> {
        self.send(words);
        self.flush()?;
        let reply = self.receive_any()?;
        if reply.is_unknown_command() { Ok(None) } else { self.unless_refused(reply).map(Some) }
    }

    /// Returns whether the server has the database.
    pub(super) fn select(&mut self, database: u32) -> Result<bool> {
        self.send(&[b"SELECT", database.to_string().as_bytes()]);
        self.flush()?;
        match self.receive_any()? {
            Value::Error(text) if text.contains("DB index") => Ok(false),
            reply => self.unless_refused(reply).map(|_| true),
        }
    }

    /// The databases that have keys.
    pub(super) fn used_databases(&mut self) -> Result<Vec<u32>> {
        let info = self.ask(&[b"INFO", b"keyspace"])?;
        let number_in =
            |line: &str| line.strip_prefix("db")?.split_once(':')?.0.parse::<u32>().ok();
        let mut databases = vec![0];
        databases.extend(String::from_utf8_lossy(info.bytes()).lines().filter_map(number_in));
        Ok(databases)
    }

    /// The source of each library, by its name.
    pub(super) fn libraries(&mut self) -> Result<BTreeMap<Vec<u8>, Vec<u8>>> {
        let listed =
            self.ask_if_known(&[b"FUNCTION", b"LIST", b"WITHCODE"])?.unwrap_or(Value::Null);
        let entry = |library: &Value| {
            let text_of = |name| library.field(name).bytes().to_vec();
            (text_of("library_name"), text_of("library_code"))
        };
        Ok(listed.items().iter().map(entry).collect())
    }

    /// Takes the reply of SCAN, HSCAN or SSCAN apart: the next cursor, and what was found.
    pub(super) fn scan_step(&self, reply: Value) -> Result<(Vec<u8>, Vec<Value>)> {
        if let Value::Array(parts) = reply
            && let Ok([Value::Bytes(cursor), Value::Array(found)]) = <[Value; 2]>::try_from(parts)
        {
            return Ok((cursor, found));
        }
        Err(self.failure("its reply to a scan is malformed"))
    }

    fn unless_refused(&self, reply: Value) -> Result<Value> {
        match reply {
            Value::Error(text) if !CHANGES.iter().any(|it| text.starts_with(it)) => {
                Err(self.failure(format!("it answers: {}", text.escape_debug())))
            }
            reply => Ok(reply),
        }
    }

    fn receive_any(&mut self) -> Result<Value> {
        read_value(&mut self.stream, DEPTH_MAX).map_err(|error| self.broken(error))
    }

    fn failure(&self, why: impl Display) -> Error {
        Error::invalid(TOOL.name, format!("{}: {why}", self.name))
    }

    fn broken(&self, error: io::Error) -> Error {
        // That is how a socket reports its timeout.
        let is_timeout = error.kind() == io::ErrorKind::WouldBlock;
        let error = if is_timeout { io::ErrorKind::TimedOut.into() } else { error };
        Error::io(TOOL.name, error).with_file(&self.name)
    }
}

fn open(place: &str) -> io::Result<TcpStream> {
    let mut opened = Err(io::ErrorKind::NotFound.into());
    for address in place.to_socket_addrs()? {
        opened = opened.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_PATIENCE));
    }
    let stream = opened?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    Ok(stream)
}

/// Memory grows with the bytes that arrive, and not with the lengths that they announce.
fn read_value(input: &mut BufReader<TcpStream>, depth_left: usize) -> io::Result<Value> {
    let malformed = || io::Error::new(io::ErrorKind::InvalidData, "the reply is not in RESP2");
    let mut line = Vec::new();
    if input.take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let (kind, text) =
        line.strip_suffix(b"\r\n").and_then(<[u8]>::split_first).ok_or_else(malformed)?;
    Ok(match (kind, parse_integer(text)) {
        (b'+', _) => Value::Bytes(text.to_vec()),
        (b'-', _) => Value::Error(String::from_utf8_lossy(text).into_owned()),
        (b':', Some(number)) => Value::Integer(number),
        (b'$' | b'*', Some(-1)) => Value::Null,
        (b'$', Some(len @ 0..)) => {
            let mut bytes = Vec::new();
            input.take(len.unsigned_abs()).read_to_end(&mut bytes)?;
            input.read_exact(&mut [0; 2])?;
            Value::Bytes(bytes)
        }
        (b'*', Some(count @ 0..)) if depth_left > 0 => {
            let mut items = Vec::new();
            for _ in 0..count {
                items.push(read_value(input, depth_left - 1)?);
            }
            Value::Array(items)
        }
        _ => return Err(malformed()),
    })
}
