//! [`Link`]: a replica's connection to its primary.
//!
//! Its calls block the thread of replication. Each wait ends when the order is outdated, the
//! connection is killed, or the primary has been silent for `repl-timeout`.

use std::io::{self, BufRead, Read, Write};
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::task::Waker;
use std::time::Duration;

use ferrokit_redis_client::{Decoder, Fault, Requests, blocking};
use ferrokit_server_core::clients::address::Address;
use ferrokit_server_core::clients::client::{Client, ClientFlags, Ending, Endpoints};
use ferrokit_server_core::configuration::settings::primary::Primary;
use ferrokit_server_core::network::tls;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustls::{ClientConnection, StreamOwned};

use super::ReplicationServices;
use super::bell::Bell;
use crate::parameters::ReplicationSettings;
use crate::state::role::Order;

/// How often a wait looks whether it should end.
pub(super) const TICK: Duration = Duration::from_millis(20);
const CONNECT_TIME_MAX: Duration = Duration::from_secs(10);
const READ_BYTES: usize = 1 << 20;
const LINE_BYTES_MAX: usize = 64 << 10;

enum Stream {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Stream {
    fn io(&mut self) -> &mut dyn ReadWrite {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(tls) => &mut **tls,
        }
    }

    fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(tls) => &tls.sock,
        }
    }
}

trait ReadWrite: Read + Write {}
impl<T: Read + Write> ReadWrite for T {}

pub(super) struct Link<'l> {
    pub services: &'l Arc<ReplicationServices>,
    pub order: &'l Order,
    pub primary: &'l Primary,
    /// The primary, as CLIENT LIST shows it.
    pub client: Arc<Client>,
    stream: Stream,
    /// Rings when the link may not be wanted any more.
    bell: Arc<Bell>,
    decoder: Decoder,
    heard_at: Duration,
    pub(super) sent_at: Duration,
    /// No wait lasts beyond it.
    deadline: Duration,
}

impl<'l> Link<'l> {
    pub(crate) fn connect(
        services: &'l Arc<ReplicationServices>,
        order: &'l Order,
        primary: &'l Primary,
    ) -> io::Result<Self> {
        Self::connect_until(services, order, primary, Duration::MAX)
    }

    /// Returns the numeric address of a server, if it answers in time.
    pub(super) fn probe(
        services: &'l Arc<ReplicationServices>,
        order: &'l Order,
        primary: &'l Primary,
        patience: Duration,
    ) -> io::Result<Primary> {
        let deadline = services.monotonic() + patience;
        let mut link = Self::connect_until(services, order, primary, deadline)?;
        link.send_command(&[b"PING"])?;
        link.read_line()?;
        Ok(Primary { host: link.client.peer.host(), port: primary.port })
    }

    fn connect_until(
        services: &'l Arc<ReplicationServices>,
        order: &'l Order,
        primary: &'l Primary,
        deadline: Duration,
    ) -> io::Result<Self> {
        let socket = connect_aside(services, order, primary, deadline)?;
        socket.set_nonblocking(true)?;
        let ends = Endpoints {
            peer: Address::Tcp(socket.peer_addr()?),
            local: Address::Tcp(socket.local_addr()?),
            descriptor: socket.as_raw_fd(),
            is_of_studio: false,
        };
        let stream = if services.settings.tls_replication.get() {
            let tls = tls::connect(&services.settings, &primary.host).map_err(io::Error::other)?;
            Stream::Tls(Box::new(StreamOwned::new(tls, socket)))
        } else {
            Stream::Plain(socket)
        };
        let bell = Bell::new()?;
        let client = services.clients.table.connect_beyond_limit(ends, services.instance.uptime());
        client.add_flags(ClientFlags::PRIMARY | ClientFlags::NO_EVICT);
        let waker = Waker::from(Arc::clone(&bell));
        client.set_waker(&waker);
        services.state.role.set_waker(waker);
        let now = services.monotonic();
        let decoder = Decoder::new(LINE_BYTES_MAX).with_read_bytes(READ_BYTES);
        Ok(Self {
            services,
            order,
            primary,
            client,
            stream,
            bell,
            decoder,
            heard_at: now,
            sent_at: now,
            deadline,
        })
    }

    /// Keeps the connection open beyond this link.
    pub(super) fn duplicate_socket(&self) -> io::Result<TcpStream> {
        self.stream.socket().try_clone()
    }

    pub(super) fn unread(&self) -> &[u8] {
        self.decoder.unread()
    }

    pub(crate) fn skip(&mut self, bytes: usize) {
        self.decoder.skip(bytes);
    }

    /// Reads what has arrived, or waits for at most `patience`. Returns whether it has read anything.
    pub(crate) fn receive(&mut self, patience: Duration) -> io::Result<bool> {
        self.check_wanted()?;
        let mut read = self.decoder.read_from(self.stream.io());
        if is_blocked(&read) && !patience.is_zero() {
            self.poll(PollFlags::IN, patience)?;
            read = self.decoder.read_from(self.stream.io());
        }
        if is_blocked(&read) {
            return self.check_silence(self.heard_at).map(|()| false);
        }
        let bytes = read?;
        if bytes == 0 {
            return Err(io::Error::other("the primary has closed the connection"));
        }
        self.note_input(bytes as u64);
        Ok(true)
    }

