//! [`Parent`]: the entry of another part of a feed that a pipeline must pass before a marker.
//!
//! So it delivers the changes of a key in their order, also across a move of the key's slot.

use ferrokit_redis::streams::{StreamEntry, StreamId};
use ferrokit_server_cluster::forwarding::errand::{take_header, take_string};

pub(super) struct Parent {
    pub(super) part: Vec<u8>,
    pub(super) id: StreamId,
}

impl Parent {
    /// That of an entry of a feed, if it is a marker that names one.
    pub(super) fn of(entry: &StreamEntry) -> Option<Self> {
        let field = |name: &[u8]| entry.fields.iter().find(|it| it.0 == name).map(|it| &it.1);
        field(b"op").filter(|op| *op == b"m")?;
        let id = StreamId::parse(field(b"parent_id")?, 0)?;
        Some(Self { part: field(b"parent")?.clone(), id })
    }
}

/// The last id of a group in a reply to XINFO GROUPS, in RESP2.
pub(super) fn position_in(mut reply: &[u8], group: &[u8]) -> Option<StreamId> {
    let reply = &mut reply;
    for _ in 0..take_header(reply)? {
        let mut is_wanted = false;
        for _ in 0..take_header(reply)? / 2 {
            let name = take_string(reply)?;
            // A number or a null is passed over.
            let value = take_string(reply);
            match name {
                b"name" => is_wanted = value == Some(group),
                b"last-delivered-id" if is_wanted => return StreamId::parse(value?, 0),
                _ => {}
            }
        }
    }
    None
}
