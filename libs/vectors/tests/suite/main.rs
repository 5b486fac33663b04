//! Codecs and indexes. They are one program, which builds faster than many.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod codec;
mod model;
mod recall;

use ferrokit_spill::Budget;
use ferrokit_vectors::{Algorithm, Codec, Element, Index, Metric, Quantization, Shape};
use rand::RngExt;
use rand::rngs::SmallRng;

fn plain(dimensions: usize, metric: Metric) -> Codec {
    Codec::new(dimensions, Element::F32, metric, Quantization::None).unwrap()
}

fn graph(codec: Codec, degree: usize, build_width: usize) -> Index {
    Index::new(codec, Algorithm::Hnsw(Shape::new(degree, build_width)), &Budget::unlimited())
}

fn numbers(random: &mut SmallRng, dimensions: usize) -> Vec<f64> {
    (0..dimensions).map(|_| random.random_range(-1.0..1.0)).collect()
}

fn settle(index: &mut Index) {
    while let Some(plan) = index.plan() {
        index.apply(plan).unwrap();
    }
    assert_eq!(index.backlog(), 0);
}
