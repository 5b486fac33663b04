//! How many of the nearest vectors a walk finds. `FERROKIT_SOAK` takes 100,000 vectors.

use ferrokit_spill::Budget;
use ferrokit_vectors::{Algorithm, Index, Metric, Query, Shape, Vector};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::{graph, numbers, plain, settle};

const DIMENSIONS: usize = 24;

/// Vectors in clusters that are far apart.
struct Clusters {
    centres: Vec<Vec<f64>>,
    random: SmallRng,
}

impl Clusters {
    fn new() -> Self {
        let mut random = SmallRng::seed_from_u64(1);
        Self { centres: (0..30).map(|_| numbers(&mut random, DIMENSIONS)).collect(), random }
    }

    fn draw(&mut self, index: &Index) -> Vector {
        let centre = &self.centres[self.random.random_range(0..self.centres.len())];
        let noise = numbers(&mut self.random, DIMENSIONS);
        let point = centre.iter().zip(noise).map(|(centre, noise)| centre + 0.4 * noise);
        index.codec().encode_numbers(&Vec::from_iter(point)).unwrap()
    }

    #[track_caller]
    fn expect_recall(&mut self, index: &Index, query: impl Fn(Vector) -> Query) {
        let mut found = 0;
        let mut wanted = 0;
        for _ in 0..50 {
            let query = query(self.draw(index));
            let truth = index.search(Query { exact: true, ..query.clone() });
            found += index.search(query).iter().filter(|it| truth.contains(it)).count();
            wanted += truth.len();
        }
        assert!(wanted >= 100 && found * 100 >= wanted * 95, "{found} of {wanted}");
    }
}

#[test]
fn recall_and_memory_do_not_wear_also_in_files() {
    let is_soak = std::env::var_os("FERROKIT_SOAK").is_some();
    let (count, width) = if is_soak { (100_000, 80) } else { (4000, 20) };
    let budget = Budget::new(0, Some(std::env::temp_dir()));
    let algorithm = Algorithm::Hnsw(Shape::new(12, 3 * width));
    let mut index = Index::new(plain(DIMENSIONS, Metric::Cosine), algorithm, &budget);
    let mut clusters = Clusters::new();
    let mut first_bytes = None;
    for round in 0..4 {
        for id in (0..count).filter(|id| round == 0 || id % 2 == round % 2) {
            index.remove(id);
            index.insert(id, &clusters.draw(&index)).unwrap();
            settle(&mut index);
        }
        let bytes = index.allocated_bytes();
        assert!(bytes <= *first_bytes.get_or_insert(bytes) * 11 / 10);
        clusters.expect_recall(&index, |vector| Query { width, ..Query::nearest(vector, 10) });
    }
    assert!(budget.in_files() > budget.in_memory());
    clusters.expect_recall(&index, |vector| Query { width, ..Query::within(vector, 0.12) });
    for step in [2, 10, 100] {
        let filter = || Some((0..count).step_by(step).collect());
        let query = |vector| Query { width, filter: filter(), ..Query::nearest(vector, 10) };
        clusters.expect_recall(&index, query);
    }

    (0..count).filter(|id| id % 5 > 0).for_each(|id| _ = index.remove(id));
    settle(&mut index);
    clusters.expect_recall(&index, |vector| Query { width, ..Query::nearest(vector, 10) });
}

#[test]
fn many_copies_of_one_vector_hide_no_others() {
    let mut index = graph(plain(DIMENSIONS, Metric::L2), 8, 40);
    let mut clusters = Clusters::new();
    let copied = clusters.draw(&index);
    for id in 0..3000 {
        let vector = if id < 500 || id % 2 == 0 { copied.clone() } else { clusters.draw(&index) };
        index.insert(id, &vector).unwrap();
    }
    settle(&mut index);
    clusters.expect_recall(&index, |vector| Query { width: 40, ..Query::nearest(vector, 5) });
    assert_eq!(index.search(Query::within(copied, 0.0)).len(), 1750);
}
