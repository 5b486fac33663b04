//! Counts the time and the traffic of each request for its slot, and for HOTKEYS.
//!
//! That is a mode of the session, so it shares the branches of other rare modes.

use ferrokit_protocol::Command;

use super::context::{Context, Origin};
use super::entry::Treatment;
use super::seams::SlotCost;
use super::session::Modes;
use crate::statistics::hot_keys::Usage;

/// MULTI has no slot, so it counts for that of its EXEC.
const MULTI_BYTES: usize = "*1\r\n$5\r\nMULTI\r\n".len();

/// Called before a request runs or is queued. The commands of a script or of EXEC count with it.
#[cold]
pub(super) fn begin(cx: &mut Context<'_>) {
    let is_request = matches!(cx.origin, Origin::Client | Origin::Retry);
    if is_request && cx.session.modes.contains(Modes::SLOT_METERING) {
        cx.scratch.metered_from = Some((cx.services.monotonic(), cx.reply.mark()));
    }
}

/// Called when the request has its reply, or waits.
#[cold]
pub(super) fn end(cx: &mut Context<'_>) {
    let Some((began, mark)) = cx.scratch.metered_from.take() else { return };
    let now = cx.services.monotonic();
    let nanos = now.saturating_sub(began).as_nanos() as u64;
    let bytes_in = match cx.origin {
        Origin::Retry => 0,
        _ if cx.entry.treatment.contains(Treatment::RUNS_QUEUE) => MULTI_BYTES + bytes_of(cx.args),
        _ => bytes_of(cx.args),
    };
    let bytes_out = cx.reply.mark().saturating_sub(mark) + cx.session.streamed_bytes();
    let slot = cx.session.routing.slot.get();
    let hot_keys = &cx.services.statistics.hot_keys;
    if hot_keys.is_active() {
        let usage = Usage { nanos, bytes: (bytes_in + bytes_out) as u64 };
        hot_keys.count(now, usage, (slot, &keys_of(cx)), cx.services.host.env.random.next_u64());
    }
    if let Some((router, slot)) = cx.services.router.as_ref().zip(slot) {
        let cost = SlotCost { nanos, bytes_in: bytes_in as u64, bytes_out: bytes_out as u64 };
        router.count_cost(&cx.services.settings, slot, cost);
    }
}

fn keys_of<'c>(cx: &Context<'c>) -> Vec<&'c [u8]> {
    let args = cx.args;
    if let Some(find_keys) = cx.entry.find_keys {
        return find_keys(args).into_iter().map(|(index, _)| args.at(index)).collect();
    }
    let declared = cx.entry.keys.iter().filter(|keys| keys.are_keys());
    declared.flat_map(|keys| keys.positions(args)).map(|index| args.at(index)).collect()
}

/// The length of a request in RESP.
pub(super) fn bytes_of(request: Command<'_>) -> usize {
    let header = |number: usize| "*0\r\n".len() + number.checked_ilog10().unwrap_or(0) as usize;
    let words = request.from(0).map(|word| header(word.len()) + word.len() + "\r\n".len());
    header(request.len()) + words.sum::<usize>()
}
