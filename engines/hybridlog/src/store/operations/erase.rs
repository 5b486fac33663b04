//! What a removal leaves: nothing without a disk, else a tombstone, in place of the record or before it.

use ferrokit_engine::CommitTicket;

use super::chain::{Append, Cold, Found};
use super::write::{Outcome, Site, behind, tombstone};
use crate::address::LogicalAddress;
use crate::index::entry::Entry;
use crate::index::table::{Access, Slot};
use crate::interrupt::{Attempt, Interrupt};
use crate::keyspaces::PhysicalKeyspace;
use crate::log::Purpose;
use crate::log::record::{End, Latched};
use crate::store::cold::answers::ColdKey;
use crate::store::{Name, Store};

/// What a tombstone is put before.
pub(crate) struct Before<'a> {
    /// The cold part of the chain.
    pub(crate) cold: &'a Cold<'a>,
    /// What is left of it, where that is known.
    pub(crate) link: Option<LogicalAddress>,
    /// What it says of the key, where that is known.
    pub(crate) old: Option<&'a ColdKey>,
}

/// Whether a key on disk is among the entries of its keyspace, as it is until it is removed, expired
/// or not; what is not known is as guessed.
pub(crate) fn is_counted(old: Option<&ColdKey>, guess: bool) -> bool {
    old.map_or(guess, |old| old.value.is_some())
}

impl Store {
    /// Removes a latched record's key: the record itself if there is no disk, else by a tombstone.
    pub(crate) fn erase(
        &self,
        site: &Site<'_>,
        found: &Found<'_>,
        latched: Latched<'_>,
        existed: bool,
    ) -> Attempt<Outcome> {
        self.with_append_of_delete(site, |append| {
            let ticket = self.erase_logged(&site.name, site.physical, found, latched, append)?;
            Outcome::linked(ticket, existed)
        })
    }

    /// As [`erase`](Self::erase), with `append` to log it; `None` if the chain is another by now.
    pub(crate) fn erase_logged(
        &self,
        name: &Name<'_>,
        physical: &PhysicalKeyspace,
        found: &Found<'_>,
        latched: Latched<'_>,
        append: Option<&Append<'_>>,
    ) -> Attempt<Option<CommitTicket>> {
        let log_it = || append.map_or(Ok(CommitTicket::NONE), |append| append());
        if latched.is_tombstone() {
            // What made it one may not have been logged.
            return Ok(Some(log_it()?));
        }
        let is_mutable = self.log.is_mutable(found.address);
        if self.tiers.is_none() {
            let ticket = log_it()?;
            self.remove(found, latched, physical);
            return Ok(Some(ticket));
        }
        // Even if nothing older is left: an index that is made from pages goes by what is in them.
        if is_mutable && latched.fits(0, 0) {
            let ticket = log_it()?;
            self.bury(found.address, latched, physical);
            return Ok(Some(ticket));
        }
        let plan = tombstone(name);
        let ticket = self.replace(found, latched, &plan, Purpose::Removal, append)?;
        if ticket.is_some() {
            physical.count_removed();
        }
        Ok(ticket)
    }

    /// Logs the removal of a key that is absent: what made it so may not have been logged, and an
    /// older put of it may. Its place in the log is that of a record which is linked for as long.
    pub(crate) fn log_absence(
        &self,
        site: &Site<'_>,
        place: Option<(Slot<'_>, Entry)>,
    ) -> Attempt<Outcome> {
        self.with_append_of_delete(site, |append| {
            let (Some(append), Some(journal)) = (append, site.journal) else {
                return Ok(Outcome::unchanged(false));
            };
            if self.tiers.as_ref().is_none_or(|tiers| !tiers.unlogged.may_exist()) {
                // The log knows. As any write, this one is durable when what came before it is.
                let ticket = CommitTicket::at(journal.log().end().0, site.intent.durability);
                return Ok(Outcome { existed: false, ticket });
            }
            let (slot, head) = match place {
                Some(place) => place,
                None => {
                    let begin = self.log.begin();
                    site.table.find_or_create(site.name.hash, Access::Shared, begin)?
                }
            };
            let plan = tombstone(&site.name);
            let publish = |address| slot.exchange(head, head.with_address(address));
            let linked = self.link(head.address(), &plan, Purpose::Removal, publish, append);
            if linked.is_err() && head.address() == LogicalAddress::NULL {
                // An entry without a record is not left behind.
                let _ = slot.exchange(head, Entry::FREE);
            }
            let Some((new, ticket)) = linked? else { return Err(Interrupt::Again) };
            new.end(End::Removed);
            Ok(Outcome { existed: false, ticket })
        })
    }

    /// Puts a tombstone before the cold part of a chain.
    pub(crate) fn erase_over(
        &self,
        site: &Site<'_>,
        cold: &Cold<'_>,
        link: Option<LogicalAddress>,
        existed: bool,
    ) -> Attempt<Outcome> {
        self.with_append_of_delete(site, |append| {
            let name = &site.name;
            let old = site.answers.key(cold.address, name);
            let before = Before { cold, link, old };
            let ticket = self.erase_over_logged(name, site.physical, &before, append)?;
            Outcome::linked(ticket, existed)
        })
    }

    /// As [`erase_over`](Self::erase_over), with `append` to log it; `None` if the chain is another
    /// by now.
    pub(crate) fn erase_over_logged(
        &self,
        name: &Name<'_>,
        physical: &PhysicalKeyspace,
        before: &Before<'_>,
        append: Option<&Append<'_>>,
    ) -> Attempt<Option<CommitTicket>> {
        let Before { cold, link, old } = *before;
        let (previous, plan) = (behind(cold, link), tombstone(name));
        let ticket = self.insert_at(&cold.place(), previous, &plan, Purpose::Removal, append)?;
        if ticket.is_some() {
            self.count_cold_dead(name, old, false, plan.words());
            if is_counted(old, true) {
                physical.count_removed();
            }
        }
        Ok(ticket)
    }

    /// Removes a latched record that has expired, so that a feed hears of it; then the write begins
    /// again, with a key that is absent.
    pub(crate) fn expire_first(
        &self,
        site: &Site<'_>,
        found: &Found<'_>,
        latched: Latched<'_>,
    ) -> Attempt<Outcome> {
        self.with_append_of_expiry(site.intent.keyspace, &site.name, |append| {
            self.erase_logged(&site.name, site.physical, found, latched, append)
        })?;
        Err(Interrupt::Again)
    }

    /// As [`expire_first`](Self::expire_first), of an expired record on disk.
    pub(crate) fn expire_cold_first(
        &self,
        site: &Site<'_>,
        cold: &Cold<'_>,
        link: LogicalAddress,
    ) -> Attempt<Outcome> {
        self.with_append_of_expiry(site.intent.keyspace, &site.name, |append| {
            let old = site.answers.key(cold.address, &site.name);
            let before = Before { cold, link: Some(link), old };
            self.erase_over_logged(&site.name, site.physical, &before, append)
        })?;
        Err(Interrupt::Again)
    }
}
