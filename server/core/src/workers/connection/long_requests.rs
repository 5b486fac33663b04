//! The memory of a request that is too long to do without a reservation.
//!
//! The connection reserves for the announced length before it reads on, so that many long requests
//! wait for each other instead of all getting half way. A request for which there is no room is passed
//! over, and gets an error.

use std::time::Duration;

use ferrokit_protocol::Remainder;
use ferrokit_work::{FREE_BYTES, Purpose, Reservation, Stop};

use super::exchange::{self, Exchanged};
use super::{Connection, Exit};
use crate::commands::refuse_unread;

/// A request is in the input, in what its command writes, and in the engine's log.
const COPIES: usize = 3;
/// A request up to this length needs no reservation.
pub(super) const SHORT_BYTES_MAX: usize = FREE_BYTES / 2;
/// A client that sends nothing for so long keeps only the memory of what has arrived.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// Less than this is not worth a timer.
const UNUSED_BYTES_MIN: usize = 1 << 20;

/// The request at the start of the input.
pub(super) enum LongRequest {
    Reserved(Reservation),
    Refused(Remainder, Stop),
}

impl Connection {
    /// Reserves for a request that needs so many unread bytes, or releases what the last one had.
    /// Returns false if the request is refused.
    pub(super) async fn reserve_input(&mut self, needed: usize) -> Result<bool, Exit> {
        let mut memory = match self.state.long_request.take().map(|it| *it) {
            Some(LongRequest::Reserved(memory)) => memory,
            _ => Reservation::default(),
        };
        let Some(workspace) = &mut self.workspace else { return Err(Exit::Cut) };
        if needed <= SHORT_BYTES_MAX || !workspace.arguments.is_unfinished() {
            workspace.input.shrink_if_huge();
            return Ok(true);
        }
        let bytes = COPIES * (needed + workspace.arguments.memory_bytes());
        memory.shrink_to(bytes);
        let reserved = self.await_memory(&mut memory, bytes).await?;
        let Some(workspace) = &mut self.workspace else { return Err(Exit::Cut) };
        self.state.long_request = Some(Box::new(match reserved {
            Ok(()) => LongRequest::Reserved(memory),
            Err(stop) => LongRequest::Refused(Remainder::of(&mut workspace.arguments), stop),
        }));
        Ok(reserved.is_ok())
    }

    async fn await_memory(
        &mut self,
        memory: &mut Reservation,
        bytes: usize,
    ) -> Result<Result<(), Stop>, Exit> {
        let must_wait = bytes > memory.bytes()
            && bytes - memory.bytes() > self.state.session.client.work.room_bytes();
        // The replies to earlier requests hold memory too.
        if must_wait && self.exchange(exchange::Purpose::Relieve, 0).await == Exchanged::Cut {
            return Err(Exit::Cut);
        }
        let reserved = memory.cover_patiently(Purpose::Input, bytes, tokio::time::sleep).await;
        if must_wait {
            self.turn.skip_to(self.worker.services.monotonic());
        }
        Ok(reserved)
    }

    /// Drops what has arrived of a refused request, and answers it at its end. Returns whether the
    /// input now begins with another request.
    #[cold]
    pub(super) fn pass_over_refused(&mut self) -> Result<bool, Exit> {
        let Some(LongRequest::Refused(remainder, stop)) = self.state.long_request.as_deref_mut()
        else {
            return Ok(true);
        };
        let Some(workspace) = &mut self.workspace else { return Err(Exit::Cut) };
        let services = &self.desk.services;
        let limits = services.settings.parse_limits();
        match remainder.skip(&limits, workspace.input.unread()) {
            Ok(bytes) => workspace.input.consume(bytes),
            Err(error) => {
                workspace.reply.error(&format!("ERR {}", error.text()));
                return Err(Exit::Finish);
            }
        }
        workspace.input.shrink_if_huge();
        if !remainder.is_empty() {
            return Ok(false);
        }
        let refusal = (*stop).into();
        refuse_unread(services, &mut self.state.session, &mut workspace.reply, refusal);
        self.state.long_request = None;
        Ok(true)
    }

    /// Waits for more of a long request. An announcement alone must not keep memory from others.
    pub(super) async fn wait_for_long_input(&mut self) -> std::io::Result<()> {
        let arrived = self.state.partial.as_ref().map_or(0, |it| COPIES * it.input.len());
        let is_unused = |memory: &Reservation| memory.bytes() > arrived + UNUSED_BYTES_MIN;
        if matches!(self.state.long_request.as_deref(), Some(LongRequest::Reserved(it)) if is_unused(it))
        {
            if let Ok(ready) = tokio::time::timeout(SILENCE_MAX, self.wait_for_input()).await {
                return ready;
            }
            if let Some(LongRequest::Reserved(memory)) = self.state.long_request.as_deref_mut() {
                memory.shrink_to(arrived);
            }
        }
        self.wait_for_input().await
    }
}
