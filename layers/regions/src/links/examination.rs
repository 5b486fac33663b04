//! Finds the keys in which an addition could let an older value replace a newer one.
//!
//! A settled value has no time. So only the operator can say which of two is to stay.

use std::collections::BTreeSet;
use std::time::Duration;

use ferrokit_engine::UnixMillis;
use tokio::time::timeout;

use super::Primary;
use super::admission::{Hazards, Party};
use super::handshake::Meeting;
use super::message::{Message, unexpected};
use crate::Result;
use crate::copying::{Census, Name, Question, Sweep, list_late};
use crate::crdt::Stamp;
use crate::state::{Heard, failure};

/// Other additions wait meanwhile.
const TIME_MAX: Duration = Duration::from_secs(5);
/// The search ends with so many keys.
const FOUND_MAX: usize = 1000;
const SHOWN_KEYS: usize = 3;
const SHOWN_BYTES: usize = 60;

/// What the operator has allowed.
#[derive(Debug, Clone)]
pub(crate) enum Consent {
    None,
    /// The values of this region replace the others.
    Keep(String),
    Any,
}

impl Consent {
    pub(super) fn kept(&self) -> Option<&str> {
        match self {
            Self::Keep(name) => Some(name),
            Self::None | Self::Any => None,
        }
    }
}

/// Refuses an addition that would replace values without consent.
pub(super) async fn examine(
    guest: &mut Party,
    host: &mut Party,
    hazards: Hazards,
    consent: &Consent,
) -> Result<()> {
    let guest_name = guest.speaker.peer.name.clone();
    let host_name = host.speaker.peer.name.clone();
    let keeps_guest = consent.kept() == Some(&guest_name);
    let keeps_host = !keeps_guest
        && consent.kept().is_some_and(|it| it == host_name || host.speaker.peer.mesh.has(it));
    match consent {
        Consent::Any => return Ok(()),
        Consent::Keep(name) if !keeps_guest && !keeps_host => {
            return Err(failure(format!("KEEP names no region here: '{}'", name.escape_debug())));
        }
        Consent::Keep(_) | Consent::None => {}
    }
    let is_newcomer = hazards.adopts;
    if hazards.has_forgotten && (if is_newcomer { keeps_host } else { !keeps_guest }) {
        let mut late = Findings::default();
        late.is_complete = in_time(find_late(guest, host, &mut late)).await;
        if let Some(keys) = late.describe() {
            let choices = match is_newcomer {
                true => {
                    "stop its writers, and try again once its region_shadow_entries is 0".into()
                }
                false => format!(
                    "KEEP {guest_name} lets its changes win; to give them up, start it on an empty store"
                ),
            };
            return Err(failure(format!(
                "region {guest_name} has changed {keys} apart from the others, and that would replace \
                 any newer value of {host_name}: {choices}"
            )));
        }
    }
    if is_newcomer && keeps_host && !hazards.has_forgotten {
        let mut rivals = Findings::default();
        rivals.is_complete = in_time(find_late_rivals(guest, host, &mut rivals)).await;
        if let Some(keys) = rivals.describe() {
            return Err(failure(format!(
                "region {guest_name} has just written {keys}, and that would replace the values of \
                 {host_name}: stop these writes, and try again once its region_shadow_entries is 0"
            )));
        }
    }
    if is_newcomer && !keeps_host {
        let mut common = Findings::default();
        common.is_complete = in_time(find_common(guest, host, &mut common)).await;
        if let Some(keys) = common.describe() {
            let other_choice = match host.speaker.peer.mesh.has(&host_name) {
                true => format!("{host_name} has had other regions, so it cannot yield"),
                false => format!("KEEP {guest_name} does the opposite"),
            };
            return Err(failure(format!(
                "regions {host_name} and {guest_name} both have {keys}, and nothing tells which \
                 values are newer: KEEP {host_name} replaces those of {guest_name}; {other_choice}; \
                 a region that starts on an empty store gets all data"
            )));
        }
    }
    Ok(())
}

/// Returns whether a search has come to its end. A server of an earlier release fails it.
async fn in_time(search: impl Future<Output = Result<()>>) -> bool {
    matches!(timeout(TIME_MAX, search).await, Ok(Ok(())))
}

#[derive(Default)]
struct Findings {
    names: BTreeSet<Name>,
    is_complete: bool,
}

impl Findings {
    fn is_full(&self) -> bool {
        self.names.len() >= FOUND_MAX
    }

    /// Returns `None` if there is certainly no such key.
    fn describe(&self) -> Option<String> {
        let show =
            |(_, key): &Name| format!("'{}'", key.get(..SHOWN_BYTES).unwrap_or(key).escape_ascii());
        let examples = Vec::from_iter(self.names.iter().take(SHOWN_KEYS).map(show)).join(", ");
        match self.names.len() {
            0 if self.is_complete => None,
            0 => Some("keys that could not be compared".to_owned()),
            1 if self.is_complete => Some(format!("the key {examples}")),
            count if self.is_complete && !self.is_full() => {
                Some(format!("{count} keys, such as {examples}"))
            }
            count => Some(format!("at least {count} keys, such as {examples}")),
        }
    }
}

