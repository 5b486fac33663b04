//! [`Connection`]: a client that pipelines requests, and reads long replies quickly.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use crate::support::Client;

pub(super) type Request = Vec<Vec<u8>>;

/// The strings and numbers of a reply in their order, or the first error in it.
pub(super) type Reply = Result<Vec<Vec<u8>>, String>;

pub(super) fn words(text: &str) -> Request {
    text.split(' ').filter(|word| !word.is_empty()).map(Vec::from).collect()
}

pub(super) struct Connection(BufReader<TcpStream>);

impl Connection {
    pub(super) fn to(port: u16) -> Self {
        Self(BufReader::new(Client::connect(port).0))
    }

    pub(super) fn send(&mut self, requests: &[Request]) {
        let mut bytes = Vec::new();
        for request in requests {
            write!(bytes, "*{}\r\n", request.len()).unwrap();
            for word in request {
                write!(bytes, "${}\r\n", word.len()).unwrap();
                bytes.extend_from_slice(word);
                bytes.extend_from_slice(b"\r\n");
            }
        }
        self.0.get_mut().write_all(&bytes).unwrap();
    }

    /// Returns the last reply, or the first error.
    pub(super) fn run(&mut self, requests: &[Request]) -> Reply {
        self.send(requests);
        let replies: Vec<Reply> = requests.iter().map(|_| self.read()).collect();
        replies.into_iter().try_fold(Vec::new(), |_, reply| reply)
    }

    /// Runs requests, one in each line, that must succeed. Returns the last reply.
    #[track_caller]
    pub(super) fn ask(&mut self, lines: &str) -> Vec<Vec<u8>> {
        self.run(&lines.lines().map(words).collect::<Vec<_>>()).unwrap()
    }

    pub(super) fn read(&mut self) -> Reply {
        let mut items = Vec::new();
        let mut error = None;
        let mut missing = 1;
        while missing > 0 {
            let mut line = String::new();
            self.0.read_line(&mut line).unwrap();
            let (kind, rest) = line.trim_end().split_at(1);
            missing -= 1;
            match (kind, rest.parse::<usize>()) {
                ("*", Ok(len)) => missing += len,
                ("$", Ok(len)) => {
                    let mut bytes = vec![0; len + 2];
                    self.0.read_exact(&mut bytes).unwrap();
                    bytes.truncate(len);
                    items.push(bytes);
                }
                ("-", _) => error = error.or(Some(rest.to_owned())),
                _ => items.push(rest.into()),
            }
        }
        error.map_or(Ok(items), Err)
    }
}
