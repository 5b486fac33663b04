//! [`Connection`]: a client of the server, which has logged in and speaks RESP3.

use std::io;
use std::task::Poll;

use ferrokit_redis_client::{Decoder, Fault, Requests, Token, tokens};
use hyper::StatusCode;
use tokio::net::UnixStream;

use crate::responses::Failure;
use crate::{Backend, Endpoints};

/// The most bytes of the replies to one request of the page.
const REPLIES_MIB_MAX: usize = 32;
const REPLIES_BYTES_MAX: usize = REPLIES_MIB_MAX << 20;
const READ_BYTES: usize = 64 << 10;

pub(crate) struct Credentials {
    pub(crate) user: Vec<u8>,
    pub(crate) password: Vec<u8>,
}

pub(crate) struct Connection(ferrokit_redis_client::Connection<UnixStream>);

impl Connection {
    fn new(stream: UnixStream) -> Self {
        let decoder = Decoder::new(usize::MAX).with_read_bytes(READ_BYTES);
        Self(ferrokit_redis_client::Connection { stream, decoder })
    }

    pub(crate) async fn open(
        backend: &dyn Backend,
        ends: Endpoints,
        credentials: &Credentials,
        database: u32,
    ) -> Result<Self, Failure> {
        let stream = backend.connect(ends).map_err(broken)?;
        stream.set_nonblocking(true).map_err(broken)?;
        let stream = UnixStream::from_std(stream).map_err(broken)?;
        let mut connection = Self::new(stream);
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
        let reply = self.exchange(&Requests::of(words).bytes, 1).await?;
        let Some(error) = tokens(&reply).next().and_then(Token::error) else { return Ok(reply) };
        let is_wrong = error.starts_with(b"WRONGPASS");
        let status = if is_wrong { StatusCode::UNAUTHORIZED } else { StatusCode::BAD_GATEWAY };
        Err(Failure::new(status, String::from_utf8_lossy(error)))
    }

    /// Sends `count` commands, and returns their replies. After a failure, or if the future is
    /// dropped, the connection is of no use.
    pub(crate) async fn exchange(
        &mut self,
        requests: &[u8],
        count: usize,
    ) -> Result<Vec<u8>, Failure> {
        let mut unsent = Some(requests);
        let mut replies = Vec::new();
        let mut answered = 0;
        while answered < count {
            let bytes_left = REPLIES_BYTES_MAX - replies.len();
            let reply = self.0.exchange(&mut unsent, |it| it.reply(bytes_left)).await;
            let reply = reply.map_err(broken)?;
            // A push answers no request.
            answered += usize::from(!reply.starts_with(b">"));
            if replies.is_empty() {
                replies = reply;
            } else {
                replies.extend(reply);
            }
        }
        Ok(replies)
    }

    /// The server closes a connection that is idle for its `timeout`, or that was killed.
    pub(crate) fn is_open(&mut self) -> bool {
        loop {
            match self.0.try_fill() {
                Poll::Ready(Ok(())) if self.0.decoder.unread().len() <= REPLIES_BYTES_MAX => {}
                outcome => return outcome.is_pending(),
            }
        }
    }

    pub(crate) async fn send(&mut self, requests: &[u8]) -> Result<(), Failure> {
        self.0.send(requests).await.map_err(broken)
    }

    /// The next bytes of any replies. `None` at the end.
    pub(crate) async fn receive(&mut self) -> Option<Vec<u8>> {
        let len = self.0.peek().await.ok()?.len();
        Some(self.0.decoder.take(len))
    }
}

/// At any depth, in their order.
pub(crate) fn scalars_of(reply: &[u8]) -> impl Iterator<Item = &[u8]> {
    tokens(reply).filter(|it| it.elements.is_none() && it.error().is_none()).map(|it| it.text)
}

fn broken(error: io::Error) -> Failure {
    let text = if Fault::of(&error) == Some(Fault::TooLarge) {
        format!("The reply has more than {REPLIES_MIB_MAX} MiB. Ask for a part of it.")
    } else {
        format!("The connection to the server has ended ({error}). A command may have run.")
    };
    Failure::new(StatusCode::BAD_GATEWAY, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The server has sent this, and has gone.
    fn answered(mut wire: &[u8]) -> Connection {
        let mut connection = Connection::new(UnixStream::pair().unwrap().0);
        while connection.0.decoder.read_from(&mut wire).unwrap() > 0 {}
        connection
    }

    #[tokio::test]
    async fn the_limit_holds_for_a_reply_that_arrives_at_once() {
        for (len, fits) in [(REPLIES_BYTES_MAX - 100, true), (REPLIES_BYTES_MAX, false)] {
            let reply = format!("${len}\r\n{}\r\n", "x".repeat(len));
            assert_eq!(answered(reply.as_bytes()).exchange(b"", 1).await.is_ok(), fits);
        }
    }

    #[tokio::test]
    async fn replies_end_at_their_last_byte_and_a_push_is_none() {
        let replies = b"%1\r\n$4\r\n\r\n\r\n\r\n*2\r\n_\r\n*0\r\n>1\r\n+news\r\n$-1\r\n-ERR x\r\n";
        for len in 0..replies.len() {
            assert!(answered(&replies[..len]).exchange(b"", 3).await.is_err());
        }
        let mut connection = answered(&[replies.as_slice(), b"+more\r\n"].concat());
        assert_eq!(connection.exchange(b"", 3).await.ok().unwrap(), replies);
    }
}
