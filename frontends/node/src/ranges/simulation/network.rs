//! turmoil's network, with links that can be throttled.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use ferrokit_cluster::{Network, Socket};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};
use turmoil::net::TcpStream;

use crate::lock;

const PIECE_BYTES: usize = 4 << 10;

/// The bytes a second of each connection from one host to another, in both directions.
pub(super) type Rates = Arc<Mutex<BTreeMap<(String, String), u32>>>;

/// The network as one host sees it.
pub(super) struct Turmoil {
    pub(super) host: String,
    pub(super) rates: Rates,
}

struct Throttled {
    stream: TcpStream,
    hosts: (String, String),
    rates: Rates,
    reading: Pace,
    writing: Pace,
}

/// The pause that the last bytes have earned.
#[derive(Default)]
struct Pace(Option<Pin<Box<Sleep>>>);

impl Network for Turmoil {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Socket>>> {
        let address = address.to_owned();
        let hosts = (self.host.clone(), address.split(':').next().unwrap().to_owned());
        let rates = Arc::clone(&self.rates);
        Box::pin(async move {
            let stream = TcpStream::connect(address).await?;
            let socket = Throttled {
                stream,
                hosts,
                rates,
                reading: Pace::default(),
                writing: Pace::default(),
            };
            Ok(Box::new(socket) as _)
        })
    }
}

impl Pace {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.0.as_mut().map_or(Poll::Ready(()), |pause| pause.as_mut().poll(context))
    }

    fn charge(&mut self, bytes: usize, rate: u32) {
        let end = Instant::now() + Duration::from_secs(bytes as u64) / rate;
        self.0 = Some(Box::pin(sleep_until(end)));
    }
}

impl Throttled {
    fn rate(&self) -> Option<u32> {
        lock(&self.rates).get(&self.hosts).copied()
    }
}

impl AsyncRead for Throttled {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Some(rate) = self.rate() else {
            return Pin::new(&mut self.stream).poll_read(context, buffer);
        };
        ready!(self.reading.poll(context));
        let mut piece =
            ReadBuf::new(buffer.initialize_unfilled_to(buffer.remaining().min(PIECE_BYTES)));
        ready!(Pin::new(&mut self.stream).poll_read(context, &mut piece))?;
        let bytes = piece.filled().len();
        buffer.advance(bytes);
        self.reading.charge(bytes, rate);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Throttled {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let Some(rate) = self.rate() else {
            return Pin::new(&mut self.stream).poll_write(context, bytes);
        };
        ready!(self.writing.poll(context));
        let piece = &bytes[..bytes.len().min(PIECE_BYTES)];
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, piece))?;
        self.writing.charge(written, rate);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
