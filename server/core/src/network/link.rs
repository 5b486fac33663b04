//! Opens a connection to another server, with the certificates of this one.

use std::io;
use std::time::Duration;

use ferrokit_redis_client::{Connection, Decoder, Stream};
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

use crate::configuration::settings::Settings;
use crate::network::tls;
use crate::system::BoxFuture;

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

pub fn connect<'a>(
    settings: &'a Settings,
    endpoint: Endpoint<'a>,
) -> BoxFuture<'a, io::Result<Connection>> {
    Box::pin(async move {
        let socket = TcpStream::connect((endpoint.host, endpoint.port)).await?;
        socket.set_nodelay(true)?;
        SockRef::from(&socket).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_TIME))?;
        let stream: Box<dyn Stream> = if endpoint.uses_tls {
            let stream = tls::connect_over(socket, settings, endpoint.host).await?;
            if let Some(name) = endpoint.tls_name {
                check_name(stream.get_ref().1, name).map_err(io::Error::other)?;
            }
            Box::new(stream)
        } else {
            Box::new(socket)
        };
        // A script can answer with a line of any length, so only whole replies have a limit.
        Ok(Connection { stream, decoder: Decoder::new(usize::MAX) })
    })
}

fn check_name(
    connection: &rustls::ClientConnection,
    name: &ServerName<'_>,
) -> Result<(), rustls::Error> {
    let certificate = connection.peer_certificates().and_then(<[_]>::first);
    let certificate = certificate.ok_or(rustls::Error::NoCertificatesPresented)?;
    rustls::client::verify_server_name(&ParsedCertificate::try_from(certificate)?, name)
}
