//! [`Rivals`]: notices that another server goes on acting as this region.

use std::time::Duration;

use super::message::Greeting;
use crate::crdt::Writer;

/// The link of a predecessor that has crashed seems alive for a much shorter time.
const PROOF_TIME: Duration = Duration::from_secs(10);

/// What other regions have said of the primaries of this one.
#[derive(Default)]
pub(super) struct Rivals {
    /// The last one that was named, and when it was first.
    named: Option<(Writer, Duration)>,
    is_proven: bool,
}

impl Rivals {
    /// Takes the greetings of a dial.
    pub(super) fn note(&mut self, own: &Greeting, peer: &Greeting, now: Duration) {
        // The other primaries of a cluster have other slots.
        if !own.slots.is_all() || own.mesh.id != peer.mesh.id {
            return;
        }
        let mut linked = peer.linked.iter().filter(|(_, region)| **region == own.name);
        let Some((&rival, _)) = linked.find(|(writer, _)| **writer != own.writer) else { return };
        match self.named {
            Some((named, since)) if named == rival => self.is_proven |= now >= since + PROOF_TIME,
            _ => self.named = Some((rival, now)),
        }
    }

    /// Returns whether one is proven, and then begins anew.
    pub(super) fn take_proof(&mut self) -> bool {
        self.is_proven && std::mem::take(self).is_proven
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Slots;

    #[test]
    fn a_rival_is_proven_once_it_has_outlived_this_start_for_long() {
        let own = Greeting { name: "eu".to_owned(), slots: Slots::all(), ..Greeting::default() };
        let mut rivals = Rivals::default();
        for (writer, region, seconds, expected) in [
            (7, "eu", 0, false),
            (7, "eu", 9, false),
            (8, "eu", 11, false),
            (9, "asia", 30, false),
            (own.writer.0, "eu", 30, false),
            (8, "eu", 31, true),
            (8, "eu", 32, false),
        ] {
            let linked = [(Writer(writer), region.to_owned())].into();
            let peer = Greeting { linked, ..Greeting::default() };
            rivals.note(&own, &peer, Duration::from_secs(seconds));
            assert_eq!(rivals.take_proof(), expected, "{writer} at {seconds}");
        }
    }
}
