//! Which parts to merge next.

use crate::part::{Body, Part};

/// So many segments of about one size become one.
const FAN_IN: usize = 4;
/// The most buffers that become one segment.
const MAX_BUFFERS: usize = 8;
/// A segment is written again once fewer of its documents are live.
const MIN_LIVE_SHARE: f64 = 0.75;

pub(crate) fn is_closed_buffer(part: &Part) -> bool {
    matches!(&part.body, Body::Buffer(buffer) if buffer.closed)
}

/// Chooses among the parts that no merge has taken. The cheapest work comes first.
pub(crate) fn choose<'a>(free: impl Iterator<Item = &'a Part> + Clone) -> Option<Vec<&'a Part>> {
    let buffers: Vec<_> =
        free.clone().filter(|part| is_closed_buffer(part)).take(MAX_BUFFERS).collect();
    if !buffers.is_empty() {
        return Some(buffers);
    }
    let segments = free.filter(|part| matches!(part.body, Body::Segment(_)));
    let mut counts = [0; usize::BITS as usize];
    segments.clone().for_each(|part| counts[tier(part)] += 1);
    if let Some(full) = counts.iter().position(|&count| count >= FAN_IN) {
        return Some(segments.filter(|part| tier(part) == full).collect());
    }
    let worn = segments.filter(|part| part.live_share() < MIN_LIVE_SHARE);
    worn.min_by_key(|part| part.live_bytes()).map(|part| vec![part])
}

fn tier(part: &Part) -> usize {
    (part.live_bytes().max(1).ilog2() / FAN_IN.ilog2()) as usize
}
