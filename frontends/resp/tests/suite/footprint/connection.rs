//! [`Connection`]: a client that pipelines requests, and passes over long replies quickly.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};

use crate::support::Client;

/// Requests as they are sent.
#[derive(Default)]
pub(super) struct Requests {
    bytes: Vec<u8>,
    count: usize,
}

impl Requests {
    pub(super) fn push(&mut self, words: &[impl AsRef<[u8]>]) {
        write!(self.bytes, "*{}\r\n", words.len()).unwrap();
        for word in words {
            write!(self.bytes, "${}\r\n", word.as_ref().len()).unwrap();
            self.bytes.extend_from_slice(word.as_ref());
            self.bytes.extend_from_slice(b"\r\n");
        }
        self.count += 1;
    }
}

pub(super) struct Connection(BufReader<TcpStream>);

impl Connection {
    pub(super) fn to(port: u16) -> Self {
        Self(BufReader::with_capacity(1 << 16, Client::connect(port).0))
    }

    /// For requests that do not get one reply each, or end their connection.
    pub(super) fn run_to_end(&mut self, requests: &Requests) {
        // The server may close the connection at any point.
        _ = self.0.get_mut().write_all(&requests.bytes);
        _ = self.0.get_mut().shutdown(Shutdown::Write);
        _ = std::io::copy(&mut self.0, &mut std::io::sink());
    }

    /// Returns the last string in the replies, or the first error.
    pub(super) fn run(&mut self, requests: &Requests) -> Result<Vec<u8>, String> {
        self.0.get_mut().write_all(&requests.bytes).unwrap();
        let mut string = Vec::new();
        let mut error = None;
        let mut line = String::new();
        let mut missing = requests.count;
        while missing > 0 {
            line.clear();
            assert!(self.0.read_line(&mut line).unwrap() > 0, "the connection has ended");
            missing -= 1;
            let rest = &line[1..line.len() - 2];
            match line.as_bytes()[0] {
                b'*' => missing += rest.parse().unwrap_or(0),
                b'$' if rest != "-1" => {
                    let len: usize = rest.parse().unwrap();
                    string = vec![0; len + 2];
                    self.0.read_exact(&mut string).unwrap();
                    string.truncate(len);
                }
                b'-' => error = error.or(Some(rest.to_owned())),
                _ => {}
            }
        }
        error.map_or(Ok(string), Err)
    }
}
