//! [`Connection`]: the client for a task of tokio.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};

use crate::{Decoder, Fault, Requests};

/// A socket, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// Fails with `TimedOut` if the work takes longer.
pub async fn within<T>(time: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(time, work).await?
}

/// Sends requests and reads replies. After an error or a cancelled call it must be dropped.
pub struct Connection<S = Box<dyn Stream>> {
    /// It leads to the server.
    pub stream: S,
    /// What has arrived.
    pub decoder: Decoder,
}

impl<S: Stream> Connection<S> {
    /// Sends encoded requests, and reads nothing meanwhile.
    pub async fn send(&mut self, requests: &[u8]) -> io::Result<()> {
        let mut unsent = Some(requests);
        poll_fn(|cx| self.poll_send(cx, &mut unsent)).await
    }

    /// Reads until `take`, which calls a method of the decoder, has enough bytes.
    pub async fn receive<T>(
        &mut self,
        take: impl FnMut(&mut Decoder) -> Result<T, Fault>,
    ) -> io::Result<T> {
        self.exchange(&mut None, take).await
    }

    /// The same, but it sends meanwhile. If it sent a long pipeline first, both sides could wait
    /// for each other. `unsent` becomes `None` when all has left.
    pub async fn exchange<T>(
        &mut self,
        unsent: &mut Option<&[u8]>,
        mut take: impl FnMut(&mut Decoder) -> Result<T, Fault>,
    ) -> io::Result<T> {
        let step = |cx: &mut Context<'_>| {
            use ErrorKind::{BrokenPipe, ConnectionReset, NotConnected};
            // A server that has closed the connection may have said why.
            if let Poll::Ready(Err(error)) = self.poll_send(cx, unsent)
                && !matches!(error.kind(), BrokenPipe | ConnectionReset | NotConnected)
            {
                return Poll::Ready(Err(error));
            }
            loop {
                match take(&mut self.decoder) {
                    Err(Fault::Incomplete) => ready!(self.poll_fill(cx))?,
                    outcome => return Poll::Ready(Ok(outcome?)),
                }
            }
        };
        poll_fn(step).await
    }

    /// Sends requests, and returns their replies as they are. All may have `bytes_max` together.
    pub async fn ask(&mut self, requests: &Requests, bytes_max: usize) -> io::Result<Vec<Vec<u8>>> {
        let mut replies = Vec::new();
        self.ask_into(&requests.bytes, requests.count, bytes_max, usize::MAX, &mut replies).await?;
        Ok(replies)
    }

    /// The same, but the caller keeps the replies that have come before a failure. Once all is sent
    /// and `portion_bytes` have come, it leaves the other replies to the next call.
    pub async fn ask_into(
        &mut self,
        requests: &[u8],
        count: usize,
        bytes_max: usize,
        portion_bytes: usize,
        replies: &mut Vec<Vec<u8>>,
    ) -> io::Result<()> {
        let mut unsent = Some(requests);
        let mut received = 0;
        for _ in 0..count {
            let reply = self.exchange(&mut unsent, |it| it.reply(bytes_max - received)).await?;
            // A push would be taken for the reply of another request.
            if reply.starts_with(b">") {
                return Err(ErrorKind::InvalidData.into());
            }
            received += reply.len();
            replies.push(reply);
            if received >= portion_bytes && unsent.is_none() {
                break;
            }
        }
        poll_fn(|cx| self.poll_send(cx, &mut unsent)).await
    }

    /// Waits until the decoder has unread bytes, and returns them.
    pub async fn peek(&mut self) -> io::Result<&[u8]> {
        if self.decoder.unread().is_empty() {
            poll_fn(|cx| self.poll_fill(cx)).await?;
        }
        Ok(self.decoder.unread())
    }

    /// Reads once, without waiting. The end of the stream is an error.
    pub fn try_fill(&mut self) -> Poll<io::Result<()>> {
        self.poll_fill(&mut Context::from_waker(Waker::noop()))
    }

    /// Whether the server has neither closed it nor sent anything while it was idle.
    pub fn is_silent(&mut self) -> bool {
        self.decoder.unread().is_empty() && self.try_fill().is_pending()
    }

    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let read = self.decoder.append(|buffer| pin!(self.stream.read_buf(buffer)).poll(cx));
        Poll::Ready(if ready!(read)? == 0 { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(()) })
    }

    fn poll_send(
        &mut self,
        cx: &mut Context<'_>,
        unsent: &mut Option<&[u8]>,
    ) -> Poll<io::Result<()>> {
        let Some(bytes) = unsent else { return Poll::Ready(Ok(())) };
        while !bytes.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, bytes))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                written => *bytes = &bytes[written..],
            }
        }
        Pin::new(&mut self.stream).poll_flush(cx).map_ok(|()| *unsent = None)
    }
}
