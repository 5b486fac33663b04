//! [`Ranges`]: finds the documents whose codes lie in a range.
//!
//! The codes are divided into buckets, each with the set of its documents. A query takes the buckets
//! within its range as they are, and checks the two at its ends against the column. That is quick,
//! because a bucket is small unless all its codes are equal.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;

use ferrokit_spill::{Budget, Charge};

use super::{Column, Members, bitmap_bytes};

const BUCKET_LEN_MAX: usize = if cfg!(test) { 8 } else { 512 };

pub(crate) struct Ranges {
    column: Column,
    /// A bucket is for the codes from its key up to the next key. None is empty.
    buckets: BTreeMap<u64, Bucket>,
    members: usize,
    charge: Charge,
    old_codes: Vec<u64>,
}

struct Bucket {
    ids: Members,
    len: usize,
    /// Its codes lie between these, but need not reach them.
    least: u64,
    most: u64,
}

impl Bucket {
    fn new() -> Self {
        Self { ids: Members::from_iter([]), len: 0, least: u64::MAX, most: 0 }
    }

    /// Returns whether the id is new.
    fn add(&mut self, id: u32, code: u64, may_be_there: bool) -> bool {
        self.least = self.least.min(code);
        self.most = self.most.max(code);
        if self.len >= BUCKET_LEN_MAX {
            self.ids.map();
        }
        let is_new = self.ids.insert(id, may_be_there);
        self.len += usize::from(is_new);
        is_new
    }
}

impl Ranges {
    pub(crate) fn new(budget: &Budget) -> Self {
        Self {
            column: Column::new(budget),
            buckets: BTreeMap::new(),
            members: 0,
            charge: budget.charge(0),
            old_codes: Vec::new(),
        }
    }

    pub(crate) fn column(&self) -> &Column {
        &self.column
    }

    /// Returns whether the codes are others than before.
    pub(crate) fn set(&mut self, id: u32, codes: &[u64]) -> io::Result<bool> {
        if self.column.has(id, codes) {
            return Ok(false);
        }
        self.old_codes.clear();
        self.old_codes.extend(self.column.get(id));
        self.column.set(id, codes)?;
        while let Some(code) = self.old_codes.pop() {
            self.remove(id, code);
        }
        codes.iter().for_each(|code| self.add(id, *code, codes.len() > 1));
        self.charge.set(bitmap_bytes(self.buckets.len(), self.members));
        Ok(true)
    }

    /// Adds sets whose union is the documents with a code in the range.
    pub(crate) fn find(&self, range: &RangeInclusive<u64>, found: &mut Vec<Members>) {
        let overlaps = |bucket: &&Bucket| bucket.most >= *range.start();
        let below_end = self.buckets.range(..=range.end()).rev().map(|(_, bucket)| bucket);
        for bucket in below_end.take_while(overlaps).filter(|it| it.least <= *range.end()) {
            let is_inside = range.contains(&bucket.least) && range.contains(&bucket.most);
            found.push(match is_inside {
                true => bucket.ids.clone(),
                false => self.among(bucket.ids.iter(), range),
            });
        }
    }

    /// Those of some documents that have a code in the range.
    pub(crate) fn among(
        &self,
        ids: impl Iterator<Item = u32>,
        range: &RangeInclusive<u64>,
    ) -> Members {
        ids.filter(|id| self.column.get(*id).any(|code| range.contains(&code))).collect()
    }

    /// The lowest code.
    pub(crate) fn first(&self) -> Option<u64> {
        let (_, bucket) = self.buckets.first_key_value()?;
        match bucket.least == bucket.most {
            true => Some(bucket.least),
            false => bucket.ids.iter().flat_map(|id| self.column.get(id)).min(),
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.column.bytes() + self.charge.bytes()
    }

    pub(crate) fn rebalance(&mut self) -> io::Result<()> {
        self.column.rebalance()
    }

    fn remove(&mut self, id: u32, code: u64) {
        let Some((&key, bucket)) = self.buckets.range_mut(..=code).next_back() else { return };
        if bucket.ids.remove(id) {
            bucket.len -= 1;
            self.members -= 1;
        }
        if bucket.len == 0 {
            self.buckets.remove(&key);
        }
    }

    fn add(&mut self, id: u32, code: u64, has_several: bool) {
        loop {
            let Some((&key, bucket)) = self.buckets.range_mut(..=code).next_back() else {
                self.buckets.insert(0, Bucket::new());
                continue;
            };
            if bucket.len < BUCKET_LEN_MAX || bucket.least == code && bucket.most == code {
                self.members += usize::from(bucket.add(id, code, has_several));
                return;
            }
            self.split(key, code);
        }
    }

    /// Makes room for a code in a full bucket. An empty bucket that remains is the one for the code.
    fn split(&mut self, key: u64, code: u64) {
        let Some(full) = self.buckets.remove(&key) else { return };
        if full.least == full.most {
            // It may be huge, so it stays as it is.
            let is_above = code > full.most;
            self.buckets.insert(if is_above { full.most + 1 } else { key }, Bucket::new());
            self.buckets.insert(if is_above { key } else { full.least }, full);
            return;
        }
        let span = full.least..=full.most;
        let codes_of =
            |id| self.column.get(id).filter(|it| span.contains(it)).map(move |it| (id, it));
        let entries: Vec<(u32, u64)> = full.ids.iter().flat_map(codes_of).collect();
        let mut codes: Vec<u64> = entries.iter().map(|(_, code)| *code).collect();
        codes.sort_unstable();
        let median = codes[codes.len() / 2].max(codes[0] + 1);
        self.members -= full.len;
        for (id, code) in entries {
            let half = self.buckets.entry(if code < median { key } else { median });
            self.members += usize::from(half.or_insert_with(Bucket::new).add(id, code, true));
        }
    }
}
