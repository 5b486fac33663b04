//! Records the keys that a client with CLIENT TRACKING reads.

use ferrokit_module::Flags;
use ferrokit_redis::transaction::Overlay;

use super::context::Context;
use crate::clients::tracking::OwnRead;

/// Records the keys that the current command is about to read. A key that the transaction itself
/// has written is recorded when the transaction commits.
#[cold]
pub(super) fn remember(cx: &mut Context<'_>) {
    let Some(options) = cx.session.tracking.as_mut().filter(|it| it.wants_keys()) else { return };
    // The commands of a script tell which keys it reads.
    if !cx.entry.flags.contains(Flags::READONLY) || cx.entry.script.is_some() {
        return;
    }
    for key in cx.entry.keys_of(cx.args) {
        match cx.db.write_stamp(key) {
            None => cx.services.clients.tracking.remember(key, cx.session.client.id),
            Some(stamp) => {
                let keyspace = cx.db.keyspace();
                options.own_reads.push(OwnRead { keyspace, key: key.into(), stamp });
            }
        }
    }
}

/// Called before a transaction commits. Records the keys that it wrote again after its last read,
/// so that the client gets an invalidation for them. Returns the others, which
/// [`remember_own_reads`] must record before another client can write them.
pub(super) fn split_own_reads(cx: &mut Context<'_>, overlay: &Overlay) -> Vec<OwnRead> {
    let Some(options) = &mut cx.session.tracking else { return Vec::new() };
    let mut own_reads = std::mem::take(&mut options.own_reads);
    own_reads.retain(|read| {
        let is_last = overlay.stamp(read.keyspace, &read.key).is_none_or(|it| it == read.stamp);
        if !is_last {
            cx.services.clients.tracking.remember(&read.key, cx.session.client.id);
        }
        is_last
    });
    own_reads
}

/// Records keys whose last state in the committed transaction the client has read.
pub(super) fn remember_own_reads(cx: &Context<'_>, own_reads: &[OwnRead]) {
    for read in own_reads {
        cx.services.clients.tracking.remember(&read.key, cx.session.client.id);
    }
}
