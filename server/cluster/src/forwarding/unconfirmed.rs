//! [`Unconfirmed`]: the forwarded writes that REGION WAIT must cover. WAIT has its own record, so
//! that a client can use both.

use std::collections::BTreeSet;

use ferrokit_slots::NodeId;

#[derive(Default)]
pub(crate) struct Unconfirmed {
    /// The servers that have taken writes.
    pub servers: BTreeSet<NodeId>,
    /// The link to one of them has ended, so a failover may have lost its writes.
    pub(crate) is_in_doubt: bool,
    /// The client has got its confirmation, or has learnt of the doubt. Its next write begins anew.
    pub(crate) is_answered: bool,
}

impl Unconfirmed {
    pub(super) fn note_write(&mut self, node: NodeId) {
        if self.is_answered {
            *self = Self::default();
        }
        self.servers.insert(node);
    }

    pub(super) fn note_lost_link(&mut self, node: NodeId) {
        self.is_in_doubt |= self.servers.contains(&node);
    }
}
