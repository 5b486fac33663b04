//! Partial reads and edits. Spans and splices pass on to the inner engine, moved behind the header.

use std::sync::Arc;

use ferrokit_engine::{
    CommitTicket, Edit, EditBatch, EditValue, Entry, ErrorKind, KeyEdit, KeyspaceId, Parts,
    ReadOptions, Result, Seen, Span, Splices, Update, WriteOptions, Written,
};

use crate::commit::{CommitContext, KeyWrite, NewValue};
use crate::core::{Core, NewestVersion};
use crate::keyspaces::inner_keyspace;
use crate::record::{HEADER_BYTES, HEADER_SPAN, Header};

/// The spans of a stored record that have its header and these spans of its value.
pub(crate) fn inner_spans(spans: &[Span]) -> Vec<Span> {
    std::iter::once(HEADER_SPAN).chain(spans.iter().map(|span| span.behind(HEADER_BYTES))).collect()
}

/// The edit of a stored record that replaces its header and edits its value.
pub(crate) fn inner_edit(header: &Header, splices: Splices<'_>) -> Edit {
    let (mut edit, mut encoded) = (Edit::new(), Vec::new());
    header.encode(&[], &mut encoded);
    edit.write(0, &encoded);
    for splice in splices.iter() {
        edit.splice(HEADER_BYTES + splice.offset, splice.removed, splice.inserted);
    }
    edit
}

impl Core {
    /// Visits the newest version of a key if it is present, and removes it if it is dead.
    pub(crate) async fn read_parts(
        &self,
        physical: u32,
        key: &[u8],
        inner_spans: &[Span],
        options: &ReadOptions,
        mut visit: impl FnMut(Header, Parts<'_>) + Send,
    ) -> Result<Seen> {
        let mut is_live = None;
        let mut decode = |stored: Parts<'_>| {
            is_live = Some(Header::decode_parts(stored).map(|(header, parts)| {
                let is_live = self.is_live(physical, key, &header, self.now());
                match is_live {
                    true => visit(header, parts),
                    false => self.found_dead(physical, key, &header),
                }
                is_live
            }));
        };
        let keyspace = inner_keyspace(physical);
        let seen =
            self.inner.get_parts_with(keyspace, key, inner_spans, options, &mut decode).await?;
        if is_live.transpose().map_err(|error| error.with_key(key))? == Some(false) {
            self.remove_dead(1).await;
            return Ok(Seen { found: 0, ..seen });
        }
        Ok(seen)
    }

    pub(crate) async fn edit(
        self: &Arc<Self>,
        keyspace: KeyspaceId,
        key: &[u8],
        spans: &[Span],
        options: WriteOptions,
        change: &mut EditValue<'_>,
    ) -> Result<Written> {
        let spans = inner_spans(spans);
        match self.try_edit(keyspace, key, &spans, options, change).await {
            // The version expired after it was read, and a reader removed it: that takes no stripe.
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.try_edit(keyspace, key, &spans, options, change).await
            }
            written => written,
        }
    }

    async fn try_edit(
        self: &Arc<Self>,
        keyspace: KeyspaceId,
        key: &[u8],
        inner_spans: &[Span],
        options: WriteOptions,
        change: &mut EditValue<'_>,
    ) -> Result<Written> {
        let shared = self.lock_shared().await;
        let physical = self.physical(keyspace);
        let stripes = self.lock([(physical.id, key)].into_iter()).await?;
        let (mut edit, mut whole, mut current) = (Edit::new(), Vec::new(), None);
        let visit = |header, parts: Parts<'_>| {
            current = Some((Some(header), parts.value_len(), change(Some(parts), &mut edit)));
        };
        let seen =
            self.read_parts(physical.id, key, inner_spans, &ReadOptions::APPLIED, visit).await?;
        let (header, len, update) = current.unwrap_or_else(|| (None, 0, change(None, &mut edit)));
        let existed = Some(header.is_some());
        let value = match update {
            Update::Keep => {
                drop((stripes, shared));
                let ticket = self.complete(options.completion, seen.ticket).await?;
                return Ok(Written { existed, sequence: None, ticket });
            }
            Update::Delete => None,
            Update::Put { expire_at } => {
                self.capabilities.check_edit("edit", key, edit.splices(), len)?;
                if header.is_some() {
                    Some((NewValue::Edited(edit.splices()), expire_at))
                } else {
                    edit.splices().apply(&mut whole);
                    Some((NewValue::Whole(&whole), expire_at))
                }
            }
        };
        let newest = header.map(|header| vec![Some(NewestVersion { header, record: Vec::new() })]);
        let context =
            CommitContext { shared, stripes, newest, unchanged: Vec::new(), reader: None };
        let key_write = KeyWrite { physical, key, value };
        let written = self.commit("edit", &[key_write], context, &options).await?;
        let ticket = self.complete(options.completion, written.ticket.join(seen.ticket)).await?;
        Ok(Written { existed, ticket, ..written })
    }

    /// Checks the edits of a batch whose stripes are held, and whose other writes have `bytes`.
    pub(crate) async fn check_edits(
        &self,
        edits: &[KeyEdit<'_>],
        mut bytes: usize,
    ) -> Result<CommitTicket> {
        let mut ticket = CommitTicket::NONE;
        for edit in edits {
            let (physical, key, mut len) = (self.physical(edit.keyspace).id, edit.key, None);
            let visit = |_, parts: Parts<'_>| len = Some(parts.value_len());
            let read = self.read_parts(physical, key, &[HEADER_SPAN], &ReadOptions::APPLIED, visit);
            ticket = ticket.join(read.await?.ticket);
            let len = len.ok_or_else(|| edit.absent())?;
            bytes += key.len()
                + self.capabilities.check_edit("write_edits", key, edit.splices, len)?.len;
            self.capabilities.check_batch_bytes("write_edits", bytes)?;
        }
        Ok(ticket)
    }

    /// Writes a batch that may have edits, in the cheapest way that the inner engine has.
    pub(crate) async fn write_inner_edits(
        &self,
        batch: &EditBatch,
        options: &WriteOptions,
    ) -> Result<CommitTicket> {
        let Some(first) = batch.edits().next() else {
            return self.write_inner(&batch.writes, options).await;
        };
        if batch.edits().len() == 1 && batch.writes.is_empty() {
            return self.edit_inner(first, options).await;
        }
        if let Some(inner) = self.inner.as_edit_batches() {
            return Ok(inner.write_edits(batch, options).await?.ticket);
        }
        let mut whole = batch.writes.clone();
        for edit in batch.edits() {
            let mut record = None;
            let mut copy = |entry: Entry<'_>| record = Some(entry.value.to_vec());
            self.inner.get_with(edit.keyspace, edit.key, &ReadOptions::APPLIED, &mut copy).await?;
            let mut record = record.ok_or_else(|| edit.absent())?;
            edit.splices.apply(&mut record);
            whole.put(edit.keyspace, edit.key, &record, None);
        }
        self.write_inner(&whole, options).await
    }

    async fn edit_inner(&self, edit: KeyEdit<'_>, options: &WriteOptions) -> Result<CommitTicket> {
        let mut change = |stored: Option<Parts<'_>>, out: &mut Edit| {
            out.extend(edit.splices);
            stored.map_or(Update::Keep, |_| Update::Put { expire_at: None })
        };
        let written =
            self.inner.edit(edit.keyspace, edit.key, &[HEADER_SPAN], options, &mut change).await?;
        if written.existed == Some(false) { Err(edit.absent()) } else { Ok(written.ticket) }
    }
}
