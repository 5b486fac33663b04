//! A range's journal: how its leader writes the records of commits, and serves them.
//!
//! The records are changes of the commit's own entry, so every replica has them. A split or a merge
//! copies none. It begins new segments that name the old ones as their parents.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use ferrokit_cluster::wire::{decode, encode};
use ferrokit_proto::v1::Range;

use super::data;
use super::draft::Draft;
use super::leader::Leader;
use super::part::Keys;
use super::span::key_in;
use super::wire::{
    Change, Failure, JournalEntry, JournalPage, JournalRead, Outcome, Parent, RangeState, Response,
    Segment, Span,
};
use crate::journal::{self, Entry, Excerpt, JOURNAL, RecordKey, no_journal, not_kept};
use crate::lock;

impl Leader {
    /// Turns the records of a draft into changes. `floor` is the range's last timestamp before it.
    pub(super) fn file_records(&self, draft: &mut Draft, floor: u64) {
        let Some(records) = draft.records.take() else { return };
        // A commit without a record needs a segment too, or its timestamp would count as a gap.
        if records.is_empty() && draft.state.last_timestamp == floor {
            return;
        }
        let current = lock(&self.segments).get(&draft.state.segment).cloned();
        let mut segment = current.unwrap_or_else(|| self.new_segment(draft.state.span(), floor));
        let time_ms = self.context.store.clock.now().0;
        segment.written_ms = time_ms;
        for (timestamp, value) in records {
            // A part may be resolved late. No stream can ask for it then, and no trim would find it.
            if timestamp <= segment.floor {
                continue;
            }
            segment.serial += 1;
            segment.bytes += RecordKey::record_bytes(&value);
            let key = RecordKey { segment: segment.id, timestamp, serial: segment.serial, time_ms };
            draft.changes.push(Change { key: key_in(JOURNAL, &key.encode()), value: Some(value) });
        }
        draft.state.segment = segment.id;
        draft.segments.insert(segment.id, Some(segment));
    }

    /// Begins the segment of a span that comes from these ranges, and returns its id. If none of them
    /// has a segment, it returns 0.
    pub(super) fn succeed(
        &self,
        segments: &mut BTreeMap<u64, Option<Segment>>,
        span: &Span,
        ranges: &[&RangeState],
    ) -> u64 {
        let mut parents = Vec::new();
        let mut floor = 0;
        for &&RangeState { segment: id, ref span, last_timestamp, .. } in ranges {
            match id {
                0 => floor = floor.max(last_timestamp),
                _ => parents.push(Parent { id, span: span.clone(), last_timestamp }),
            }
        }
        if parents.is_empty() {
            return 0;
        }
        let segment = Segment { parents, ..self.new_segment(span, floor) };
        let id = segment.id;
        segments.insert(id, Some(segment));
        id
    }

    /// Refuses all cursors up to now. The inner result is the answer, and the outer one ends the leader.
    pub(super) async fn cut_journal(&self) -> Outcome<Outcome<()>> {
        // A read with a later timestamp waits for this turn.
        let turn = self.take_turn().await;
        let state = self.state();
        let last_timestamp = match self.context.timestamps.take(1, state.last_timestamp).await {
            Ok(timestamp) => timestamp,
            Err(failure) => return Ok(Err(failure)),
        };
        turn.commit(Draft::new(RangeState { segment: 0, last_timestamp, ..state })).await.map(Ok)
    }

    pub(super) async fn read_journal(&self, key: &Bytes, read: &JournalRead) -> Outcome {
        let context = &self.context;
        if !context.retention.is_on() {
            return Err(no_journal().into());
        }
        // Only a replica that no longer leads is erased, so the read index covers earlier erasures.
        let erasures = context.erasures.load(Ordering::SeqCst);
        let state = self.resolved_state(key, read).await?;
        let page = match if read.segment == 0 { state.segment } else { read.segment } {
            0 => (read.after >= state.last_timestamp)
                .then(|| JournalPage { through: read.until, ..JournalPage::default() }),
            segment => self.read_segment(segment, read).await?,
        };
        if context.erasures.load(Ordering::SeqCst) != erasures {
            return Err(Failure::no_leader());
        }
        let page = page.ok_or_else(|| not_kept(read.after))?;
        Ok(Response {
            value: Some(encode(&page)),
            range: Some(state.into()),
            ..Response::default()
        })
    }

    /// The range, once its segments have all commits up to the read's end. It waits as a scan at that
    /// timestamp does. A parent has had all its records since its successor began.
    async fn resolved_state(&self, key: &Bytes, read: &JournalRead) -> Outcome<RangeState> {
        let batch = self.pass_read_index().await?;
        #[cfg(test)]
        if super::simulation::planted::is(super::simulation::planted::Fault::JournalPassesLocks) {
            return Ok(self.state());
        }
        let keys = Keys::Many(read.span().clone());
        loop {
            {
                let view = lock(&self.view);
                view.state.check(view.state.span().contains(key))?;
                if read.segment != 0 || !view.locks.hold_up_read(&keys, batch) {
                    return Ok(view.state.clone());
                }
            }
            self.await_locks(&keys, batch).await?;
        }
    }

    /// `None` if records after the read's beginning are missing.
    async fn read_segment(&self, id: u64, read: &JournalRead) -> Outcome<Option<JournalPage>> {
        let store = &self.context.store;
        let JournalRead { after, until, .. } = *read;
        let (keyspace, keys) = read.span().engine_range();
        let excerpt = Excerpt { keyspace, range: Range::from(&keys), after, until };
        let (entries, through) = store.report(journal::read(&*store.engine, id, &excerpt).await)?;
        // The leader's own copy of the floor rises only after the records are gone.
        let stored = store.report(data::get(&*store.engine, &data::segment_key(id)).await)?;
        let segment = store.report(stored.map(decode::<Segment>).transpose())?;
        let Some(Segment { mut parents, .. }) = segment.filter(|it| it.floor <= after) else {
            return Ok(None);
        };
        parents.retain(|it| it.last_timestamp > after && it.span().overlaps(read.span()));
        let to_wire = |Entry { timestamp, time_ms, effects }| JournalEntry {
            timestamp,
            time_ms,
            effects: encode(&effects),
        };
        Ok(Some(JournalPage {
            entries: entries.into_iter().map(to_wire).collect(),
            through,
            parents,
        }))
    }

    fn new_segment(&self, span: &Span, floor: u64) -> Segment {
        Segment {
            id: self.context.random.next_u64().max(1),
            span: Some(span.detached()),
            floor,
            written_ms: self.context.store.clock.now().0,
            ..Segment::default()
        }
    }
}
