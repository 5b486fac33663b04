//! [`Connection`]: a client of the server, which has logged in and speaks RESP3.

use std::io;

use ferrokit_protocol::{Protocol, Reply};
use hyper::StatusCode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use crate::replies::{Countdown, Token, take_token};
use crate::responses::Failure;
use crate::{Backend, Endpoints};

/// The most bytes of the replies to one request of the page.
const REPLIES_MIB_MAX: usize = 32;
const READ_BYTES: usize = 64 << 10;

pub(crate) struct Credentials {
    pub(crate) user: Vec<u8>,
    pub(crate) password: Vec<u8>,
}

pub(crate) struct Connection {
    stream: UnixStream,
    /// What has arrived after the last reply.
    unread: Vec<u8>,
}

/// Encodes commands.
pub(crate) struct Requests {
    encoded: Reply,
    count: usize,
}

impl Requests {
    pub(crate) fn new() -> Self {
        Self { encoded: Reply::new(Protocol::Resp2, usize::MAX), count: 0 }
    }

    pub(crate) fn add(&mut self, words: &[&[u8]]) {
        self.encoded.array(words.len());
        words.iter().for_each(|word| self.encoded.bulk(word));
        self.count += 1;
    }
}

impl Connection {
    pub(crate) async fn open(
        backend: &dyn Backend,
        ends: Endpoints,
        credentials: &Credentials,
        database: u32,
    ) -> Result<Self, Failure> {
        let stream = backend.connect(ends).map_err(broken)?;
        stream.set_nonblocking(true).map_err(broken)?;
        let stream = UnixStream::from_std(stream).map_err(broken)?;
        let mut connection = Self { stream, unread: Vec::new() };
        let Credentials { user, password } = credentials;
        connection.ask(&[b"HELLO", b"3", b"AUTH", user, password, b"SETNAME", b"studio"]).await?;
        // A user may lack SELECT.
        if database != 0 {
            connection.ask(&[b"SELECT", database.to_string().as_bytes()]).await?;
        }
        Ok(connection)
    }

    /// Runs a command that must succeed.
    pub(crate) async fn ask(&mut self, words: &[&[u8]]) -> Result<Vec<u8>, Failure> {
        let mut requests = Requests::new();
        requests.add(words);
        let reply = self.ask_all(&requests).await?;
        let Some(Token::Error(error)) = take_token(&mut reply.as_slice()) else { return Ok(reply) };
        let is_wrong = error.starts_with(b"WRONGPASS");
        let status = if is_wrong { StatusCode::UNAUTHORIZED } else { StatusCode::BAD_GATEWAY };
        Err(Failure::new(status, String::from_utf8_lossy(error)))
    }

    pub(crate) async fn ask_all(&mut self, requests: &Requests) -> Result<Vec<u8>, Failure> {
        self.exchange(requests.encoded.unsent(), requests.count).await
    }

    /// Sends `count` commands, and returns their replies. After a failure, or if the future is
    /// dropped, the connection is of no use.
    pub(crate) async fn exchange(
        &mut self,
        requests: &[u8],
        count: usize,
    ) -> Result<Vec<u8>, Failure> {
        let (mut input, mut output) = self.stream.split();
        let unread = &mut self.unread;
        let sending = async {
            // A server that has closed the connection may have said why.
            _ = output.write_all(requests).await;
            std::future::pending().await
        };
        let receiving = async {
            let mut countdown = Countdown::new(count);
            while !countdown.is_complete(unread) {
                if unread.len() > REPLIES_MIB_MAX << 20 {
                    return Err(too_long());
                }
                unread.reserve(READ_BYTES);
                if input.read_buf(unread).await.map_err(broken)? == 0 {
                    return Err(broken(io::ErrorKind::UnexpectedEof.into()));
                }
            }
            // The last read may have passed the limit, and brought the end too.
            if countdown.len > REPLIES_MIB_MAX << 20 {
                return Err(too_long());
            }
            let rest = unread.split_off(countdown.len);
            Ok(std::mem::replace(unread, rest))
        };
        tokio::select! {
            biased;
            never = sending => never,
            replies = receiving => replies,
        }
    }

    /// The server closes a connection that is idle for its `timeout`, or that was killed.
    pub(crate) fn is_open(&mut self) -> bool {
        loop {
            match self.stream.try_read_buf(&mut self.unread) {
                Ok(1..) if self.unread.len() <= REPLIES_MIB_MAX << 20 => {}
                Ok(_) => return false,
                Err(error) => return error.kind() == io::ErrorKind::WouldBlock,
            }
        }
    }

    pub(crate) async fn send(&mut self, requests: &[u8]) -> Result<(), Failure> {
        self.stream.write_all(requests).await.map_err(broken)
    }

    /// The next bytes of any replies. `None` at the end.
    pub(crate) async fn receive(&mut self) -> Option<Vec<u8>> {
        if self.unread.is_empty() {
            self.unread.reserve(READ_BYTES);
            self.stream.read_buf(&mut self.unread).await.ok().filter(|len| *len > 0)?;
        }
        Some(std::mem::take(&mut self.unread))
    }
}

fn broken(error: io::Error) -> Failure {
    let text = format!("The connection to the server has ended ({error}). A command may have run.");
    Failure::new(StatusCode::BAD_GATEWAY, text)
}

fn too_long() -> Failure {
    let text = format!("The reply has more than {REPLIES_MIB_MAX} MiB. Ask for a part of it.");
    Failure::new(StatusCode::BAD_GATEWAY, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_limit_holds_for_a_reply_that_arrives_at_once() {
        let limit = REPLIES_MIB_MAX << 20;
        for (len, fits) in [(limit - 100, true), (limit, false)] {
            let (stream, _server) = UnixStream::pair().unwrap();
            let unread = format!("${len}\r\n{}\r\n", "x".repeat(len)).into_bytes();
            let mut connection = Connection { stream, unread };
            assert_eq!(connection.exchange(b"", 1).await.is_ok(), fits);
        }
    }
}