impl Party {
    fn meetings(&mut self) -> impl Iterator<Item = &mut Meeting> {
        self.others.iter_mut().chain([&mut self.speaker])
    }

    /// A sweep for each primary, at its start.
    fn sweeps(&self, start: &Sweep) -> Vec<Option<Sweep>> {
        vec![Some(start.clone()); self.others.len() + 1]
    }

    /// Returns the next keys of all primaries whose sweeps have not ended.
    async fn list(
        &mut self,
        sweeps: &mut [Option<Sweep>],
        question: impl Fn(Sweep) -> Question,
    ) -> Result<Vec<Name>> {
        let mut names = Vec::new();
        for (meeting, sweep) in self.meetings().zip(sweeps) {
            if let Some(from) = sweep.take() {
                let census = meeting.inquire(question(from)).await?;
                names.extend(census.names);
                *sweep = census.next;
            }
        }
        Ok(names)
    }

    async fn find(&mut self, names: &[Name], found: &mut Findings) -> Result<()> {
        for meeting in self.meetings().filter(|_| !names.is_empty()) {
            found.names.extend(meeting.inquire(Question::Find(names.to_vec())).await?.names);
        }
        Ok(())
    }
}

impl Meeting {
    async fn inquire(&mut self, question: Question) -> Result<Census> {
        self.connection.send(&Message::Question(question)).await?;
        let Message::Census(census) = self.connection.receive().await? else {
            return Err(unexpected());
        };
        Ok(census)
    }
}

async fn find_late(guest: &mut Party, host: &mut Party, found: &mut Findings) -> Result<()> {
    let connection = &mut host.speaker.connection;
    connection.send(&Message::Seen(Heard::default())).await?;
    let Message::Seen(seen) = connection.receive().await? else { return Err(unexpected()) };
    let mut sweeps = guest.sweeps(&Sweep::default());
    while sweeps.iter().any(Option::is_some) && !found.is_full() {
        let late = |from| Question::ListLate(from, seen.clone());
        found.names.extend(guest.list(&mut sweeps, late).await?);
    }
    Ok(())
}

/// The unsettled writes of a newcomer do not yield. Finds those whose keys the host has too.
async fn find_late_rivals(guest: &mut Party, host: &mut Party, found: &mut Findings) -> Result<()> {
    let mut sweeps = guest.sweeps(&Sweep::default());
    while sweeps.iter().any(Option::is_some) && !found.is_full() {
        let late = |from| Question::ListLate(from, Heard::default());
        let names = guest.list(&mut sweeps, late).await?;
        host.find(&names, found).await?;
    }
    Ok(())
}

/// The sides take turns, so the smaller one ends the search.
async fn find_common(guest: &mut Party, host: &mut Party, found: &mut Findings) -> Result<()> {
    let start = Sweep::of_values();
    let mut lister = (guest.sweeps(&start), guest);
    let mut finder = (host.sweeps(&start), host);
    loop {
        let (sweeps, party) = &mut lister;
        let names = party.list(sweeps, Question::List).await?;
        finder.1.find(&names, found).await?;
        if sweeps.iter().all(Option::is_none) || found.is_full() {
            return Ok(());
        }
        std::mem::swap(&mut lister, &mut finder);
    }
}

impl Primary {
    pub(super) async fn take_census(&self, question: Question) -> Result<Census> {
        let (term, slots) = self.refresh_slots();
        let step = self.step(term).await?;
        let _step = step.ok_or_else(|| failure("the slots of this server have changed"))?;
        question.answer(&self.keys, &self.store, &|_, key| self.is_in(&slots, key)).await
    }

    /// Describes the keys that this store has changed after a moment, if there are any. It must have
    /// had no link since, or the changes may have settled, or be those of others.
    pub(crate) async fn changes_after(&self, moment: UnixMillis) -> Result<Option<String>> {
        let is_late = |stamp: Stamp| stamp.time.to_millis() > moment;
        let mut late = Findings { is_complete: true, ..Findings::default() };
        let mut next = Some(Sweep::default());
        while let Some(sweep) = next.filter(|_| !late.is_full()) {
            let census = list_late(&self.keys, &self.store, &|_, _| true, sweep, &is_late).await?;
            late.names.extend(census.names);
            next = census.next;
            tokio::task::yield_now().await;
        }
        Ok(late.describe())
    }

    /// Returns up to when the changes of each writer have reached this store.
    pub(super) fn all_seen(&self) -> Heard {
        let state = self.state();
        let mut hearing = state.record.hearing.clone();
        hearing.hear_all();
        let mut seen = hearing.heard;
        seen.join(&state.seen);
        seen.raise(self.local.writer(), self.local.tick());
        seen
    }
}
