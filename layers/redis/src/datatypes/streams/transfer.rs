//! Builds and reads a stream piece by piece, for files. Neither its entries nor its pending entries
//! need to fit into memory.

use ferrokit_protocol::refusal::Result;

use super::PENDING;
use super::contents::{ConsumerContents, GroupContents};
use super::directory::{Consumer, Group, Owner};
use super::entries::{self, StreamEntry, VisitEntries};
use super::pending::{self, Cursor, Delivery, Pending};
use super::state::State;
use crate::collection::{Collection, Deque, End};
use crate::layout::stream_id::StreamId;

/// The ids and counters of a stream.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counters {
    pub(crate) len: usize,
    pub(crate) first_id: StreamId,
    pub(crate) last_id: StreamId,
    pub(crate) max_deleted_id: StreamId,
    pub(crate) entries_added: u64,
}

impl Counters {
    pub(crate) fn of(stream: &Collection<'_>) -> Result<Self> {
        let State { first_id, last_id, max_deleted_id, entries_added, .. } = State::of(stream)?;
        Ok(Self { len: Deque::len(stream), first_id, last_id, max_deleted_id, entries_added })
    }

    /// Gives these to a stream that has its entries.
    pub(crate) fn save(self, stream: &mut Collection<'_>) -> Result<()> {
        let Self { last_id, max_deleted_id, entries_added, .. } = self;
        State { last_id, max_deleted_id, entries_added, ..State::of(stream)? }.save(stream);
        Ok(())
    }
}

/// Appends entries whose ids ascend, and are above all others.
pub(crate) async fn append(stream: &mut Collection<'_>, added: &[StreamEntry]) -> Result<()> {
    let mut state = State::of(stream)?;
    let mut fields = Vec::<(&[u8], &[u8])>::new();
    for entry in added {
        fields.clear();
        fields.extend(entry.fields.iter().map(|(name, value)| (name.as_slice(), value.as_slice())));
        entries::append(stream, &mut state, entry.id, &fields).await?;
    }
    state.save(stream);
    Ok(())
}

/// Visits all entries, from the oldest on.
pub(crate) async fn for_each_entry(
    stream: &mut Collection<'_>,
    visit: &mut VisitEntries<'_>,
) -> Result<()> {
    entries::visit_ranks(stream, 0..Deque::len(stream), End::Front, visit).await
}

/// A group of a stream, or one of its consumers.
#[derive(Clone, Copy)]
pub(crate) struct Holder {
    group: Owner,
    owner: Owner,
}

impl Holder {
    /// Adds a group without consumers. `None` if its name is taken.
    pub(crate) async fn add_group(
        stream: &mut Collection<'_>,
        contents: &GroupContents,
    ) -> Result<Option<Self>> {
        if Group::find(stream, &contents.name).await?.is_some() {
            return Ok(None);
        }
        let GroupContents { last_id, entries_read, .. } = *contents;
        let owner = Owner::allocate(stream)?;
        Group { owner, last_id, entries_read }.save(stream, &contents.name).await?;
        Ok(Some(Self { group: owner, owner }))
    }

    /// Finds a consumer of this group.
    pub(crate) async fn consumer(
        self,
        stream: &mut Collection<'_>,
        name: &[u8],
    ) -> Result<Option<Self>> {
        let found = Consumer::find(stream, self.group, name).await?;
        Ok(found.map(|consumer| Self { owner: consumer.owner, ..self }))
    }

    /// Adds a consumer without pending entries to this group, which has none of that name.
    pub(crate) async fn add_consumer(
        self,
        stream: &mut Collection<'_>,
        contents: &ConsumerContents,
    ) -> Result<Self> {
        let ConsumerContents { seen_at, active_at, .. } = *contents;
        let owner = Consumer::register(stream, &contents.name).await?;
        Consumer { owner, seen_at, active_at }.save(stream, self.group, &contents.name).await?;
        Ok(Self { owner, ..self })
    }

    /// Adds a pending entry to this group. It must be [taken](Self::take) before the commit.
    pub(crate) async fn add_pending(
        self,
        stream: &mut Collection<'_>,
        delivery: Delivery,
    ) -> Result<()> {
        // The group stands for the consumer until that is known.
        let pending = Pending::new(self.group, delivery);
        // As its own predecessor, it gets no key of a consumer.
        pending.save(stream, self.group, Some(pending)).await
    }

    /// Gives a pending entry to this consumer, or releases it if this is a group. Returns `false`
    /// unless it was waiting for that.
    pub(crate) async fn take(self, stream: &mut Collection<'_>, id: StreamId) -> Result<bool> {
        let found = Pending::find(stream, self.group, id).await?;
        let Some(pending) = found.filter(|it| it.consumer == self.group) else { return Ok(false) };
        let taken = match self.owner == self.group {
            true => Pending::released(id, pending.delivery.count),
            false => Pending::new(self.owner, pending.delivery),
        };
        taken.save(stream, self.group, None).await?;
        Ok(true)
    }

    /// Returns the groups, without their consumers.
    pub(crate) async fn groups(stream: &mut Collection<'_>) -> Result<Vec<(GroupContents, Self)>> {
        let describe = |(name, Group { owner, last_id, entries_read })| {
            let contents = GroupContents { name, last_id, entries_read, consumers: Vec::new() };
            (contents, Self { group: owner, owner })
        };
        Ok(Group::all(stream).await?.into_iter().map(describe).collect())
    }

    /// Returns the consumers of this group, without their pending entries.
    pub(crate) async fn consumers(
        self,
        stream: &mut Collection<'_>,
    ) -> Result<Vec<(ConsumerContents, Self)>> {
        let describe = |(name, Consumer { owner, seen_at, active_at })| {
            let contents = ConsumerContents { name, seen_at, active_at, pending: Vec::new() };
            (contents, Self { owner, ..self })
        };
        Ok(Consumer::all(stream, self.group).await?.into_iter().map(describe).collect())
    }

    /// Returns the released entries of this group, in the order of their release.
    pub(crate) async fn released(self, stream: &mut Collection<'_>) -> Result<Vec<Delivery>> {
        pending::released(stream, self.group).await
    }

    pub(crate) async fn pending_count(self, stream: &mut Collection<'_>) -> Result<usize> {
        Ok(self.owner.ranks(stream, PENDING).await?.len())
    }

    /// Visits the pending entries, in the order of their ids.
    pub(crate) async fn for_each_pending(
        self,
        stream: &mut Collection<'_>,
        visit: &mut (dyn FnMut(Delivery) + Send),
    ) -> Result<()> {
        let mut cursor = Cursor::new(self.group, self.owner, StreamId::MIN);
        while let Some(pending) = cursor.next(stream).await? {
            visit(pending.delivery);
            stream.drop_read_pages();
        }
        Ok(())
    }
}
