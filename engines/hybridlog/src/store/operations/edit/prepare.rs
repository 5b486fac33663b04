//! The first step of an [edit](super): making its records ready for a change in place.

use std::ops::Range;

use ferrokit_engine::{Capabilities, EditEffect, KeyEdit, Result, Splices};
use smallvec::SmallVec;

use super::Present;
use crate::address::LogicalAddress;
use crate::epoch::Guard;
use crate::index::table::Access;
use crate::interrupt::{Attempt, Gathered, Interrupt};
use crate::journal::Change;
use crate::keyspaces::{PhysicalKeyspace, pieces_of};
use crate::log::Purpose;
use crate::log::record::{Blueprint, Latched};
use crate::store::operations::chain::{Found, Lookup};
use crate::store::operations::long::{Manifest, Unlinked, damaged};
use crate::store::operations::scratch::Scratch;
use crate::store::operations::write::{Stored, WriteTarget, blueprint};
use crate::store::{Name, Store};

/// A value of more than so many pieces is cut up when an edit has to move it. From then on, only
/// the pieces that are touched move or come from the disk.
const UNCUT_PIECES_MAX: usize = 4;

/// The numbers and addresses of the pieces that an edit writes into. Most edits need one.
pub(super) type Pieces = SmallVec<[(u32, LogicalAddress); 2]>;

/// An edit whose records are mutable and have room.
pub(crate) struct PreparedEdit<'g> {
    pub(crate) name: Name<'g>,
    pub(super) effect: EditEffect,
    pub(super) edit: KeyEdit<'g>,
    pub(super) physical: &'g PhysicalKeyspace,
    pub(super) found: Found<'g>,
    /// The version of the key's record that the edit was prepared for.
    pub(super) version: u64,
    pub(super) way: Way<'g>,
    /// The edited value, if the journal gets that instead of the splices.
    pub(super) logged_value: Option<Vec<u8>>,
}

/// How an edit is applied.
pub(super) enum Way<'g> {
    /// The key's record holds the value.
    InRecord,
    /// The edit writes into these pieces, by ascending number.
    InPieces(Manifest, Pieces),
    /// The edit moves bytes of a long value, or writes too many. Its result has new pieces.
    NewPieces(&'g Unlinked),
    /// The new expiry has passed.
    Removal,
}

impl PreparedEdit<'_> {
    /// Returns what the journal gets.
    pub(crate) fn change(&self) -> Change<'_> {
        let KeyEdit { keyspace, key, expire_at, .. } = self.edit;
        match (&self.way, &self.logged_value) {
            (Way::Removal, _) => Change::Delete { keyspace, key },
            (_, Some(value)) => Change::Put { keyspace, key, value, expire_at },
            (_, None) => Change::Edit(self.edit),
        }
    }

    /// Returns the words that have to be mutable together.
    pub(crate) fn words(&self) -> u64 {
        let pieces = match &self.way {
            Way::InPieces(manifest, pieces) => {
                pieces.len() * manifest.piece_bytes.min(2 * self.effect.len) / 8
            }
            _ => 0,
        };
        (self.found.record.size_words() + pieces) as u64
    }
}

impl Present<'_> {
    /// Returns the value's length, and its manifest if it is long.
    pub(super) fn shape(&self) -> Result<(usize, Option<Manifest>)> {
        let (len, manifest) = match self {
            Self::InMemory(_, latched) => (latched.value_len(), Manifest::of(latched)?),
            Self::OnDisk(_, _, old) => {
                (old.value.len(), old.is_long.then(|| Manifest::parse(&old.value)).transpose()?)
            }
        };
        Ok((manifest.map_or(len, |manifest| manifest.len), manifest))
    }
}

/// Whether splices take less of the journal than their result. Otherwise it gets the result, whose
/// replay needs no read.
#[inline]
pub(super) fn are_shorter(splices: Splices<'_>, effect: EditEffect) -> bool {
    splices.as_bytes().len() < effect.len
}

