//! [`Draws`]: the items of a trial's requests. All servers get the same ones.

use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use crate::distribution::{Choice, Chooser};
use crate::server::plan::ServerPlan;

/// What one request is made of.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Draw {
    /// The record, below the plan's `records`.
    pub(super) item: u32,
    /// How often the item has been drawn, this time included.
    pub(super) count: u32,
    /// The number of the request in its trial.
    pub(super) serial: u64,
}

impl Draw {
    /// An item that is not drawn, such as one of the data.
    pub(super) fn of(item: u32) -> Self {
        Self { item, ..Self::default() }
    }
}

pub(super) struct Draws {
    chooser: Chooser,
    rng: SmallRng,
    /// All items in a random order.
    shuffled: Vec<u32>,
    are_distinct: bool,
    counts: Vec<u32>,
    drawn: u64,
}

impl Draws {
    /// With `are_distinct`, an item comes again only after all others.
    pub(super) fn new(plan: &ServerPlan, are_distinct: bool) -> Self {
        let mut rng = SmallRng::seed_from_u64(plan.seed);
        let mut shuffled: Vec<u32> = (0..plan.records as u32).collect();
        shuffled.shuffle(&mut rng);
        let chooser = Chooser::new(plan.distribution, plan.records);
        let counts = vec![0; shuffled.len()];
        Self { chooser, rng, shuffled, are_distinct, counts, drawn: 0 }
    }

    /// The item that is loaded at `place`, if the order does not matter to the data.
    pub(super) fn shuffled(&self, place: u32) -> u32 {
        self.shuffled[place as usize]
    }

    /// The number of requests so far.
    pub(super) fn drawn(&self) -> u64 {
        self.drawn
    }

    /// The next `count` requests.
    pub(super) fn take(&mut self, count: u64) -> Vec<Draw> {
        (0..count).map(|_| self.draw()).collect()
    }

    fn draw(&mut self) -> Draw {
        let serial = self.drawn;
        self.drawn += 1;
        let item = if self.are_distinct {
            self.shuffled((serial % self.shuffled.len() as u64) as u32)
        } else {
            let (Choice::Loaded(item) | Choice::Inserted(item)) =
                self.chooser.choose(&mut self.rng, serial, 0);
            item as u32
        };
        let count = &mut self.counts[item as usize];
        *count = count.wrapping_add(1);
        Draw { item, count: *count, serial }
    }

    /// An earlier request, with the count that its item has now.
    pub(super) fn recounted(&self, draw: Draw) -> Draw {
        Draw { count: self.counts[draw.item as usize], ..draw }
    }
}
