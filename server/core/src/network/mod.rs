//! Bytes to and from clients. This room knows no commands.
//!
//! | module | subject |
//! |---|---|
//! | [`listening`] | the listening sockets |
//! | [`transport`] | what a connection reads from and writes to |
//! | [`tcp`], [`tls`], [`unix`] | the three transports |
//! | [`inner`] | connections from this process itself, such as the studio's |
//! | [`input`] | bytes that have arrived and are not parsed yet |
//! | [`incoming`], [`outgoing`], [`socket`], [`socket_ring`] | reads and writes of many connections together |
//! | [`reactor`] | the io_uring in which a worker waits, where it can |
//! | [`polled`] | listening sockets and the ring of files, in the reactor or in tokio |

pub mod hops;
pub(crate) mod incoming;
pub(crate) mod inner;
pub(crate) mod input;
pub mod link;
pub mod listening;
pub mod outbound;
pub(crate) mod outgoing;
#[expect(unsafe_code, reason = "a descriptor is registered with the runtime")]
pub(crate) mod polled;
pub(crate) mod reactor;
pub(crate) mod socket;
pub(crate) mod socket_ring;
pub(crate) mod tcp;
pub mod tls;
pub mod transport;
pub(crate) mod unix;
