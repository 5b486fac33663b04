//! [`Mixture`]: vectors that resemble embeddings, and their true neighbours by brute force.

use rand::Rng;
use rand::rngs::SmallRng;
use rand_distr::StandardNormal;

pub(super) const DIMENSIONS: usize = 384;
pub(super) const NEIGHBOURS: usize = 10;
/// Each vector is in one group, whatever its cluster. A filter lets one group pass.
pub(super) const GROUPS: usize = 100;
/// The vectors of a cluster differ mostly in so many directions.
const DIRECTIONS: usize = 32;
/// The standard deviation in all directions.
const NOISE: f32 = 0.4;

pub(super) type Vector = [f32; DIMENSIONS];

pub(super) struct Mixture {
    /// The centre and the directions of each cluster.
    clusters: Vec<(Vector, Vec<Vector>)>,
    rng: SmallRng,
}

impl Mixture {
    pub(super) fn new(clusters: usize, mut rng: SmallRng) -> Self {
        let cluster = |_| (normal(&mut rng), (0..DIRECTIONS).map(|_| normal(&mut rng)).collect());
        Self { clusters: (0..clusters).map(cluster).collect(), rng }
    }

    /// A vector of length 1.
    pub(super) fn draw(&mut self) -> Vector {
        let (centre, directions) = &self.clusters[self.rng.random_range(0..self.clusters.len())];
        let mut vector = *centre;
        add_scaled(&mut vector, NOISE, &normal(&mut self.rng));
        for direction in directions {
            let weight: f32 = self.rng.sample(StandardNormal);
            add_scaled(&mut vector, weight / (DIRECTIONS as f32).sqrt(), direction);
        }
        let length = dot(&vector, &vector).sqrt();
        vector.map(|component| component / length)
    }
}

pub(super) struct Query {
    pub(super) vector: Vec<u8>,
    /// The group that its filter lets pass, if it has one.
    pub(super) group: Option<usize>,
    /// The numbers of its true neighbours.
    pub(super) nearest: Vec<usize>,
}

impl Query {
    pub(super) fn solve(vectors: &[Vector], probe: &Vector, group: Option<usize>) -> Self {
        let step = if group.is_some() { GROUPS } else { 1 };
        let mut best: Vec<(f32, usize)> = Vec::new();
        for number in (group.unwrap_or(0)..vectors.len()).step_by(step) {
            let similarity = dot(probe, &vectors[number]);
            let rank = best.partition_point(|(other, _)| *other > similarity);
            best.insert(rank, (similarity, number));
            best.truncate(NEIGHBOURS);
        }
        let nearest = best.iter().map(|(_, number)| *number).collect();
        Self { vector: encode(probe), group, nearest }
    }
}

pub(super) fn encode(vector: &Vector) -> Vec<u8> {
    vector.map(f32::to_le_bytes).as_flattened().to_vec()
}

fn normal(rng: &mut SmallRng) -> Vector {
    std::array::from_fn(|_| rng.sample(StandardNormal))
}

fn add_scaled(sum: &mut Vector, factor: f32, other: &Vector) {
    for (sum, other) in sum.iter_mut().zip(other) {
        *sum += factor * other;
    }
}

fn dot(left: &Vector, right: &Vector) -> f32 {
    // Independent sums let the compiler use vector instructions.
    let mut sums = [0.0; 4];
    for (left, right) in left.as_chunks::<8>().0.iter().zip(right.as_chunks::<8>().0) {
        sums[0] += left[0] * right[0] + left[4] * right[4];
        sums[1] += left[1] * right[1] + left[5] * right[5];
        sums[2] += left[2] * right[2] + left[6] * right[6];
        sums[3] += left[3] * right[3] + left[7] * right[7];
    }
    sums.iter().sum()
}
