//! [`Host`]: what a running guest asks of its server.

/// Ends a call with this message, which has no error code. The guest cannot catch it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stop(pub &'static str);

/// The server of a guest.
pub trait Host {
    /// Runs a command, and returns its reply. Both are encoded in RESP2.
    fn call(&mut self, request: &[u8]) -> impl Future<Output = Result<&[u8], Stop>>;

    /// Called after each slice of fuel, so that other tasks can run.
    fn pause(&mut self) -> impl Future<Output = Result<(), Stop>>;
}
