//! [`Host`]: what a running script asks of its server.

use crate::ffi::Waiter;

/// A version of the Redis protocol.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Protocol {
    /// RESP2, with which every script begins.
    #[default]
    Resp2,
    /// RESP3.
    Resp3,
}

/// The levels of `redis.log`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogLevel {
    /// `redis.LOG_DEBUG`.
    Debug,
    /// `redis.LOG_VERBOSE`.
    Verbose,
    /// `redis.LOG_NOTICE`.
    Notice,
    /// `redis.LOG_WARNING`.
    Warning,
}

/// Ends a script with this message. The script cannot catch it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stop(pub &'static str);

/// The server of a script. Its methods run on the script's stack, and the script ends if one fails.
/// Requests and replies are encoded in RESP.
pub trait Host {
    /// Runs a command, and returns its reply.
    fn call(
        &mut self,
        request: &[u8],
        protocol: Protocol,
    ) -> impl Future<Output = Result<&[u8], Stop>>;

    /// Whether the caller may run a command. `None` if there is no such command.
    fn permits(&mut self, request: &[u8]) -> Option<bool>;

    /// Writes to the server's log.
    fn log(&mut self, level: LogLevel, message: String) -> Result<(), Stop>;

    /// Called every few thousand instructions, and after as much work of a library, so that other
    /// tasks can run.
    fn pause(&mut self) -> impl Future<Output = Result<(), Stop>>;

    /// Whether the last pause came too late. The next ones then follow after less work.
    fn was_pause_late(&self) -> bool {
        false
    }
}

/// A [`Host`] for Lua's functions, which are not async. Its methods return when they are done.
pub(crate) trait BlockingHost {
    fn call(
        &mut self,
        request: &[u8],
        protocol: Protocol,
        waiter: Waiter<'_>,
    ) -> Result<&[u8], Stop>;

    fn permits(&mut self, request: &[u8]) -> Option<bool>;

    fn log(&mut self, level: LogLevel, message: String) -> Result<(), Stop>;

    /// Returns whether it came too late.
    fn pause(&mut self, waiter: Waiter<'_>) -> Result<bool, Stop>;
}

impl<H: Host> BlockingHost for H {
    fn call(
        &mut self,
        request: &[u8],
        protocol: Protocol,
        waiter: Waiter<'_>,
    ) -> Result<&[u8], Stop> {
        waiter.wait(Host::call(self, request, protocol))
    }

    fn permits(&mut self, request: &[u8]) -> Option<bool> {
        Host::permits(self, request)
    }

    fn log(&mut self, level: LogLevel, message: String) -> Result<(), Stop> {
        Host::log(self, level, message)
    }

    fn pause(&mut self, waiter: Waiter<'_>) -> Result<bool, Stop> {
        waiter.wait(Host::pause(self))?;
        Ok(self.was_pause_late())
    }
}
