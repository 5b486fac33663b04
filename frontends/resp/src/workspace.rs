//! [`Workspace`]: the buffers that a connection borrows while it is active.
//!
//! An idle connection has no workspace. A worker keeps a pool and lends the most recently returned
//! workspace first, so that its connections use the same warm memory.

use std::cell::RefCell;

use ferrokit_engine::WriteBatch;

use crate::input::{Input, STANDARD_BYTES};
use crate::ordered_replies::ReplySegment;
use crate::resp::{Arguments, Lookahead, Reply};

/// The most workspaces in a pool.
const POOLED_MAX: usize = 64;
/// A returned workspace keeps room for this many arguments, keys and replies.
const KEPT_ENTRIES: usize = 1024;

/// The buffers of an active connection.
#[derive(Default)]
pub(crate) struct Workspace {
    pub(crate) input: Input,
    pub(crate) arguments: Arguments,
    pub(crate) reply: Reply,
    pub(crate) lookahead: Lookahead,
    /// The keys of collected GETs: start and length in the unread input.
    pub(crate) gets: Vec<(usize, usize)>,
    pub(crate) scratch: Scratch,
}

/// Memory that commands reuse.
#[derive(Default)]
pub(crate) struct Scratch {
    keys: Vec<&'static [u8]>,
    pub(crate) segments: Vec<ReplySegment>,
    /// The batch of the last MSET; cleared before use.
    pub(crate) batch: WriteBatch,
}

impl Scratch {
    /// An empty vector of keys, which must be given back.
    pub(crate) fn take_keys<'a>(&mut self) -> Vec<&'a [u8]> {
        std::mem::take(&mut self.keys)
    }

    /// Keeps the memory of the vector.
    pub(crate) fn give_back_keys(&mut self, mut keys: Vec<&[u8]>) {
        keys.clear();
        keys.shrink_to(KEPT_ENTRIES);
        // The vector is empty, so collecting keeps just its allocation.
        self.keys = keys.into_iter().map(|_| -> &'static [u8] { &[] }).collect();
    }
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
        workspace.reply.shrink_to(STANDARD_BYTES);
        workspace.scratch.segments.clear();
        workspace.scratch.segments.shrink_to(KEPT_ENTRIES);
        if workspace.scratch.batch.bytes() > STANDARD_BYTES
            || workspace.scratch.batch.len() > KEPT_ENTRIES
        {
            workspace.scratch.batch = WriteBatch::new();
        }
        pool.push(workspace);
    }
}
