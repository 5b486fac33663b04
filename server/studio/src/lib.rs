//! The web studio of `ferrokit-server`: its page, and the HTTP server behind that.
//!
//! The studio has no power of its own. It is a client of the server, which logs in as the browser's
//! user and passes RESP on in both directions. `docs/design.md` has the design.
//!
//! | module | subject |
//! |---|---|
//! | `listener` | the thread, and the connections of browsers |
//! | `guard`, `attempts` | which requests are taken; how often a login may fail |
//! | `routes`, `responses`, `assets` | the paths; what they answer; the files of the page |
//! | `sessions`, `connection` | the logins of users; their connections to the server |
//! | `scan`, `analysis` | a page of keys or elements; the job that finds the largest keys and prefixes |

#![forbid(unsafe_code)]

mod analysis;
mod assets;
mod attempts;
mod connection;
mod guard;
mod listener;
mod responses;
mod routes;
mod scan;
mod sessions;

use std::io;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

pub use listener::{Options, Studio};

/// The server that a studio shows. It is called on the studio's thread.
pub trait Backend: Send + Sync + 'static {
    /// Opens a connection that the server treats as that of a client with these addresses.
    ///
    /// # Errors
    /// Those of the operating system.
    fn connect(&self, ends: Endpoints) -> io::Result<UnixStream>;

    /// Whether a user is logged in by any password.
    fn takes_any_password(&self, user: &[u8]) -> bool;

    /// The present certificates, if the studio is to use TLS.
    fn tls(&self) -> Option<Arc<rustls::ServerConfig>>;
}

/// The addresses of a browser's connection.
#[derive(Debug, Clone, Copy)]
pub struct Endpoints {
    /// That of the browser.
    pub peer: SocketAddr,
    /// That of the studio.
    pub local: SocketAddr,
}
