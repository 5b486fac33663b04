//! The entries that tell consumers of a move. They bypass the journal, because they must precede the
//! records that wait there.

use super::entry::{EntryFields, Place};
use crate::concurrency::Boxed;
use crate::datatypes::streams::feed::Appender;
use crate::db::Db;
use crate::layout::changes::{Changes, Item, Op, Subject};
use crate::layout::feeds::{Feed, WhenFull};
use crate::layout::journal::damaged;
use crate::layout::stream_id::StreamId;
use crate::layout::value::Type;

/// An entry of another part. No later one there concerns the slots of the marker that names it.
#[derive(Debug, Clone)]
pub(super) struct Parent {
    pub(super) part: Vec<u8>,
    pub(super) id: StreamId,
}

#[derive(Debug, Clone)]
pub(super) enum Marker {
    /// From here on the part has the changes of these slots.
    SlotsIn { slots: String, parent: Option<Parent> },
    /// No part has the earlier changes of these slots. Consumers forget their keys.
    Reset { slots: String },
    /// The part gets no further entry.
    End,
}

impl Marker {
    fn encode(&self, feed: &Feed) -> Vec<u8> {
        let mut out = Vec::new();
        let subject = |op| Subject::new(op, feed.database, &[]);
        match self {
            Self::SlotsIn { slots, parent } => {
                let id = parent.as_ref().map(|it| it.id.to_string());
                let mut items = vec![Item::Note(b"slots", slots.as_bytes())];
                items.extend(parent.iter().map(|it| Item::Note(b"parent", &it.part)));
                items.extend(id.iter().map(|id| Item::Note(b"parent_id", id.as_bytes())));
                subject(Op::Marker).push(&mut out, "slots-in", &items);
            }
            Self::Reset { slots } => {
                let items = [Item::cause("assigned"), Item::Note(b"slots", slots.as_bytes())];
                subject(Op::Truncate).push(&mut out, "flushdb", &items);
            }
            Self::End => subject(Op::Marker).push(&mut out, "part-end", &[]),
        }
        out
    }

    /// The ids of a key rise across a move, even if the clock of the new owner is behind.
    fn earliest_millis(&self) -> u64 {
        match self {
            Self::SlotsIn { parent: Some(parent), .. } => parent.id.millis.saturating_add(1),
            _ => 0,
        }
    }
}

/// Appends markers to a part of a feed. It creates an absent part.
pub(super) fn append<'a>(
    db: &'a mut Db<'_>,
    feed: &'a Feed,
    part: &'a [u8],
    markers: &'a [Marker],
) -> Boxed<'a, ()> {
    Box::pin(async move {
        let time = db.store.now();
        let mut stream = db.write_collection(part, Type::Stream).await?;
        let mut appender = Appender::new(&mut stream)?;
        let mut buffer = Vec::new();
        for marker in markers {
            let encoded = marker.encode(feed);
            let change = Changes::new(&encoded).next().ok_or_else(damaged)?;
            let place = Place { time, transaction: 0, sequence: appender.entries_added() + 1 };
            let fields = EntryFields::new(&mut buffer, &change, place, false);
            appender.append(time.0.max(marker.earliest_millis()), &fields.pairs()).await?;
        }
        appender.trim(feed.options.max_len, feed.options.when_full == WhenFull::Refuse).await?;
        appender.commit().await
    })
}
