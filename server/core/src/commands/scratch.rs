//! [`Scratch`]: memory that commands reuse.

use ferrokit_protocol::{Arguments, Reply, ReplySegment};

use super::effects::Effects;

use super::suspension::Resumption;

/// How many keys and replies it keeps room for.
const KEPT_ENTRIES: usize = 1024;
/// The same for the commands of a script, and for the bytes of their replies.
const KEPT_SCRIPT_ENTRIES: usize = 64;
const KEPT_SCRIPT_BYTES: usize = 4 << 10;

/// Memory that commands reuse.
#[derive(Default)]
pub struct Scratch {
    /// When the request began that counts for its slot, and where its reply begins.
    pub(super) metered_from: Option<(std::time::Duration, usize)>,
    /// The handler of a run has done nothing, so that each request must run by itself.
    pub(super) is_run_declined: bool,
    /// For the handler of a module that runs again after a wait.
    pub(super) resumption: Option<Resumption>,
    keys: Vec<&'static [u8]>,
    pub(super) segments: Vec<ReplySegment>,
    pub script: ScriptBuffers,
}

/// What the commands of a script need.
#[derive(Default)]
pub struct ScriptBuffers {
    pub(super) effects: Effects,
    pub arguments: Arguments,
    pub reply: Reply,
}

impl Scratch {
    /// Frees what a large command has left.
    pub(crate) fn shrink(&mut self) {
        self.segments.clear();
        self.segments.shrink_to(KEPT_ENTRIES);
    }

    /// Keeps the buffers of a script whose effects are applied.
    pub(super) fn give_back_script(&mut self, mut buffers: ScriptBuffers) {
        buffers.effects.shrink_to(KEPT_SCRIPT_ENTRIES);
        buffers.arguments.reset();
        buffers.arguments.shrink_to(KEPT_SCRIPT_ENTRIES);
        buffers.reply.rewind(0);
        buffers.reply.shrink_to(KEPT_SCRIPT_BYTES);
        self.script = buffers;
    }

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
