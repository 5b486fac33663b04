//! [`Connection`]: requests out, replies in, with errors instead of panics: servers here are killed.

use std::io::{BufRead, BufReader, Error, ErrorKind, Read, Result, Write};
use std::net::TcpStream;

use ferrokit_testing::PATIENCE;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Reply {
    Null,
    Text(String),
    Integer(i64),
    Refused(String),
    Array(Vec<Reply>),
}

pub(crate) struct Connection(BufReader<TcpStream>);

impl Connection {
    pub(crate) fn open(port: u16) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_nodelay(true)?;
        Ok(Self(BufReader::new(stream)))
    }

    pub(crate) fn send<W: AsRef<str>>(&mut self, requests: &[Vec<W>]) -> Result<()> {
        let mut bytes = Vec::new();
        for words in requests {
            write!(bytes, "*{}\r\n", words.len())?;
            for word in words {
                let word = word.as_ref();
                write!(bytes, "${}\r\n{word}\r\n", word.len())?;
            }
        }
        self.0.get_mut().write_all(&bytes)
    }

    pub(crate) fn ask(&mut self, words: &[&str]) -> Result<Reply> {
        self.send(&[words.to_vec()])?;
        self.receive()
    }

    /// Reads a reply.
    ///
    /// # Panics
    /// If none comes: the server hangs.
    pub(crate) fn receive(&mut self) -> Result<Reply> {
        let mut line = String::new();
        match self.0.read_line(&mut line) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                panic!("no reply within {PATIENCE:?}")
            }
            Err(error) => return Err(error),
            Ok(_) if !line.ends_with("\r\n") => return Err(Error::from(ErrorKind::UnexpectedEof)),
            Ok(_) => {}
        }
        let (kind, rest) = line.trim_end().split_at(1);
        let number = rest.parse::<i64>();
        Ok(match (kind, number) {
            ("+", _) => Reply::Text(rest.to_owned()),
            ("-", _) => Reply::Refused(rest.to_owned()),
            (":", Ok(number)) => Reply::Integer(number),
            ("$" | "*", Ok(..0)) => Reply::Null,
            ("$", Ok(len)) => {
                let mut bytes = vec![0; usize::try_from(len).unwrap() + 2];
                self.0.read_exact(&mut bytes)?;
                bytes.truncate(bytes.len() - 2);
                Reply::Text(String::from_utf8(bytes).unwrap())
            }
            ("*", Ok(len)) => {
                Reply::Array((0..len).map(|_| self.receive()).collect::<Result<_>>()?)
            }
            _ => panic!("not a reply: {line:?}"),
        })
    }
}
