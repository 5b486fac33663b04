//! [`Connection`]: requests to one server, whose replies are no arrays.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::Result;
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::network::outbound::push_request;
use ferrokit_server_core::network::tls;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::super::address::Address;
use super::{failed, refused};

const CONNECT_PATIENCE: Duration = Duration::from_secs(10);
const PATIENCE: Duration = Duration::from_secs(60);
const LINE_BYTES_MAX: u64 = 256 << 10;
const READ_BYTES: usize = 256 << 10;

trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

/// How the servers of a cluster are reached.
pub(super) struct Access {
    /// The server that the operator has named.
    pub(super) seed: String,
    login: Vec<Vec<u8>>,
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
        let stream = BufReader::with_capacity(READ_BYTES, stream);
        let mut connection = Connection { place: place.to_owned(), patience: PATIENCE, stream };
        if !self.login.is_empty() {
            let mut words = vec![b"AUTH".as_slice()];
            words.extend(self.login.iter().map(Vec::as_slice));
            connection.ask(&words).await?;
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

async fn within<T>(time: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(time, work).await.map_err(|_| io::ErrorKind::TimedOut)?
}

pub(super) struct Connection {
    pub(super) place: String,
    /// How long the server may be silent.
    pub(super) patience: Duration,
    stream: BufReader<Box<dyn Stream>>,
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
        let header = self.receive_line().await?;
        let count = header.strip_prefix('*').and_then(|digits| digits.parse::<u64>().ok());
        let count =
            count.ok_or_else(|| refused(format!("{} is no ferrokit server", self.place)))?;
        let mut strings = Vec::new();
        for _ in 0..count {
            let header = self.receive_line().await?;
            let mut string = Vec::new();
            self.copy_bulk(&header, &mut string, "the reply").await?;
            strings.push(string);
        }
        Ok(strings)
    }

    /// A field of INFO.
    pub(super) async fn info(&mut self, section: &str, name: &str) -> Result<Option<String>> {
        let info = self.ask_line(&format!("INFO {section}")).await?;
        let value = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        Ok(value.map(str::to_owned))
    }

    pub(crate) async fn send(&mut self, words: &[&[u8]]) -> Result<()> {
        let mut request = Vec::new();
        push_request(&mut request, words);
        let write = async {
            self.stream.write_all(&request).await?;
            self.stream.flush().await
        };
        within(self.patience, write).await.map_err(failed(&self.place))
    }

    pub(super) async fn receive(&mut self) -> Result<Option<String>> {
        let line = self.receive_line().await?;
        if let Some(text) = line.strip_prefix(['+', ':']) {
            return Ok(Some(text.to_owned()));
        }
        if line == "$-1" {
            return Ok(None);
        }
        let mut bytes = Vec::new();
        self.copy_bulk(&line, &mut bytes, "the reply").await?;
        Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
    }

    /// Writes the file that follows SYNC to `output`, which has this name. Returns its length.
    pub(super) async fn receive_file(&mut self, output: &mut dyn Write, name: &str) -> Result<u64> {
        let line = self.receive_line().await?;
        self.copy_bulk(&line, output, name).await
    }

    /// Skips empty lines: the end of the last string, and the signs of life before a file.
    async fn receive_line(&mut self) -> Result<String> {
        let mut line = String::new();
        while line.trim_end().is_empty() {
            line.clear();
            let mut limited = (&mut self.stream).take(LINE_BYTES_MAX);
            within(self.patience, limited.read_line(&mut line))
                .await
                .map_err(failed(&self.place))?;
            if !line.ends_with('\n') {
                return Err(failed(&self.place)(io::ErrorKind::UnexpectedEof.into()));
            }
        }
        let line = line.trim_end().replace(char::is_control, " ");
        match line.strip_prefix('-') {
            Some(error) => Err(refused(format!("{} answers: {error}", self.place))),
            None => Ok(line),
        }
    }

    async fn copy_bulk(&mut self, header: &str, output: &mut dyn Write, name: &str) -> Result<u64> {
        let len = header.strip_prefix('$').and_then(|digits| digits.parse().ok());
        let len = len.ok_or_else(|| refused(format!("{} is no ferrokit server", self.place)))?;
        let mut rest = (&mut self.stream).take(len);
        while rest.limit() > 0 {
            let bytes =
                within(self.patience, rest.fill_buf()).await.map_err(failed(&self.place))?;
            if bytes.is_empty() {
                return Err(failed(&self.place)(io::ErrorKind::UnexpectedEof.into()));
            }
            output.write_all(bytes).map_err(failed(name))?;
            let count = bytes.len();
            rest.consume(count);
        }
        Ok(len)
    }
}
