//! [`Connection`]: sends commands and reads replies. After an error it must be dropped.

use std::io::{self, Read, Write};
use std::time::Duration;

use ferrokit_redis_client::blocking;
use rustls::{ClientConnection, StreamOwned};

use super::socket::Socket;
use super::{Address, Interrupt, Target, Value};
use crate::error::{Error, Result};

/// Enough for the replies of a login. A tool raises it for its own commands.
const LOGIN_REPLY_BYTES_MAX: usize = 1 << 20;
const LINE_BYTES_MAX: usize = 1 << 20;

pub(crate) struct Connection {
    client: blocking::Connection<Box<dyn Stream>>,
    address: Address,
    interrupt: Interrupt,
}

impl Connection {
    /// Connects, logs in, and chooses the protocol and the database.
    pub(crate) fn open(target: &Target, interrupt: &Interrupt) -> Result<Self> {
        let stream = connect(target, interrupt)
            .map_err(|error| failure("cannot connect to", &target.address, interrupt, &error))?;
        let mut connection = Self {
            client: blocking::Connection::new(stream, LINE_BYTES_MAX, LOGIN_REPLY_BYTES_MAX),
            address: target.address.clone(),
            interrupt: interrupt.clone(),
        };
        if let Some(login) = &target.login {
            connection.demand("the login", &login.words())?;
        }
        if target.is_resp3 {
            connection.demand("RESP3", &["HELLO", "3"])?;
        }
        if let Some(database) = target.database.filter(|it| *it != 0) {
            connection.demand("the database", &["SELECT", &database.to_string()])?;
        }
        Ok(connection)
    }

    /// Sets how long the server may be silent, and how much memory a reply may take.
    pub(crate) fn limit(&mut self, timeout: Option<Duration>, reply_bytes_max: usize) {
        self.client.stream.socket().timeout = timeout;
        self.client.reply_bytes_max = reply_bytes_max;
    }

    pub(crate) fn ask(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Value> {
        self.send(words)?;
        self.receive()
    }

    pub(crate) fn send(&mut self, words: &[impl AsRef<[u8]>]) -> Result<()> {
        self.client.queue(words);
        self.client.flush().map_err(|error| self.lost(&error))
    }

    pub(crate) fn receive(&mut self) -> Result<Value> {
        self.client.receive().map_err(|error| self.lost(&error))
    }

    /// Whether the server has sent something. It does not wait, and fails if the server has gone.
    pub(crate) fn has_input(&mut self) -> Result<bool> {
        if !self.client.decoder.unread().is_empty() {
            return Ok(true);
        }
        let timeout = self.client.stream.socket().timeout.replace(Duration::ZERO);
        let outcome = self.client.decoder.read_from(&mut self.client.stream);
        self.client.stream.socket().timeout = timeout;
        match outcome {
            Ok(0) => Err(self.lost(&io::ErrorKind::UnexpectedEof.into())),
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::TimedOut => Ok(false),
            Err(error) => Err(self.lost(&error)),
        }
    }

    fn demand(&mut self, what: &str, words: &[impl AsRef<[u8]>]) -> Result<()> {
        let Value::Error(reason) = self.ask(words)? else { return Ok(()) };
        let reason = String::from_utf8_lossy(&reason);
        Err(Error::Connection(format!("{} refuses {what}: {reason}", self.address)))
    }

    fn lost(&self, error: &io::Error) -> Error {
        failure("lost the connection to", &self.address, &self.interrupt, error)
    }
}

trait Stream: Read + Write + Send {
    fn socket(&mut self) -> &mut Socket;
}

impl Stream for Socket {
    fn socket(&mut self) -> &mut Socket {
        self
    }
}

impl Stream for StreamOwned<ClientConnection, Socket> {
    fn socket(&mut self) -> &mut Socket {
        &mut self.sock
    }
}

fn connect(target: &Target, interrupt: &Interrupt) -> io::Result<Box<dyn Stream>> {
    let socket = Socket::connect(&target.address, target.timeout, interrupt.clone())?;
    Ok(match (&target.tls, &target.address) {
        (Some(tls), Address::Tcp { host, .. }) => Box::new(tls.handshake(host, socket)?),
        _ => Box::new(socket),
    })
}

fn failure(what: &str, address: &Address, interrupt: &Interrupt, error: &io::Error) -> Error {
    if interrupt.is_raised() {
        return Error::Interrupted;
    }
    let reason = match error.kind() {
        io::ErrorKind::UnexpectedEof => "the server has closed it".to_owned(),
        io::ErrorKind::TimedOut => "the server does not answer".to_owned(),
        // Without the number that the message of the system ends with.
        _ if error.raw_os_error().is_some() => {
            error.to_string().split(" (os error").next().unwrap_or_default().to_lowercase()
        }
        _ => ferrokit_tls::with_advice(error),
    };
    Error::Connection(format!("{what} {address}: {reason}"))
}
