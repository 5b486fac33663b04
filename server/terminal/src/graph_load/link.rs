//! [`Link`]: a connection that follows a key through a cluster.

use crate::client::{Connection, Interrupt, Redirect, Target, Value};
use crate::error::{Error, Result};

const REDIRECTS_MAX: usize = 16;
const REPLY_BYTES_MAX: usize = 256 << 20;

pub(super) struct Link {
    target: Target,
    connection: Connection,
}

impl Link {
    pub(super) fn open(target: Target) -> Result<Self> {
        let mut connection = Connection::open(&target, &Interrupt::default())?;
        connection.limit(None, REPLY_BYTES_MAX);
        Ok(Self { target, connection })
    }

    /// A command is not repeated after a lost connection, since the server may have run it.
    pub(super) fn ask(&mut self, words: &[&[u8]]) -> Result<Value> {
        let mut reply = self.connection.ask(words)?;
        for _ in 0..REDIRECTS_MAX {
            let Some(redirect) = Redirect::parse(&reply, &self.target.address) else { break };
            *self = Self::open(Target { address: redirect.address, ..self.target.clone() })?;
            if redirect.is_ask {
                self.connection.ask(&["ASKING"])?;
            }
            reply = self.connection.ask(words)?;
        }
        match reply.error().map(String::from_utf8_lossy) {
            Some(reason) => Err(Error::Data(format!("the server answers: {reason:.300}"))),
            None => Ok(reply),
        }
    }
}