impl Store {
    /// Returns `None` if the key's record has moved, so that the caller must search again.
    pub(super) fn prepare_edit<'g>(
        &'g self,
        guard: &Guard<'_>,
        target: &WriteTarget<'g>,
        limits: &Capabilities,
        present: Present<'g>,
        edit: KeyEdit<'g>,
    ) -> Attempt<Option<(PreparedEdit<'g>, Latched<'g>)>> {
        let (len, manifest) = present.shape()?;
        let effect = limits.check_edit(target.intent.operation, edit.key, edit.splices, len)?;
        let is_removal = self.is_past(edit.expire_at);
        if !is_removal {
            self.check_device_space()?;
        }
        let room = if manifest.is_some() || is_removal { 0 } else { effect.len };
        let expire_at = edit.expire_at.map_or(0, |at| at.0);
        let (found, latched) = match present {
            Present::InMemory(found, latched)
                if self.log.is_mutable(found.address) && latched.fits(room, expire_at) =>
            {
                (found, latched)
            }
            other => {
                return self.move_for_edit(guard, target, other, room, expire_at).map(|()| None);
            }
        };
        let edited_value = || -> Attempt<Vec<u8>> {
            let mut value = Vec::new();
            let copied = latched.copy_value(&mut value);
            self.resolve(target.answers, target.name.physical, copied, &mut value, 0)?;
            edit.splices.apply(&mut value);
            Ok(value)
        };
        let way = match manifest {
            _ if is_removal => Way::Removal,
            None => Way::InRecord,
            // An operation with a claim never waits for one, so no two wait for each other.
            Some(Manifest { id, .. })
                if self.long_values.readers.is_claimed(id) && !target.answers.has_claims() =>
            {
                return Err(Interrupt::Claimed { id });
            }
            Some(manifest) => match self.touched_pieces(manifest, edit.splices, effect) {
                Some(pieces) => Way::InPieces(
                    manifest,
                    self.prepare_pieces(guard, target, manifest, effect.len, pieces)?,
                ),
                None => Way::NewPieces(target.pieces_for(&mut edited_value()?)?),
            },
        };
        let logs_value = target.journal.is_some()
            && !(self.may_log_splices() && are_shorter(edit.splices, effect));
        let prepared = PreparedEdit {
            logged_value: logs_value.then(edited_value).transpose()?,
            name: target.name,
            effect,
            physical: target.physical,
            version: latched.version(),
            edit,
            found,
            way,
        };
        Ok(Some((prepared, latched)))
    }

    /// Whether the journal may get splices instead of their result. After an unlogged write, a replay
    /// might not have the value that they apply to.
    pub(crate) fn may_log_splices(&self) -> bool {
        self.on_disk().is_some_and(|disk| {
            !disk.journal.core().logs_whole_values() && !disk.tiers.unlogged.may_exist()
        })
    }

    /// Moves a key's record to the tail, with room for a value and for an expiry.
    #[inline(never)]
    fn move_for_edit(
        &self,
        guard: &Guard<'_>,
        target: &WriteTarget<'_>,
        present: Present<'_>,
        room: usize,
        expire_at: u64,
    ) -> Attempt<()> {
        let name = &target.name;
        let mut value = Scratch::take();
        let (old, counted) = match &present {
            Present::InMemory(found, latched) => {
                (latched.copy_value(&mut value), self.census.of_latched(found.address, latched))
            }
            Present::OnDisk(_, answer, old) => {
                value.extend_from_slice(&old.value);
                (old.copied(), self.census.of_cold(Some(answer)))
            }
        };
        let uncut_max =
            self.sizes.record_value_bytes.min(UNCUT_PIECES_MAX * self.piece_bytes(name.key));
        let is_cut = !old.is_long && room.max(value.len()) > uncut_max;
        let pieces = is_cut.then(|| self.write_pieces_now(guard, name, &value)).transpose()?;
        let stored = pieces
            .as_ref()
            .map_or(Stored { bytes: &value, is_long: old.is_long }, Unlinked::stored);
        let room = if stored.is_long { 0 } else { room };
        let plan = Blueprint {
            has_room_for_expiry: expire_at != 0,
            ..blueprint(name, stored, old.expire_at, room)
        };
        // Room in proportion to the length makes appends cost a constant on average.
        let slack = if room > value.len() { room * self.sizes.slack_percent / 100 } else { 0 };
        let old_pieces = Manifest::words_of(Stored { bytes: &value, is_long: old.is_long });
        let old_words = self
            .move_record_of(name, present, &self.with_slack(plan, slack))
            .map_err(|it| it.needing(value.len() as u64 / 4))?;
        if old.expire_at != 0 {
            self.newly_dead(old.expire_at, old_words + old_pieces);
        }
        pieces.iter().for_each(Unlinked::set_linked);
        self.census.exchange(target.physical, counted, self.census.of_new(&plan));
        Ok(())
    }

    /// Links `plan` in place of a record with the same value. Returns the old record's words.
    fn move_record_of(
        &self,
        name: &Name<'_>,
        old: Present<'_>,
        plan: &Blueprint<'_>,
    ) -> Attempt<usize> {
        match old {
            Present::InMemory(found, latched) => {
                self.relocate(&found, latched, plan, Purpose::Write)?;
                Ok(found.record.size_words())
            }
            Present::OnDisk(cold, answer, old) => {
                self.insert_over(&cold, Some(answer.link), plan, Purpose::Write, None)?
                    .ok_or(Interrupt::Again)?;
                self.count_cold_dead_words(old.words(name));
                Ok(old.words(name))
            }
        }
    }

    /// Returns the pieces that an edit writes into or adds, without addresses. Returns `None` if it
    /// moves bytes, or if the pieces take more than a page.
    fn touched_pieces(
        &self,
        manifest: Manifest,
        splices: Splices<'_>,
        effect: EditEffect,
    ) -> Option<Pieces> {
        let written = splices.iter().map(|it| it.offset..it.offset + it.inserted.len());
        let added: Range<usize> = manifest.len..effect.len;
        let mut pieces = effect.only_writes.then(Pieces::new)?;
        for range in written.chain(std::iter::once(added)) {
            manifest.pieces_in(range).for_each(|(it, _)| pieces.push((it, LogicalAddress::NULL)));
        }
        pieces.sort_unstable();
        pieces.dedup();
        (pieces.len() * manifest.piece_bytes <= self.log.page_words() * 8).then_some(pieces)
    }

    /// Makes the pieces mutable and long enough, and fills in their addresses.
    fn prepare_pieces(
        &self,
        guard: &Guard<'_>,
        target: &WriteTarget<'_>,
        manifest: Manifest,
        new_len: usize,
        mut pieces: Pieces,
    ) -> Attempt<Pieces> {
        let words = (pieces.len() * manifest.piece_bytes / 8) as u64;
        let mut gathered = Gathered::default();
        for (number, address) in &mut pieces {
            let prepared = self.prepare_piece(guard, target, manifest, new_len, *number);
            *address = gathered.add(prepared).map_err(|it| it.needing(words))?.unwrap_or(*address);
        }
        gathered.finish().map(|()| pieces)
    }

    fn prepare_piece(
        &self,
        guard: &Guard<'_>,
        target: &WriteTarget<'_>,
        manifest: Manifest,
        new_len: usize,
        number: u32,
    ) -> Attempt<LogicalAddress> {
        let key = manifest.key(number);
        let owner = target.name.key;
        let name = self.name(pieces_of(target.name.physical), &key);
        let is_added = number >= manifest.pieces();
        let edited = Manifest { len: new_len, ..manifest };
        loop {
            let mut piece = Vec::new();
            let old = match self.find(self.table_for(&name, guard)?, &name, Access::Shared)? {
                Lookup::Found(found)
                    if self.log.is_mutable(found.address)
                        && found.record.takes_edits_of(edited.record_len(number, owner)) =>
                {
                    return Ok(found.address);
                }
                Lookup::Found(found) => {
                    let latched = found.record.latch().ok_or(Interrupt::Again)?;
                    latched.copy_value(&mut piece);
                    Present::InMemory(found, latched)
                }
                // An interrupted edit may have left this piece on disk. It has only zeros, too.
                Lookup::Absent(_) | Lookup::Cold(_) if is_added => {
                    self.put_piece(guard, &name, &edited.filled_up(number, piece, owner))?;
                    continue;
                }
                Lookup::Absent(_) => return Err(damaged().into()),
                Lookup::Cold(cold) => {
                    let answer = target.answers.require(&cold, &name)?;
                    let old = answer.value.as_ref().ok_or_else(damaged)?;
                    piece.extend_from_slice(&old.value);
                    Present::OnDisk(cold, answer, old)
                }
            };
            let piece = edited.filled_up(number, piece, owner);
            self.move_record_of(&name, old, &blueprint(&name, piece[..].into(), 0, 0))?;
        }
    }
}
