//! [`Connection`]: requests to one server.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Error, Result};
use ferrokit_redis_client::{Decoder, Fault, Login, Requests, Stream, Value, within};
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::network::tls;
use tokio::net::TcpStream;

use super::super::address::Address;
use super::{failed, refused};

const CONNECT_PATIENCE: Duration = Duration::from_secs(10);
const PATIENCE: Duration = Duration::from_secs(60);
const LINE_BYTES_MAX: usize = 256 << 10;
const READ_BYTES: usize = 256 << 10;

/// How the servers of a cluster are reached.
pub(super) struct Access {
    /// The server that the operator has named.
    pub(super) seed: String,
    login: Option<Login>,
    /// The parameters with the certificates, if TLS is used.
    tls: Option<Arc<Settings>>,
}

impl Access {
    pub(crate) fn new(address: &[u8], tls: Option<Arc<Settings>>) -> Result<Self> {
        let address = Address::parse(address).map_err(refused)?;
        let login = address.completed_login();
        if tls
            .as_ref()
            .is_some_and(|it| it.tls_ca_cert_file.is_empty() && it.tls_ca_cert_dir.is_empty())
        {
            return Err(refused("--tls needs a --tls-ca-cert-file or a --tls-ca-cert-dir"));
        }
        Ok(Self { seed: address.place, login, tls })
    }

    pub(crate) async fn connect(&self, place: &str) -> Result<Connection> {
        let stream = within(CONNECT_PATIENCE, self.open(place)).await.map_err(failed(place))?;
        let decoder = Decoder::new(LINE_BYTES_MAX).with_read_bytes(READ_BYTES);
        let client = ferrokit_redis_client::Connection { stream, decoder };
        let mut connection = Connection { place: place.to_owned(), patience: PATIENCE, client };
        if let Some(login) = &self.login {
            connection.ask(&login.words()).await?;
        }
        Ok(connection)
    }

    async fn open(&self, place: &str) -> io::Result<Box<dyn Stream>> {
        let stream = TcpStream::connect(place).await?;
        stream.set_nodelay(true)?;
        match &self.tls {
            None => Ok(Box::new(stream)),
            Some(settings) => {
                Ok(Box::new(tls::connect_over(stream, settings, host_of(place)).await?))
            }
        }
    }

    pub(super) fn uses_tls(&self) -> bool {
        self.tls.is_some()
    }
}

pub(super) fn host_of(place: &str) -> &str {
    place.rsplit_once(':').map_or(place, |(host, _)| host).trim_matches(['[', ']'])
}

pub(super) struct Connection {
    pub(super) place: String,
    /// How long the server may be silent.
    pub(super) patience: Duration,
    client: ferrokit_redis_client::Connection,
}

impl Connection {
    /// Returns the reply as text, or `None` for null. An error reply fails.
    pub(super) async fn ask(&mut self, words: &[&[u8]]) -> Result<Option<String>> {
        self.send(words).await?;
        self.receive().await
    }

    /// The same for words with spaces between them. Null is empty.
    pub(super) async fn ask_line(&mut self, line: &str) -> Result<String> {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        Ok(self.ask(&words).await?.unwrap_or_default())
    }

    /// For a request whose reply is an array of strings.
    pub(super) async fn ask_strings(&mut self, words: &[&[u8]]) -> Result<Vec<Vec<u8>>> {
        self.send(words).await?;
        let Value::Array(items) = self.receive_value().await? else { return Err(self.foreign()) };
        Ok(items.iter().map(|item| item.bytes().to_vec()).collect())
    }

    /// A field of INFO.
    pub(super) async fn info(&mut self, section: &str, name: &str) -> Result<Option<String>> {
        let info = self.ask_line(&format!("INFO {section}")).await?;
        let value = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        Ok(value.map(str::to_owned))
    }

    pub(crate) async fn send(&mut self, words: &[&[u8]]) -> Result<()> {
        let request = Requests::of(words);
        within(self.patience, self.client.send(&request.bytes)).await.map_err(failed(&self.place))
    }

    pub(super) async fn receive(&mut self) -> Result<Option<String>> {
        match self.receive_value().await? {
            Value::Null => Ok(None),
            Value::Integer(number) => Ok(Some(number.to_string())),
            Value::Status(text) => Ok(Some(printable(&text))),
            Value::Bulk(text) => Ok(Some(String::from_utf8_lossy(&text).into_owned())),
            _ => Err(self.foreign()),
        }
    }

    /// Writes the file that follows SYNC to `output`, which has this name. Returns its length.
    pub(super) async fn receive_file(&mut self, output: &mut dyn Write, name: &str) -> Result<u64> {
        let header = self.decode(Decoder::line).await?;
        let len = match header.split_at_checked(1) {
            Some(("$", digits)) => digits.parse().map_err(|_| self.foreign())?,
            Some(("-", error)) => return Err(self.refusal(error.as_bytes())),
            _ => return Err(self.foreign()),
        };
        let mut left: u64 = len;
        while left > 0 {
            let bytes = self.peek().await?;
            let count = left.min(bytes.len() as u64) as usize;
            output.write_all(&bytes[..count]).map_err(failed(name))?;
            self.client.decoder.skip(count);
            left -= count as u64;
        }
        Ok(len)
    }

    async fn receive_value(&mut self) -> Result<Value> {
        match self.decode(|it| it.value(usize::MAX)).await? {
            Value::Error(error) => Err(self.refusal(&error)),
            reply => Ok(reply),
        }
    }

    async fn decode<T>(&mut self, take: fn(&mut Decoder) -> Result<T, Fault>) -> Result<T> {
        // A server that makes a file sends empty lines as signs of life.
        while let [b'\r' | b'\n', ..] = self.peek().await? {
            self.client.decoder.skip(1);
        }
        match within(self.patience, self.client.receive(take)).await {
            Err(error) if Fault::of(&error).is_some() => Err(self.foreign()),
            outcome => outcome.map_err(failed(&self.place)),
        }
    }

    async fn peek(&mut self) -> Result<&[u8]> {
        within(self.patience, self.client.peek()).await.map_err(failed(&self.place))
    }

    fn refusal(&self, error: &[u8]) -> Error {
        refused(format!("{} answers: {}", self.place, printable(error)))
    }

    fn foreign(&self) -> Error {
        refused(format!("{} is no ferrokit server", self.place))
    }
}

fn printable(line: &[u8]) -> String {
    String::from_utf8_lossy(line).trim_end().replace(char::is_control, " ")
}
