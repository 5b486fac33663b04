//! [`Link`]: a replica's connection to its primary.
//!
//! Its calls block the thread of replication. Each wait ends when the order is outdated, the
//! connection is killed, or the primary has been silent for `repl-timeout`.

use std::io::{self, BufRead, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::fd::AsRawFd;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::task::Waker;
use std::time::Duration;

use ferrokit_server_core::clients::address::Address;
use ferrokit_server_core::clients::client::{Client, ClientFlags, Ending, Endpoints};
use ferrokit_server_core::configuration::settings::primary::Primary;
use ferrokit_server_core::network::tls;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustls::{ClientConnection, StreamOwned};

use super::ReplicationServices;
use super::bell::Bell;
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
    buffer: Vec<u8>,
    unread: std::ops::Range<usize>,
    heard_at: Duration,
    pub(super) sent_at: Duration,
}

impl<'l> Link<'l> {
    pub(crate) fn connect(
        services: &'l Arc<ReplicationServices>,
        order: &'l Order,
        primary: &'l Primary,
    ) -> io::Result<Self> {
        let socket = connect_aside(services, order, primary)?;
        socket.set_nodelay(true)?;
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
        services.replication.role.set_waker(waker);
        let now = services.monotonic();
        let buffer = Vec::new();
        Ok(Self {
            services,
            order,
            primary,
            client,
            stream,
            bell,
            buffer,
            unread: 0..0,
            heard_at: now,
            sent_at: now,
        })
    }

    /// Keeps the connection open beyond this link.
    pub(super) fn duplicate_socket(&self) -> io::Result<TcpStream> {
        self.stream.socket().try_clone()
    }

    pub(super) fn unread(&self) -> &[u8] {
        &self.buffer[self.unread.clone()]
    }

    pub(crate) fn skip(&mut self, bytes: usize) {
        self.unread.start += bytes;
    }

    /// Reads what has arrived, or waits for at most `patience`. Returns whether it has read anything.
    pub(crate) fn receive(&mut self, patience: Duration) -> io::Result<bool> {
        self.check_wanted()?;
        self.make_room();
        let mut read = self.stream.io().read(&mut self.buffer[self.unread.end..]);
        if is_blocked(&read) && !patience.is_zero() {
            self.poll(PollFlags::IN, patience)?;
            read = self.stream.io().read(&mut self.buffer[self.unread.end..]);
        }
        if is_blocked(&read) {
            return self.check_silence(self.heard_at).map(|()| false);
        }
        let bytes = read?;
        if bytes == 0 {
            return Err(io::Error::other("the primary has closed the connection"));
        }
        self.unread.end += bytes;
        self.note_input(bytes as u64);
        Ok(true)
    }

    fn make_room(&mut self) {
        if self.unread.is_empty() {
            self.unread = 0..0;
            // A long command has grown it.
            self.buffer.truncate(2 * READ_BYTES);
            self.buffer.shrink_to(2 * READ_BYTES);
        }
        if self.buffer.len() - self.unread.end >= READ_BYTES / 2 {
            return;
        }
        if self.unread.start > 0 {
            self.buffer.copy_within(self.unread.clone(), 0);
            self.unread = 0..self.unread.len();
        }
        self.buffer.resize(self.buffer.len().max(self.unread.end + READ_BYTES), 0);
    }

    fn note_input(&mut self, bytes: u64) {
        let services = self.services;
        self.heard_at = services.monotonic();
        self.client.last_active_at.store(services.instance.uptime(), Ordering::Relaxed);
        services.replication.counts.input_bytes.fetch_add(bytes, Ordering::Relaxed);
        services.replication.role.change_link(self.order, |link| {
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
        let mut request = ferrokit_protocol::Reply::default();
        request.prepare(ferrokit_protocol::Protocol::Resp2, usize::MAX);
        request.array(arguments.len());
        arguments.iter().for_each(|argument| request.bulk(argument));
        self.send(request.unsent())
    }

    /// The next line that is not empty. Redis sends empty ones while it prepares its data.
    pub(crate) fn read_line(&mut self) -> io::Result<String> {
        loop {
            match self.unread().iter().position(|byte| *byte == b'\n') {
                Some(end) => {
                    let line = String::from_utf8_lossy(&self.unread()[..end]).trim_end().to_owned();
                    self.skip(end + 1);
                    if !line.is_empty() {
                        return Ok(line);
                    }
                }
                None if self.unread.len() > LINE_BYTES_MAX => {
                    return Err(io::Error::other("the primary has sent an endless line"));
                }
                None => _ = self.receive(TICK)?,
            }
        }
    }

    fn poll(&self, event: PollFlags, patience: Duration) -> io::Result<()> {
        let patience = Timespec::try_from(patience).map_err(io::Error::other)?;
        let mut awaited =
            [PollFd::new(self.stream.socket(), event), PollFd::new(&self.bell, PollFlags::IN)];
        match poll(&mut awaited, Some(&patience)) {
            Ok(_) if !awaited[1].revents().is_empty() => {
                self.bell.silence();
                Ok(())
            }
            Ok(_) | Err(rustix::io::Errno::INTR) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }

    pub(super) fn check_wanted(&self) -> io::Result<()> {
        if self.services.replication.role.is_outdated(self.order) {
            return Err(outdated());
        }
        match self.client.ending() {
            Ending::Open => Ok(()),
            Ending::Finish | Ending::Cut => Err(io::Error::other("the connection was killed")),
        }
    }

    fn check_silence(&self, since: Duration) -> io::Result<()> {
        let silence = self.services.monotonic().saturating_sub(since);
        if silence.as_secs() >= self.services.settings.repl_timeout.get_unsigned() {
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
        while self.unread.is_empty() {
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
) -> io::Result<TcpStream> {
    let (sender, receiver) = mpsc::channel();
    let Primary { host, port } = primary.clone();
    let connect = move || {
        let mut outcome = Err(io::Error::other("the name has no address"));
        for address in (host.as_str(), port).to_socket_addrs()? {
            outcome = outcome.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_TIME_MAX));
        }
        outcome
    };
    // The receiver is gone if the order has changed.
    let body = Box::new(move || drop(sender.send(connect())));
    services.host.env.spawner.spawn("ferrokit-connect", body)?;
    while !services.replication.role.is_outdated(order) {
        match receiver.recv_timeout(TICK) {
            Ok(outcome) => return outcome,
            Err(mpsc::RecvTimeoutError::Timeout) => {}
            Err(mpsc::RecvTimeoutError::Disconnected) => break,
        }
    }
    Err(outdated())
}
