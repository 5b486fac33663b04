//! Checks that a destination is this store's, and finds the place at which a new timeline begins.

use std::sync::Arc;

use ferrokit_engine::{ChangePosition, Error, ErrorKind, LogHistory, Result, UnixMillis};
use ferrokit_primitives::lock;

use super::shared::{Connection, Shared, stopped};
use crate::catalog::{Catalog, END_OF_TIME};
use crate::names::{TimelineId, TimelineName};
use crate::objects::{Objects, Owner};

/// If the clock is set back by more, a new timeline begins. A smaller step is bridged: the writes
/// keep the time that was reached.
pub(super) const CLOCK_STEP_MS_MAX: u64 = 60_000;

/// Opens and lists the destination. An empty one becomes this store's.
pub(super) fn connect(shared: &Shared) -> Result<(Arc<Connection>, Catalog)> {
    let objects = shared.archive.open(&shared.host, shared.keys.clone())?;
    let catalog = objects.catalog()?;
    let known_id = shared.files.archive_id()?;
    // A timeline of this store proves whose archive it is, if the owner's object has vanished.
    let has_own_timeline =
        shared.files.timeline()?.is_some_and(|id| catalog.timelines.contains_key(&id));
    let is_orphaned = catalog.owners.is_empty() && has_own_timeline;
    let found = if is_orphaned { None } else { objects.owner(&catalog)? };
    let owner = match found {
        Some(owner) if known_id == Some(owner.id) => owner,
        Some(owner) => {
            check_descent(shared, &objects, &catalog)?;
            shared.files.set_archive_id(owner.id)?;
            owner
        }
        None => {
            let random = &shared.host.env.random;
            let id = known_id.unwrap_or_else(|| random.next_u64());
            // First, because the upload may take effect even if it fails.
            shared.files.set_archive_id(id)?;
            let owner = Owner { id, seed: random.next_u64(), layers: shared.layers.clone() };
            objects.put_owner(&owner)?;
            owner
        }
    };
    if owner.layers != shared.layers {
        return Err(unrelated(&objects));
    }
    objects.remove_unfinished()?;
    Ok((Arc::new(Connection { objects, owner }), catalog))
}

/// A store without the archive's id may still be a copy of the archived one, such as a checkpoint.
fn check_descent(shared: &Shared, objects: &Objects, catalog: &Catalog) -> Result<()> {
    let history = history_of(shared)?;
    let mut beginnings = catalog.timelines.values().filter_map(|timeline| timeline.beginning);
    let is_related = beginnings.any(|it| history.contains(it.history, ChangePosition(0)));
    if is_related { Ok(()) } else { Err(unrelated(objects)) }
}

fn unrelated(objects: &Objects) -> Error {
    let message = "the archive belongs to another store: restore this one from it, or name an \
                   empty destination";
    Error::invalid("archive", message).with_file(objects.location())
}

fn history_of(shared: &Shared) -> Result<LogHistory> {
    shared.with_changes(|changes| changes.history().ok_or_else(stopped))
}

/// Returns the beginning of a timeline without a parent, at the end of the log.
pub(super) fn root(shared: &Shared, catalog: &Catalog) -> Result<TimelineName> {
    let last = catalog.timelines.keys().next_back().copied();
    Ok(TimelineName {
        id: TimelineId::after(last, shared.host.env.random.next_u64()),
        parent: None,
        from: shared.log_end()?,
        begins: shared.now(),
        history: history_of(shared)?.id,
    })
}

/// Returns the beginning of a timeline that continues the store's last one, if that is possible.
pub(super) fn continuation(shared: &Shared, catalog: &Catalog) -> Result<Option<TimelineName>> {
    let last = shared.files.timeline()?.and_then(|id| catalog.timelines.get(&id));
    let Some(last) = last else { return Ok(None) };
    let Some(parent) = last.beginning else { return Ok(None) };
    let end = last.segments.last().map_or(parent.from, |segment| segment.to);
    let after_end = |until: UnixMillis| UnixMillis(until.0.saturating_add(1));
    let mut begins = last.segments.last().map_or(parent.begins, |it| after_end(it.until));
    let history = history_of(shared)?;
    let mut from = end;
    if !history.contains(parent.history, ChangePosition(end)) {
        // A crash has lost writes that the archive has. They stay in the moments before it.
        let fork = history.forks.iter().find(|(id, _)| *id == parent.history);
        let Some((_, position)) = fork else { return Ok(None) };
        from = position.0;
        begins = begins.max(shared.started_at);
    }
    let is_clock_set_back = begins.0 > shared.now().0.saturating_add(CLOCK_STEP_MS_MAX);
    if is_clock_set_back || catalog.plan(parent.id, from, END_OF_TIME).is_err() {
        return Ok(None);
    }
    match move_feed(shared, from) {
        Err(error) if is_gap(&error) => return Ok(None),
        moved => moved?,
    }
    Ok(Some(TimelineName { parent: Some(parent.id), from, begins, ..root(shared, catalog)? }))
}

/// Makes the feed read, and keep, the log from a position on.
pub(super) fn move_feed(shared: &Shared, position: u64) -> Result<()> {
    let mut feed = lock(&shared.feed);
    let feed = feed.as_mut().ok_or_else(stopped)?;
    if feed.position().0 != position {
        let from = Some(ChangePosition(position));
        *feed = shared.with_changes(|it| shared.host.wait(it.subscribe_deltas(from)))?;
    }
    Ok(())
}

/// Returns whether an error of the feed means that the log will never have the next records.
pub(super) fn is_gap(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidArgument | ErrorKind::Corruption)
}
