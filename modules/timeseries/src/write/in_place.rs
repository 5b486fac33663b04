//! The common write: a sample that changes only a few bytes of the state.

use ferrokit_module::types::StateEdit;

use super::change::{Change, Step};
use crate::chunk;
use crate::sample::Sample;
use crate::stored::{Header, Links, StateParts};

/// Returns the result of a change. `None` if it needs more than an edit, or is refused.
#[inline]
pub(super) fn try_change(
    change: Change,
    edit: &mut StateEdit<'_>,
    now: impl FnOnce() -> u64,
) -> Option<u64> {
    let parts = StateParts::split(edit.state())?;
    let mut header = parts.header;
    let mut links = Links::parse(parts.links)?;
    let newest = header.newest?;
    let step = change.plan(&header, &links, now).ok()?;
    if links.rules.iter().any(|rule| step.may_reach(rule, &header)) {
        return None;
    }
    let sample = match step {
        Step::Append(sample) => {
            push(&mut header, newest, &parts, edit)?;
            if !links.rules.is_empty() {
                links.rules.iter_mut().for_each(|rule| _ = rule.advance(newest, sample));
                edit.write(StateParts::LINKS, &links.encode());
            }
            sample
        }
        Step::ReplaceNewest(sample) => sample,
        _ => return None,
    };
    header.newest = Some(sample);
    if header.has_expired_chunk() {
        return None;
    }
    let mut progress = [0; Header::PROGRESS_BYTES];
    header.put_progress(&mut progress.as_mut_slice());
    edit.write(Header::PROGRESS, &progress);
    Some(sample.timestamp)
}

/// Adds a sample to the open chunk, if its buffer has room.
#[inline]
fn push(
    header: &mut Header,
    sample: Sample,
    parts: &StateParts<'_>,
    edit: &mut StateEdit<'_>,
) -> Option<()> {
    let index = header.coder.next_byte();
    let code = header.coder.encode(sample, header.settings.encoding);
    if header.coder.len() > parts.buffer.len().min(chunk::capacity(&header.settings)) {
        return None;
    }
    let offset = StateParts::LINKS + parts.links.len() + index;
    code.with_bytes(parts.buffer[index], |bytes| edit.write(offset, bytes));
    Some(())
}
