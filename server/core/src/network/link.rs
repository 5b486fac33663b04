//! [`Link`]: a connection to another server, whose replies are passed on as they are.

use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ferrokit_protocol::parse_integer;
use futures_util::FutureExt;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader,
    ReadHalf, WriteHalf,
};
use tokio::net::TcpStream;

use crate::configuration::settings::Settings;
use crate::network::tls;

pub const GREETING_BYTES_MAX: usize = 16 << 10;
/// Without probes, a command could wait for ever on a link that a restarted machine has forgotten.
const KEEPALIVE_TIME: Duration = Duration::from_secs(30);

/// Where a link leads.
pub struct Endpoint<'e> {
    pub host: &'e str,
    pub port: u16,
    pub uses_tls: bool,
    /// Without it, any certificate of the authorities will do.
    pub tls_name: Option<&'e ServerName<'static>>,
}

trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket for S {}

pub struct Link {
    input: BufReader<ReadHalf<Box<dyn Socket>>>,
    output: WriteHalf<Box<dyn Socket>>,
}

impl Link {
    pub async fn connect(settings: &Settings, endpoint: Endpoint<'_>) -> io::Result<Self> {
        let stream = TcpStream::connect((endpoint.host, endpoint.port)).await?;
        stream.set_nodelay(true)?;
        SockRef::from(&stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_TIME))?;
        let socket: Box<dyn Socket> = if endpoint.uses_tls {
            let stream = tls::connect_over(stream, settings, endpoint.host).await?;
            if let Some(name) = endpoint.tls_name {
                check_name(stream.get_ref().1, name).map_err(io::Error::other)?;
            }
            Box::new(stream)
        } else {
            Box::new(stream)
        };
        let (input, output) = tokio::io::split(socket);
        Ok(Self { input: BufReader::new(input), output })
    }

    /// Whether the other side has neither closed it nor sent anything while it was idle.
    pub fn is_silent(&mut self) -> bool {
        self.input.fill_buf().now_or_never().is_none()
    }

    /// Sends `count` requests, and returns their replies.
    pub async fn ask(
        &mut self,
        requests: &[u8],
        count: usize,
        bytes_max: usize,
    ) -> io::Result<Vec<Vec<u8>>> {
        let mut replies = Vec::new();
        self.ask_into(requests, count, bytes_max, usize::MAX, &mut replies).await?;
        Ok(replies)
    }

    /// The same, but the caller keeps the replies that have come before a failure. It reads while
    /// it sends, or both sides could wait for each other. Once all is sent and `portion_bytes` have
    /// come, it leaves the other replies to the next call.
    pub async fn ask_into(
        &mut self,
        requests: &[u8],
        count: usize,
        bytes_max: usize,
        portion_bytes: usize,
        replies: &mut Vec<Vec<u8>>,
    ) -> io::Result<()> {
        let is_sent = AtomicBool::new(false);
        let send = async {
            self.output.write_all(requests).await?;
            self.output.flush().await?;
            is_sent.store(true, Ordering::Relaxed);
            io::Result::Ok(())
        };
        let receive = async {
            let mut received = 0;
            for _ in 0..count {
                let reply = read_reply(&mut self.input, bytes_max - received).await?;
                received += reply.len();
                replies.push(reply);
                if received >= portion_bytes && is_sent.load(Ordering::Relaxed) {
                    break;
                }
            }
            Ok(())
        };
        tokio::try_join!(send, receive).map(drop)
    }
}

fn check_name(
    connection: &rustls::ClientConnection,
    name: &ServerName<'_>,
) -> Result<(), rustls::Error> {
    let certificate = connection.peer_certificates().and_then(<[_]>::first);
    let certificate = certificate.ok_or(rustls::Error::NoCertificatesPresented)?;
    rustls::client::verify_server_name(&ParsedCertificate::try_from(certificate)?, name)
}

/// The bytes of the next reply. Its memory grows only with what has arrived.
async fn read_reply(
    input: &mut (impl AsyncBufRead + Unpin),
    bytes_max: usize,
) -> io::Result<Vec<u8>> {
    let mut input = input.take(bytes_max as u64);
    let mut reply = Vec::new();
    let mut values_left = 1_u64;
    while values_left > 0 {
        let start = reply.len();
        input.read_until(b'\n', &mut reply).await?;
        let Some([kind, digits @ ..]) = reply[start..].strip_suffix(b"\r\n") else {
            return Err(ErrorKind::UnexpectedEof.into());
        };
        let len = parse_integer(digits).and_then(|len| u64::try_from(len).ok());
        values_left -= 1;
        match (kind, len) {
            // No link asks for pushes. One would be taken for the reply of another request.
            (b'>', _) if start == 0 => return Err(ErrorKind::InvalidData.into()),
            (b'*' | b'~' | b'>', Some(len)) => values_left = values_left.saturating_add(len),
            (b'%', Some(len)) => values_left = values_left.saturating_add(2 * len),
            (b'$' | b'=' | b'!', Some(len)) => {
                let read = (&mut input).take(len + 2).read_to_end(&mut reply).await?;
                if read as u64 != len + 2 {
                    return Err(ErrorKind::UnexpectedEof.into());
                }
            }
            // Attributes come before the value that they describe.
            (b'|', Some(len)) => values_left = values_left.saturating_add(2 * len + 1),
            (b'+' | b'-' | b':' | b'_' | b',' | b'#' | b'(' | b'$' | b'*', _) => {}
            _ => return Err(ErrorKind::InvalidData.into()),
        }
    }
    Ok(reply)
}
