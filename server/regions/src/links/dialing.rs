//! Connects to a server of another region: TCP, TLS, AUTH and REGION LINK.

use std::io::{Error, ErrorKind, Result};

use ferrokit_regions::Stream;
use ferrokit_server_core::clients::address::Address;
use ferrokit_server_core::configuration::settings::regions::parse_address;
use ferrokit_server_core::network::outbound::push_request;
use ferrokit_server_core::network::tls;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::RegionServices;

/// A longer answer is cut off.
const LINE_BYTES_MAX: usize = 300;
const NO_ANSWER: &str = "it has closed the connection; check its port, and region-tls";

pub(super) async fn dial(services: &RegionServices, address: &str) -> Result<Box<dyn Stream>> {
    let settings = &services.settings;
    let target = parse_address(address.as_bytes()).ok_or(Error::other("that is no address"))?;
    let socket = TcpStream::connect((target.host.as_str(), target.port)).await?;
    socket.set_nodelay(true)?;
    services.regions.note_own_end(&Address::Tcp(socket.local_addr()?));
    let mut stream: Box<dyn Stream> = match settings.region_tls.get() {
        true => Box::new(tls::connect_over(socket, settings, &target.host).await?),
        false => Box::new(socket),
    };
    let user = settings.region_user.get();
    let password = settings.region_password.get();
    if !user.is_empty() {
        ask(&mut stream, &[b"AUTH", &user, &password]).await?;
    } else if !password.is_empty() {
        ask(&mut stream, &[b"AUTH", &password]).await?;
    }
    ask(&mut stream, &[b"REGION", b"LINK"]).await?;
    Ok(stream)
}

async fn ask(stream: &mut Box<dyn Stream>, words: &[&[u8]]) -> Result<()> {
    let mut request = Vec::new();
    push_request(&mut request, words);
    stream.write_all(&request).await?;
    stream.flush().await?;
    let line = read_line(stream).await.map_err(|error| match error.kind() {
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => Error::other(NO_ANSWER),
        _ => error,
    })?;
    if line == "+OK" {
        return Ok(());
    }
    let answer = line.strip_prefix('-').ok_or(Error::other("it is no ferrokit server"))?;
    Err(Error::other(match answer.split(' ').next() {
        Some("NOAUTH" | "WRONGPASS") => format!("{answer} Check region-user and region-password"),
        // This answer quotes the arguments, which may be the password.
        _ if answer.starts_with("ERR unknown command") => "it does not support regions".to_owned(),
        _ => format!("it answers: {answer}"),
    }))
}

/// Reads byte by byte, because what follows the line belongs to the region.
async fn read_line(stream: &mut Box<dyn Stream>) -> Result<String> {
    let mut line = Vec::new();
    while !line.ends_with(b"\n") && line.len() < LINE_BYTES_MAX {
        line.push(stream.read_u8().await?);
    }
    Ok(String::from_utf8_lossy(line.trim_ascii_end()).replace(char::is_control, " "))
}
