//! [`Socket`]: a stream that never blocks, with or without TLS.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

use rustls::{ClientConfig, ClientConnection};

pub(super) struct Socket {
    tcp: TcpStream,
    tls: Option<Box<ClientConnection>>,
}

impl Socket {
    /// Takes a stream that blocks. With `config`, it waits for the handshake.
    pub(super) fn new(mut tcp: TcpStream, config: Option<&Arc<ClientConfig>>) -> io::Result<Self> {
        tcp.set_nodelay(true)?;
        let tls = config.map(|config| handshake(&mut tcp, config)).transpose()?;
        tcp.set_nonblocking(true)?;
        Ok(Self { tcp, tls })
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.tls {
            Some(tls) => tls.writer().write(bytes),
            None => self.tcp.write(bytes),
        }
    }

    /// Sends what TLS has buffered. Returns whether the kernel has taken all of it.
    pub(super) fn flush(&mut self) -> io::Result<bool> {
        let Some(tls) = &mut self.tls else { return Ok(true) };
        while tls.wants_write() {
            match tls.write_tls(&mut self.tcp) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                written => written?,
            };
        }
        Ok(true)
    }

    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.tcp.read(buffer) };
        while tls.wants_read() && tls.read_tls(&mut self.tcp)? > 0 {
            tls.process_new_packets().map_err(io::Error::other)?;
        }
        tls.reader().read(buffer)
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.tcp.as_fd()
    }
}

fn handshake(tcp: &mut TcpStream, config: &Arc<ClientConfig>) -> io::Result<Box<ClientConnection>> {
    let name = tcp.peer_addr()?.ip().into();
    let mut tls = ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
    // The depth of the pipeline limits what is buffered.
    tls.set_buffer_limit(None);
    tls.complete_io(tcp)?;
    Ok(Box::new(tls))
}
