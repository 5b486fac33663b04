//! Reads the log, for a link and after a start.

use std::ops::Range;

use ferrokit_engine::UnixMillis;
use ferrokit_primitives::leb128;
use ferrokit_redis::{Result, Store};

use super::Log;
use super::format::{BOUNDS_KEY, Place, RING_ENTRIES, damaged, entry_key, read_entry};
use super::window::{Loose, Segment, Window};

/// The most commits of one read, and so of a segment.
pub(super) const READ_COMMITS_MAX: usize = 1024;
/// The most bytes of one read, unless it has one commit.
pub(super) const READ_BYTES_MAX: usize = 256 << 10;

/// Consecutive commits of a [`Log`].
#[derive(Debug, Default)]
pub struct Commits {
    /// Their numbers. They begin later than was asked if the log does not reach back.
    pub numbers: Range<u64>,
    /// Each commit after its length in LEB128. One that has failed is empty.
    pub bytes: Vec<u8>,
}

impl Commits {
    /// The commits that have taken effect.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = self.bytes.as_slice();
        std::iter::from_fn(move || leb128::take_bytes(&mut rest)).filter(|it| !it.is_empty())
    }
}

impl Log {
    /// Returns up to 256 KiB of commits from a number on, or one longer commit. It stops before a
    /// commit that is under way.
    pub async fn read(&self, store: &Store, from: u64) -> Result<Commits> {
        let _still = self.moving.read().await;
        let from = from.max(self.first());
        let segment = self.window().segment_from(from).map(|it| it.numbers.clone());
        let Some(numbers) = segment else {
            return self.read_loose(store, from, READ_COMMITS_MAX, READ_BYTES_MAX).await;
        };
        let key = entry_key(numbers.start, Place::Segment);
        let (mut bytes, _) = read_entry(store, &key).await?.ok_or_else(damaged)?;
        let mut rest = bytes.as_slice();
        for _ in numbers.start..from {
            leb128::take_bytes(&mut rest).ok_or_else(damaged)?;
        }
        bytes.drain(..bytes.len() - rest.len());
        Ok(Commits { numbers: from..numbers.end, bytes })
    }

    pub(super) async fn read_loose(
        &self,
        store: &Store,
        from: u64,
        count_max: usize,
        bytes_max: usize,
    ) -> Result<Commits> {
        let mut taken = Vec::new();
        let mut len = 0;
        for loose in self.window().ended_from(from).take(count_max) {
            if len > 0 && len + loose.len > bytes_max {
                break;
            }
            len += leb128::len(loose.len as u64) + loose.len;
            taken.push(loose.clone());
        }
        let mut bytes = Vec::with_capacity(len);
        for (number, loose) in (from..).zip(&taken) {
            match (&loose.held, loose.place) {
                (Some(commit), _) => leb128::push_bytes(&mut bytes, commit),
                (None, None) => leb128::push_bytes(&mut bytes, &[]),
                (None, Some(place)) => {
                    let commit = read_commit(store, number, place).await?.map(|it| it.0);
                    leb128::push_bytes(&mut bytes, &commit.unwrap_or_default());
                }
            }
        }
        Ok(Commits { numbers: from..from + taken.len() as u64, bytes })
    }
}

async fn read_commit(
    store: &Store,
    number: u64,
    place: Place,
) -> Result<Option<(Vec<u8>, UnixMillis)>> {
    let entry = read_entry(store, &entry_key(number, place)).await?;
    let entry = entry.filter(|(_, [found, _])| *found == number);
    Ok(entry.map(|(commit, [_, time])| (commit, UnixMillis(time))))
}

pub(super) async fn recover(store: &Store) -> Result<Window> {
    let mut window = Window::default();
    let (_, [mut start, packed]) = read_entry(store, BOUNDS_KEY).await?.unwrap_or_default();
    while start < packed {
        let entry = read_entry(store, &entry_key(start, Place::Segment)).await?;
        let entry = entry.filter(|(_, [end, _])| (start + 1..=packed).contains(end));
        let (commits, [end, time]) = entry.ok_or_else(damaged)?;
        let time = UnixMillis(time);
        window.push_segment(Segment { numbers: start..end, time, len: commits.len() });
        start = end;
    }
    window.packed = packed;
    recover_loose(store, &mut window).await?;
    Ok(window)
}

/// Commits that have failed leave gaps. One as long as the ring counts as the end: the merge that
/// follows each start sends whatever lay behind it.
async fn recover_loose(store: &Store, window: &mut Window) -> Result<()> {
    let mut number = window.packed;
    while number < window.next() + RING_ENTRIES {
        for place in [Place::Ring, Place::Alone] {
            let Some((commit, time)) = read_commit(store, number, place).await? else { continue };
            let failed = Loose { time, has_ended: true, place: None, len: 0, held: None };
            window.loose.resize((number - window.packed) as usize, failed.clone());
            window.loose.push_back(Loose { place: Some(place), len: commit.len(), ..failed });
            window.loose_bytes += commit.len();
            break;
        }
        number += 1;
    }
    Ok(())
}
