//! Random changes, plans, searches and files, beside a plain map.
//!
//! `FERROKIT_SOAK` runs them longer.

use std::collections::BTreeMap;

use ferrokit_spill::Budget;
use ferrokit_vectors::{
    Algorithm, Codec, Index, Metric, Neighbor, Query, Saving, Search, Shape, Vector,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::{graph, numbers, plain, settle};

const IDS: u32 = 300;

struct Case {
    index: Index,
    model: BTreeMap<u32, Vec<Vector>>,
    random: SmallRng,
}

impl Case {
    /// Many are equal.
    fn vector(&mut self) -> Vector {
        let coarse = numbers(&mut self.random, 3).into_iter().map(|it| (it * 4.0).round());
        self.index.codec().encode_numbers(&Vec::from_iter(coarse)).unwrap()
    }

    /// Returns the id.
    fn change(&mut self) -> u32 {
        let id = self.random.random_range(0..IDS);
        if self.random.random_bool(0.4) {
            assert_eq!(self.index.remove(id), self.model.remove(&id).is_some());
        } else {
            let vector = self.vector();
            self.index.insert(id, &vector).unwrap();
            self.model.entry(id).or_default().push(vector);
        }
        id
    }

    /// The plan may be out of date when it is applied.
    fn plan(&mut self) {
        let plans = [self.index.plan(), self.index.plan()];
        if self.random.random_bool(0.2) {
            self.change();
        }
        plans.into_iter().flatten().for_each(|plan| self.index.apply(plan).unwrap());
    }

    fn truth(&self, query: &Query) -> Vec<Neighbor> {
        let distance = |vector: &Vector| self.index.codec().distance(&query.vector, vector);
        let mut all = Vec::from_iter(self.model.iter().map(|(&id, vectors)| Neighbor {
            id,
            distance: vectors.iter().map(distance).fold(f32::INFINITY, f32::min),
        }));
        all.retain(|it| query.filter.as_ref().is_none_or(|filter| filter.contains(it.id)));
        all.retain(|it| query.radius.is_none_or(|radius| it.distance <= radius));
        all.sort_by(|a, b| a.distance.total_cmp(&b.distance));
        all
    }

    fn search(&mut self) {
        let mut query = Query { width: 4, ..Query::nearest(self.vector(), 5) };
        query.filter = self.random.random_bool(0.3).then(|| (0..2 * IDS).step_by(2).collect());
        query.radius = self.random.random_bool(0.3).then_some(0.5);
        let truth = self.truth(&query);
        let best = &truth[..truth.len().min(5)];
        assert_eq!(self.index.search(Query { exact: true, ..query.clone() }), best);

        let mut search = Search::new(&self.index, query.clone());
        while !search.advance(&self.index, 3) {}
        let found = search.finish();
        assert_eq!(found, self.index.search(query.clone()));
        assert!(query.radius.is_some() || found.len() == best.len());
        assert!(found.iter().all(|it| truth.contains(it)));
        assert!(found.is_sorted_by(|a, b| (a.distance, a.id) < (b.distance, b.id)));
    }

    fn search_under_changes(&mut self) {
        let query = Query { width: 4, ..Query::nearest(self.vector(), 5) };
        let mut search = Search::new(&self.index, query);
        while !search.advance(&self.index, 10) {
            self.change();
            self.plan();
        }
        let found = search.finish();
        assert!(found.iter().all(|it| found.iter().filter(|other| other.id == it.id).count() == 1));
    }

    /// Loading checks that all links go both ways.
    fn save_under_changes_and_load(&mut self) {
        let mut file = Vec::new();
        let mut changed = Vec::new();
        let mut saving = Saving::begin(&self.index, &mut file).unwrap();
        while !saving.advance(&self.index, &mut file, 50).unwrap() {
            changed.push(self.change());
            assert!(self.index.plan().is_none());
        }
        self.index = load(&file, *self.index.codec(), self.index.algorithm()).unwrap();
        for id in changed {
            self.index.remove(id);
            let vectors = self.model.get(&id).into_iter().flatten();
            vectors.for_each(|vector| self.index.insert(id, vector).unwrap());
        }
    }
}

fn load(mut file: &[u8], codec: Codec, algorithm: Algorithm) -> std::io::Result<Index> {
    Index::load(&mut file, codec, algorithm, IDS, &Budget::unlimited())
}

#[test]
fn an_index_agrees_with_a_map() {
    let seeds = if std::env::var_os("FERROKIT_SOAK").is_some() { 600 } else { 6 };
    for seed in 0..seeds {
        println!("seed {seed}");
        let metric = [Metric::Cosine, Metric::InnerProduct, Metric::L2][seed % 3];
        let shape = Shape::new(2 + seed % 4, 8);
        let algorithm = if seed % 6 == 5 { Algorithm::Flat } else { Algorithm::Hnsw(shape) };
        let index = Index::new(plain(3, metric), algorithm, &Budget::unlimited());
        let random = SmallRng::seed_from_u64(seed as u64);
        let mut case = Case { index, model: BTreeMap::new(), random };
        for _ in 0..3000 {
            match case.random.random_range(0..100) {
                0 => case.save_under_changes_and_load(),
                1 => case.search_under_changes(),
                2..6 => case.search(),
                6..40 => _ = case.change(),
                _ => case.plan(),
            }
            assert_eq!(case.index.len(), case.model.values().map(Vec::len).sum());
        }
        (0..IDS).for_each(|id| _ = case.index.remove(id));
        assert_eq!((case.index.allocated_bytes(), case.index.backlog()), (0, 0));
    }
}

/// Points on a line: 0 to 19 are linked, 3 is removed, and 20 waits.
#[test]
fn a_saved_index_is_read_and_a_damaged_one_does_no_harm() {
    const FIXTURE: &[u8] = include_bytes!("../fixtures/format-1.index");

    let codec = plain(1, Metric::L2);
    let point = |number: f64| codec.encode_numbers(&[number]).unwrap();
    let mut new = graph(codec, 2, 8);
    if let Ok(directory) = std::env::var("FERROKIT_FIXTURE") {
        (0..20).for_each(|id| new.insert(id, &point(id.into())).unwrap());
        settle(&mut new);
        new.insert(20, &point(20.0)).unwrap();
        new.remove(3);
        let path = format!("{directory}/format-1.index");
        #[expect(clippy::disallowed_methods, reason = "a file for the repository")]
        return new.save(&mut std::fs::File::create(path).unwrap()).unwrap();
    }
    let nearest = |index: &Index, number| {
        let found = index.search(Query { width: 2, ..Query::nearest(point(number), 2) });
        Vec::from_iter(found.iter().map(|it| it.id))
    };
    let index = load(FIXTURE, codec, new.algorithm()).unwrap();
    assert_eq!((index.len(), index.backlog()), (20, 2));
    assert_eq!([nearest(&index, 3.1), nearest(&index, 25.0)], [[4, 2], [20, 19]]);
    assert!(load(FIXTURE, plain(1, Metric::Cosine), new.algorithm()).is_err());

    for at in 0..FIXTURE.len() {
        assert!(load(&FIXTURE[..at], codec, new.algorithm()).is_err());
        for byte in [0, 1, 0xff] {
            let mut damaged = FIXTURE.to_vec();
            damaged[at] = byte;
            if let Ok(mut index) = load(&damaged, codec, new.algorithm()) {
                settle(&mut index);
                assert_eq!(nearest(&index, 7.0).len(), index.len().min(2));
            }
        }
    }
}
