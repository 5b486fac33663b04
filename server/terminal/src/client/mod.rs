//! A blocking client of RESP2 and RESP3, and the options of redis-cli that configure it.

mod connection;
mod decode;
mod options;
mod password;
mod redirect;
mod socket;
mod target;
mod tls;
mod url;
mod value;

pub(crate) use connection::Connection;
#[cfg(test)]
pub(crate) use decode::decoded;
pub(crate) use options::{HELP, Options};
pub(crate) use redirect::Redirect;
pub(crate) use socket::Interrupt;
pub(crate) use target::{Address, Login, Target};
pub(crate) use value::Value;
