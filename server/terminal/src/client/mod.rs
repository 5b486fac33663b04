//! The connection to a server, and the options of redis-cli that configure it.

mod connection;
mod options;
mod password;
mod redirect;
mod socket;
mod target;
mod tls;

pub(crate) use connection::Connection;
pub(crate) use ferrokit_redis_client::{Login, Value};
pub(crate) use options::{HELP, Options};
pub(crate) use redirect::Redirect;
pub(crate) use socket::Interrupt;
pub(crate) use target::{Address, Target};

/// The value of a reply in which each space stands for the end of a line, and each `·` for a space.
#[cfg(test)]
pub(crate) fn decoded(reply: &str) -> Value {
    let wire = format!("{reply} ").replace(' ', "\r\n").replace('·', " ");
    let wire = std::io::Cursor::new(wire.into_bytes());
    ferrokit_redis_client::blocking::Connection::new(wire, usize::MAX, usize::MAX)
        .receive()
        .unwrap()
}
