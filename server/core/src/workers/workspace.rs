//! [`Workspace`]: the buffers that a connection borrows while it is active.
//!
//! An idle connection has no workspace. A worker keeps a pool and lends the most recently returned
//! workspace first, so that its connections use the same warm memory.

use std::cell::RefCell;

use ferrokit_protocol::{Arguments, Lookahead, Reply};
use ferrokit_work::Reservation;

use crate::clients::client::STANDARD_BUFFER_BYTES;
use crate::commands::{Run, Scratch};
use crate::network::input::Input;

/// The most workspaces in a pool.
const POOLED_MAX: usize = 64;
/// A returned workspace keeps room for this many arguments.
const KEPT_ENTRIES: usize = 1024;

/// The buffers of an active connection.
#[derive(Default)]
pub(crate) struct Workspace {
    pub input: Input,
    /// For the requests that are read while an earlier one waits.
    pub(crate) read_ahead: Reservation,
    pub arguments: Arguments,
    pub reply: Reply,
    pub(crate) lookahead: Lookahead,
    pub run: Run,
    pub scratch: Scratch,
}

/// The workspaces of a worker.
#[derive(Default)]
#[expect(clippy::vec_box, reason = "lending one moves a pointer, not the buffers' heads")]
pub(crate) struct WorkspacePool(RefCell<Vec<Box<Workspace>>>);

impl WorkspacePool {
    pub(crate) fn take(&self) -> Box<Workspace> {
        self.0.borrow_mut().pop().unwrap_or_default()
    }

    /// Takes back a workspace whose input and replies are empty.
    pub(crate) fn give_back(&self, mut workspace: Box<Workspace>) {
        let mut pool = self.0.borrow_mut();
        if pool.len() >= POOLED_MAX {
            return;
        }
        workspace.input.shrink();
        workspace.arguments.shrink_to(KEPT_ENTRIES);
        workspace.reply.shrink_to(STANDARD_BUFFER_BYTES);
        workspace.scratch.shrink();
        pool.push(workspace);
    }
}
