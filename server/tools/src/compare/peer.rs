//! [`Peer`]: a blocking connection to one of the two servers, in RESP2.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io;
use std::time::Duration;

use ferrokit_engine::{Error, Result};
use ferrokit_redis_client::Fault;
pub(super) use ferrokit_redis_client::Value;
use ferrokit_redis_client::blocking::{Connection, connect};
use ferrokit_server_core::commands::seams::{Copies, Kept};

use super::super::address::Address;
use super::TOOL;

const CONNECT_PATIENCE: Duration = Duration::from_secs(10);
const PATIENCE: Duration = Duration::from_secs(60);
const LINE_BYTES_MAX: usize = 64 << 10;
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

pub(super) struct Peer {
    pub name: String,
    /// It is Redis or Valkey.
    pub(super) is_redis: bool,
    connection: Connection,
}

impl Peer {
    pub(crate) fn connect(address: &Address) -> Result<Self> {
        let name = address.place.clone();
        let connection =
            open(&name).map_err(|error| Error::io(TOOL.name, error).with_file(&name))?;
        let mut peer = Self { name, is_redis: false, connection };
        let info = peer.greet(address)?;
        peer.is_redis = !String::from_utf8_lossy(info.bytes()).contains("ferrokit_version:");
        Ok(peer)
    }

    /// Logs in if that is needed, and returns what the server says about itself.
    fn greet(&mut self, address: &Address) -> Result<Value> {
        let question: &[&[u8]] = &[b"INFO", b"server"];
        // REDISCLI_AUTH serves both addresses, but one of the servers may have no password.
        if address.login.is_none() {
            match self.ask_any(question)? {
                Value::Error(text) if text.starts_with(b"NOAUTH") => {}
                reply => return self.unless_refused(reply),
            }
        }
        let Some(login) = address.completed_login() else {
            return Err(self.failure("it needs a password: set REDISCLI_AUTH, or see --help"));
        };
        self.ask(&login.words())?;
        self.ask(question)
    }

    pub(crate) fn send(&mut self, words: &[&[u8]]) {
        self.connection.queue(words);
    }

    pub(crate) fn flush(&mut self) -> Result<()> {
        self.connection.flush().map_err(|error| self.broken(error))
    }

    /// Reads a reply. It is an error reply only if the key has changed; any other one fails.
    pub(super) fn receive(&mut self) -> Result<Value> {
        let reply = self.connection.receive().map_err(|error| self.broken(error))?;
        self.unless_refused(without_statuses(reply))
    }

    pub(super) fn ask(&mut self, words: &[&[u8]]) -> Result<Value> {
        self.send(words);
        self.flush()?;
        self.receive()
    }

    /// Whether the server has a command. A node of a cluster may redirect the request.
    pub(super) fn knows(&mut self, words: &[&[u8]]) -> Result<bool> {
        Ok(!is_unknown_command(&self.ask_any(words)?))
    }

    /// Returns whether the server has the database.
    pub(super) fn select(&mut self, database: u32) -> Result<bool> {
        match self.ask_any(&[b"SELECT", database.to_string().as_bytes()])? {
            Value::Error(text) if String::from_utf8_lossy(&text).contains("DB index") => Ok(false),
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

    /// What it has that a comparison does not look at.
    pub(super) fn uncompared(&mut self) -> Result<Option<String>> {
        let info = self.ask_any(&[b"INFO", b"state"])?;
        let kept = Kept::all_in(&String::from_utf8_lossy(info.bytes()));
        Ok(Kept::left_out(&kept, Copies::COMPARE))
    }

    /// The source of each library, by its name.
    pub(super) fn libraries(&mut self) -> Result<BTreeMap<Vec<u8>, Vec<u8>>> {
        let reply = self.ask_any(&[b"FUNCTION", b"LIST", b"WITHCODE"])?;
        let listed =
            if is_unknown_command(&reply) { Value::Null } else { self.unless_refused(reply)? };
        let entry = |library: &Value| {
            let text_of = |name| library.field(name).bytes().to_vec();
            (text_of("library_name"), text_of("library_code"))
        };
        Ok(listed.items().iter().map(entry).collect())
    }

    /// The names with which it answers a request. `None` if the user may not ask that.
    pub(super) fn names(&mut self, words: &[&[u8]]) -> Result<Option<BTreeSet<Vec<u8>>>> {
        let reply = self.ask_any(words)?;
        if reply.error().is_some() && !is_unknown_command(&reply) {
            return Ok(None);
        }
        Ok(Some(reply.items().iter().map(|name| name.bytes().to_vec()).collect()))
    }

    /// Takes the reply of SCAN, HSCAN or SSCAN apart: the next cursor, and what was found.
    pub(super) fn scan_step(&self, reply: Value) -> Result<(Vec<u8>, Vec<Value>)> {
        if let Value::Array(parts) = reply
            && let Ok([Value::Bulk(cursor), Value::Array(found)]) = <[Value; 2]>::try_from(parts)
        {
            return Ok((cursor, found));
        }
        Err(self.failure("its reply to a scan is malformed"))
    }

    fn unless_refused(&self, reply: Value) -> Result<Value> {
        match reply {
            Value::Error(text) if !CHANGES.iter().any(|it| text.starts_with(it.as_bytes())) => {
                let text = String::from_utf8_lossy(&text);
                Err(self.failure(format!("it answers: {}", text.escape_debug())))
            }
            reply => Ok(reply),
        }
    }

    pub(super) fn ask_any(&mut self, words: &[&[u8]]) -> Result<Value> {
        self.connection.ask(words).map(without_statuses).map_err(|error| self.broken(error))
    }

    fn failure(&self, why: impl Display) -> Error {
        Error::invalid(TOOL.name, format!("{}: {why}", self.name))
    }

    fn broken(&self, error: io::Error) -> Error {
        let error = match error.kind() {
            // That is how a socket reports its timeout.
            io::ErrorKind::WouldBlock => io::ErrorKind::TimedOut.into(),
            kind if Fault::of(&error).is_some() => {
                io::Error::new(kind, "the reply is not in RESP2")
            }
            _ => error,
        };
        Error::io(TOOL.name, error).with_file(&self.name)
    }
}

fn open(place: &str) -> io::Result<Connection> {
    let stream = connect(place, CONNECT_PATIENCE)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    Ok(Connection::new(stream, LINE_BYTES_MAX, usize::MAX))
}

fn is_unknown_command(reply: &Value) -> bool {
    reply.error().is_some_and(|text| text.starts_with(b"ERR unknown command"))
}

/// One server may send as a status what the other sends as a string.
fn without_statuses(reply: Value) -> Value {
    match reply {
        Value::Status(text) => Value::Bulk(text),
        Value::Array(items) => Value::Array(items.into_iter().map(without_statuses).collect()),
        reply => reply,
    }
}
