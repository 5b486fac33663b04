//! The client for a thread that may wait.

use std::io::{ErrorKind, Read, Result, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use crate::{Decoder, Fault, Value, push_request};

/// Tries each address of a place for so long, until one connects.
pub fn connect(place: impl ToSocketAddrs, patience: Duration) -> Result<TcpStream> {
    let mut outcome = Err(std::io::Error::other("the host has no address"));
    for address in place.to_socket_addrs()? {
        outcome = outcome.or_else(|_| TcpStream::connect_timeout(&address, patience));
    }
    let stream = outcome?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Reads until `take`, which calls a method of the decoder, has enough bytes.
pub fn receive<T>(
    input: &mut dyn Read,
    decoder: &mut Decoder,
    take: impl Fn(&mut Decoder) -> std::result::Result<T, Fault>,
) -> Result<T> {
    loop {
        match take(decoder) {
            Err(Fault::Incomplete) => {}
            outcome => return Ok(outcome?),
        }
        match decoder.read_from(input) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
            _ => {}
        }
    }
}

/// Sends requests and reads replies. After an error it must be dropped.
pub struct Connection<S = TcpStream> {
    /// It has the time limits.
    pub stream: S,
    /// What has arrived.
    pub decoder: Decoder,
    /// How much memory a reply may take.
    pub reply_bytes_max: usize,
    unsent: Vec<u8>,
}

impl<S: Read + Write> Connection<S> {
    /// A connection on which no reply is outstanding.
    pub fn new(stream: S, line_bytes_max: usize, reply_bytes_max: usize) -> Self {
        Self { stream, decoder: Decoder::new(line_bytes_max), reply_bytes_max, unsent: Vec::new() }
    }

    /// Keeps a request for the next flush.
    pub fn queue(&mut self, words: &[impl AsRef<[u8]>]) {
        push_request(&mut self.unsent, words);
    }

    /// Sends the queued requests.
    pub fn flush(&mut self) -> Result<()> {
        self.stream.write_all(&std::mem::take(&mut self.unsent))?;
        self.stream.flush()
    }

    /// The next reply or push.
    pub fn receive(&mut self) -> Result<Value> {
        receive(&mut self.stream, &mut self.decoder, |it| it.value(self.reply_bytes_max))
    }

    /// Sends a request, and reads a reply.
    pub fn ask(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Value> {
        self.queue(words);
        self.flush()?;
        self.receive()
    }
}
