//! [`Receiver`]: the three steps of a store that copies.

use std::collections::VecDeque;
use std::sync::Arc;

use async_trait::async_trait;
use ferrokit_engine::KeyspaceId;
use ferrokit_redis::{Result, Store};

use super::arrival::{Arrival, Taking};
use super::part::Part;
use super::strip::{Note, strip_element, strip_head};
use super::sweep::{Name, SWEPT_ENTRIES, Sweep};
use super::visit::{Step, Visit, Walk, advance};
use super::{adopt, late};
use crate::keys::{KeyFilter, Keys, OpenKey};
use crate::state::Copying;

/// The receiving end of a copy. Its methods fail with the engine's errors.
#[derive(Debug)]
pub struct Receiver {
    copying: Arc<Copying>,
    preparing: Pass,
    finishing: Pass,
    /// The key whose last part is still to come.
    arrival: Option<Arrival>,
}

impl Receiver {
    /// Begins or repeats a copy. The store has its phase and its epoch.
    pub fn new(copying: Arc<Copying>) -> Self {
        Self { copying, preparing: Pass::default(), finishing: Pass::default(), arrival: None }
    }

    /// Adopts some keys, or moves their late changes. Returns whether more follow. It must have ended
    /// before the first chunk is taken.
    pub async fn prepare_step(&mut self, keys: &Keys, store: &Store) -> Result<bool> {
        let Self { copying, preparing: pass, .. } = self;
        let scope = keys.local().scope();
        if pass.visits.is_empty() {
            let has_shadow = pass.sweep.is_in_shadows();
            if !has_shadow && copying.shared_before.covers(scope) {
                return Ok(false);
            }
            for name in pass.sweep.next(SWEPT_ENTRIES, store, scope, &|_, _| true).await? {
                if !copying.shared_before.contains(name.0, &name.1) {
                    pass.push(name, Job::Adopt, copying);
                } else if has_shadow {
                    pass.push(name, Job::MoveLate, copying);
                }
            }
        }
        pass.advance(keys, store).await
    }

    /// Takes the next chunk of a source. After an error, a source must begin anew.
    pub async fn take(&mut self, keys: &Keys, store: &Store, mut chunk: &[u8]) -> Result<()> {
        let mut arrivals = Vec::new();
        while !chunk.is_empty() {
            let part = Part::take(&mut chunk)?;
            arrivals.push(Arrival::new(part, self.arrival.take(), &self.copying)?);
        }
        let mut visits = VecDeque::new();
        for arrival in &arrivals {
            let (database, key) = arrival.name();
            if keys.local().scope().contains(database, key) && !store.is_feed(database, key) {
                visits.push_back(Taking::new(arrival, &self.copying));
            }
        }
        while !visits.is_empty() {
            advance(keys, store, &mut visits).await?;
        }
        if let Some(unfinished) = arrivals.pop_if(|it| !it.part.is_last) {
            self.arrival = Some(unfinished);
        }
        Ok(())
    }

    /// Strips some keys that a source would have sent if it had them. Returns whether more follow.
    /// All sources must have ended.
    pub async fn finish_step(
        &mut self,
        keys: &Keys,
        store: &Store,
        copied: &KeyFilter<'_>,
    ) -> Result<bool> {
        let Self { copying, finishing: pass, .. } = self;
        if pass.visits.is_empty() {
            for name in pass.sweep.next(SWEPT_ENTRIES, store, keys.local().scope(), copied).await? {
                pass.push(name, Job::Strip, copying);
            }
        }
        pass.advance(keys, store).await
    }
}

/// A pass over the store's own keys.
#[derive(Debug, Default)]
struct Pass {
    sweep: Sweep,
    visits: VecDeque<OwnKey>,
}

impl Pass {
    fn push(&mut self, name: Name, job: Job, copying: &Arc<Copying>) {
        let walk = if job == Job::MoveLate { Walk::of_cells() } else { Walk::default() };
        self.visits.push_back(OwnKey { name, job, walk, copying: Arc::clone(copying) });
    }

    /// Returns whether more follows.
    async fn advance(&mut self, keys: &Keys, store: &Store) -> Result<bool> {
        advance(keys, store, &mut self.visits).await?;
        Ok(self.sweep.has_more() || !self.visits.is_empty())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Job {
    Adopt,
    MoveLate,
    Strip,
}

#[derive(Debug, Clone)]
struct OwnKey {
    name: Name,
    job: Job,
    walk: Walk,
    copying: Arc<Copying>,
}

#[async_trait]
impl Visit for OwnKey {
    fn name(&self) -> (KeyspaceId, &[u8]) {
        (self.name.0, &self.name.1)
    }

    async fn advance(&mut self, open: &mut OpenKey<'_>, step: &mut Step<'_>) -> Result<bool> {
        let Self { job, walk, copying, .. } = self;
        let goal = if *job == Job::Strip { Note::Copied } else { Note::Prepared };
        if goal.is_reached(open, copying) {
            return Ok(true);
        }
        match job {
            Job::Adopt => adopt::advance(open, walk, step, &copying.heard).await?,
            Job::MoveLate => late::advance(open, walk, step, &copying.heard).await?,
            Job::Strip => strip(open, walk, step).await?,
        }
        if walk.is_done() {
            goal.set(open, copying);
        }
        Ok(walk.is_done())
    }
}

async fn strip(open: &mut OpenKey<'_>, walk: &mut Walk, step: &mut Step<'_>) -> Result<()> {
    while let Some(element) = walk.next(open, step).await? {
        strip_element(open, &element, step).await?;
    }
    if walk.is_done() {
        open.set_head(strip_head(open.head(), step.keys.local().epoch()));
    }
    Ok(())
}
