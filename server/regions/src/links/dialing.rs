//! Connects to a server of another region: TCP, TLS, AUTH and REGION LINK.

use std::io::{Error, ErrorKind, Result};

use ferrokit_redis_client::{Connection, Decoder, Fault, Login, Requests};
use ferrokit_regions::Stream;
use ferrokit_server_core::clients::address::Address;
use ferrokit_server_core::configuration::settings::primary::parse_address;
use ferrokit_server_core::network::tls;
use tokio::net::TcpStream;

use super::RegionServices;
use crate::parameters::RegionSettings;

const LINE_BYTES_MAX: usize = 4096;
/// A longer answer is cut off.
const SHOWN_MAX: usize = 300;
const FOREIGN: &str = "it is no ferrokit server";
const NO_ANSWER: &str = "it has closed the connection; check its port, and region-tls";

pub(super) async fn dial(services: &RegionServices, address: &str) -> Result<Box<dyn Stream>> {
    let settings = &services.settings;
    let target = parse_address(address.as_bytes()).ok_or(Error::other("that is no address"))?;
    let socket = TcpStream::connect((target.host.as_str(), target.port)).await?;
    socket.set_nodelay(true)?;
    services.state.note_own_end(&Address::Tcp(socket.local_addr()?));
    let stream: Box<dyn Stream> = match settings.region_tls.get() {
        true => Box::new(tls::connect_over(socket, settings, &target.host).await?),
        false => Box::new(socket),
    };
    let mut connection = Connection { stream, decoder: Decoder::new(LINE_BYTES_MAX) };
    let login = Login::new(&settings.region().user.get(), &settings.region().password.get());
    if login != Login::default() {
        ask(&mut connection, &login.words()).await?;
    }
    ask(&mut connection, &[b"REGION", b"LINK"]).await?;
    // The decoder has no bytes of the region, because the side that dials speaks first.
    Ok(connection.stream)
}

async fn ask(connection: &mut Connection<Box<dyn Stream>>, words: &[&[u8]]) -> Result<()> {
    connection.send(&Requests::of(words).bytes).await?;
    let line = connection.receive(Decoder::line).await.map_err(|error| match error.kind() {
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => Error::other(NO_ANSWER),
        _ if Fault::of(&error).is_some() => Error::other(FOREIGN),
        _ => error,
    })?;
    if line == "+OK" {
        return Ok(());
    }
    let line = format!("{line:.SHOWN_MAX$}").replace(char::is_control, " ");
    let answer = line.strip_prefix('-').ok_or(Error::other(FOREIGN))?;
    Err(Error::other(match answer.split(' ').next() {
        Some("NOAUTH" | "WRONGPASS") => format!("{answer} Check region-user and region-password"),
        // This answer quotes the arguments, which may be the password.
        _ if answer.starts_with("ERR unknown command") => "it does not support regions".to_owned(),
        _ => format!("it answers: {answer}"),
    }))
}
