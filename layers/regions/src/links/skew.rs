//! Estimates how far another server's clock is ahead.
//!
//! As in NTP, the delay is taken to be the same in both directions. Beats can wait behind commits
//! for minutes, so only the quickest one of each direction counts. They compare monotonic clocks,
//! so a leap of a wall clock still shows at once.

use super::message::Beat;

/// Two clocks drift apart by at most one part in so many.
const DRIFT_DIVISOR: u64 = 5000;

/// What the beats of a link have shown.
#[derive(Debug, Default)]
pub(super) struct Skew {
    /// The last beat's monotonic time, less that of its arrival here.
    offset_ms: Option<u64>,
    inward: Option<Transit>,
    outward: Option<Transit>,
}

#[derive(Debug, Clone, Copy)]
struct Transit {
    /// The receiver's clock at the arrival of a beat, less the sender's at its departure.
    span_ms: i64,
    measured_ms: u64,
}

impl Skew {
    /// Returns the echo for a beat that is sent now.
    pub(super) fn echo_ms(&self, monotonic_ms: u64) -> Option<u64> {
        self.offset_ms.map(|offset_ms| monotonic_ms.wrapping_add(offset_ms))
    }

    /// Takes a beat that arrives now. Returns the peer's wall clock less the own monotonic one.
    pub(super) fn measure(&mut self, beat: &Beat, now_ms: u64) -> i64 {
        self.offset_ms = Some(beat.monotonic_ms.wrapping_sub(now_ms));
        let inward_ms = shortest(&mut self.inward, span(beat.monotonic_ms, now_ms), now_ms);
        let uncorrected_ms = span(beat.monotonic_ms, beat.wall_ms).wrapping_sub(inward_ms);
        let Some(echo_ms) = beat.echo_ms else { return uncorrected_ms };
        let outward_ms = shortest(&mut self.outward, span(echo_ms, beat.monotonic_ms), now_ms);
        uncorrected_ms.wrapping_add(inward_ms.midpoint(outward_ms))
    }
}

fn span(from_ms: u64, to_ms: u64) -> i64 {
    to_ms.wrapping_sub(from_ms) as i64
}

/// Keeps the shorter of two transits, and returns its span.
fn shortest(best: &mut Option<Transit>, span_ms: i64, now_ms: u64) -> i64 {
    best.take_if(|old| {
        let drift_ms = (now_ms - old.measured_ms) / DRIFT_DIVISOR;
        span_ms <= old.span_ms.saturating_add_unsigned(drift_ms)
    });
    best.get_or_insert(Transit { span_ms, measured_ms: now_ms }).span_ms
}