    fn note_input(&mut self, bytes: u64) {
        let services = self.services;
        self.heard_at = services.monotonic();
        self.client.last_active_at.store(services.instance.uptime(), Ordering::Relaxed);
        services.state.counts.input_bytes.fetch_add(bytes, Ordering::Relaxed);
        services.state.role.change_link(self.order, |link| {
            link.heard_at = self.heard_at;
            link.synced_bytes += bytes;
        });
    }

    pub(crate) fn send(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        let began = self.services.monotonic();
        loop {
            let io = self.stream.io();
            let sent = if bytes.is_empty() {
                io.flush().map(|()| None)
            } else {
                io.write(bytes).map(Some)
            };
            if is_blocked(&sent) {
                self.check_wanted()?;
                self.check_silence(began)?;
                // The handshake of TLS waits for input.
                let is_shaking =
                    matches!(&self.stream, Stream::Tls(tls) if !tls.conn.wants_write());
                self.poll(if is_shaking { PollFlags::IN } else { PollFlags::OUT }, TICK)?;
                continue;
            }
            let Some(count) = sent? else { break };
            bytes = &bytes[count..];
        }
        self.sent_at = self.services.monotonic();
        Ok(())
    }

    pub(super) fn send_command(&mut self, arguments: &[&[u8]]) -> io::Result<()> {
        self.send(&Requests::of(arguments).bytes)
    }

    /// The next line that is not empty. Redis sends empty ones while it prepares its data.
    pub(crate) fn read_line(&mut self) -> io::Result<String> {
        loop {
            match self.decoder.line() {
                Ok(line) if line.is_empty() => {}
                Ok(line) => return Ok(line),
                Err(Fault::Incomplete) => _ = self.receive(TICK)?,
                Err(_) => return Err(io::Error::other("the primary has sent an endless line")),
            }
        }
    }

    fn poll(&self, event: PollFlags, patience: Duration) -> io::Result<()> {
        let patience = Timespec::try_from(patience).map_err(io::Error::other)?;
        let mut awaited =
            [PollFd::new(self.stream.socket(), event), PollFd::new(&self.bell, PollFlags::IN)];
        match poll(&mut awaited, Some(&patience)) {
            Ok(_) if !awaited[1].revents().is_empty() => self.bell.silence(),
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(errno) => return Err(errno.into()),
        }
        Ok(())
    }

    pub(super) fn check_wanted(&self) -> io::Result<()> {
        if self.services.state.role.is_outdated(self.order) {
            return Err(outdated());
        }
        if self.services.monotonic() >= self.deadline {
            return Err(io::ErrorKind::TimedOut.into());
        }
        match self.client.ending() {
            Ending::Open => Ok(()),
            Ending::Finish | Ending::Cut => Err(io::Error::other("the connection was killed")),
        }
    }

    fn check_silence(&self, since: Duration) -> io::Result<()> {
        let silence = self.services.monotonic().saturating_sub(since);
        if silence.as_secs() >= self.services.settings.replication().repl_timeout.get_unsigned() {
            return Err(io::Error::other("the primary has been silent for repl-timeout"));
        }
        Ok(())
    }
}

impl Drop for Link<'_> {
    fn drop(&mut self) {
        self.services.clients.table.disconnect(0, &self.client);
    }
}

impl Read for Link<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(out)?;
        self.skip(count);
        Ok(count)
    }
}

impl BufRead for Link<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.unread().is_empty() {
            self.receive(TICK)?;
        }
        Ok(self.unread())
    }

    fn consume(&mut self, bytes: usize) {
        self.skip(bytes);
    }
}

fn is_blocked<T>(outcome: &io::Result<T>) -> bool {
    let kind = outcome.as_ref().err().map(io::Error::kind);
    matches!(kind, Some(io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted))
}

fn outdated() -> io::Error {
    io::Error::other("the server has another role")
}

/// Resolving a name cannot be interrupted, and must not delay a promotion. So another thread does it.
fn connect_aside(
    services: &ReplicationServices,
    order: &Order,
    primary: &Primary,
    deadline: Duration,
) -> io::Result<TcpStream> {
    let (sender, receiver) = mpsc::channel();
    let Primary { host, port } = primary.clone();
    let connect = move || blocking::connect((host, port), CONNECT_TIME_MAX);
    // The receiver is gone if the order has changed.
    let dialing =
        services.pool.spawn_blocking(super::DIALING, move |_| drop(sender.send(connect())));
    let _dialing = dialing.map_err(io::Error::other)?;
    while !services.state.role.is_outdated(order) {
        match receiver.recv_timeout(TICK) {
            Ok(outcome) => return outcome,
            Err(mpsc::RecvTimeoutError::Timeout) if services.monotonic() < deadline => {}
            Err(mpsc::RecvTimeoutError::Timeout) => return Err(io::ErrorKind::TimedOut.into()),
            Err(mpsc::RecvTimeoutError::Disconnected) => break,
        }
    }
    Err(outdated())
}
