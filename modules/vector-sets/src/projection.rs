//! The projections of REDUCE, which keep angles about as they are. Stored vectors depend on every
//! detail of them.

use ferrokit_module::Result;
use ferrokit_module::types::ValueReader;
use ferrokit_vectors::graph::scramble;

use crate::stored::{Header, Projection, Record, floats_in};

/// With one round, or with few numbers, some sparse vectors would lose their whole length.
const ROUNDS: u64 = 3;
const MIN_LENGTH: usize = 64;

/// Turns the numbers of a set's input dimensions into those that it stores.
pub(crate) async fn project(
    value: &mut ValueReader<'_>,
    header: &Header,
    numbers: Vec<f64>,
) -> Result<Vec<f64>> {
    let dimensions = header.codec.dimensions();
    match header.projection {
        Projection::Randomized => Ok(randomized(numbers, dimensions)),
        Projection::Hadamard => Ok(truncated_hadamard(numbers, dimensions)),
        Projection::Matrix => by_matrix(value, &numbers, dimensions).await,
    }
}

/// A subsampled randomised Hadamard transform (Ailon and Chazelle, 2006). It needs no matrix, and
/// time `n log n`.
fn randomized(mut numbers: Vec<f64>, dimensions: usize) -> Vec<f64> {
    let length = numbers.len().next_power_of_two().max(MIN_LENGTH);
    numbers.resize(length, 0.0);
    let scale = (length as f64).sqrt().recip();
    for round in 0..ROUNDS {
        for (at, chunk) in numbers.chunks_mut(64).enumerate() {
            let signs = scramble(round << 32 | at as u64);
            for (bit, number) in chunk.iter_mut().enumerate() {
                *number *= if signs >> bit & 1 == 1 { scale } else { -scale };
            }
        }
        hadamard(&mut numbers);
    }
    numbers.truncate(dimensions);
    let stretch = (length as f64 / dimensions as f64).sqrt();
    numbers.iter_mut().for_each(|number| *number *= stretch);
    numbers
}

fn truncated_hadamard(mut numbers: Vec<f64>, dimensions: usize) -> Vec<f64> {
    let scale = (numbers.len() as f64).sqrt().recip();
    numbers.resize(numbers.len().next_power_of_two(), 0.0);
    hadamard(&mut numbers);
    numbers.truncate(dimensions);
    numbers.iter_mut().for_each(|number| *number *= scale);
    numbers
}

async fn by_matrix(value: &mut ValueReader<'_>, numbers: &[f64], rows: usize) -> Result<Vec<f64>> {
    let mut projected = Vec::with_capacity(rows);
    for row in 0..rows as u32 {
        let entries = floats_in(Record::MatrixRow.get(value, row).await?);
        projected.push(entries.zip(numbers).map(|(entry, number)| entry * number).sum());
    }
    Ok(projected)
}

fn hadamard(numbers: &mut [f64]) {
    for half in (0..numbers.len().ilog2()).map(|power| 1 << power) {
        for block in numbers.chunks_mut(2 * half) {
            let (low, high) = block.split_at_mut(half);
            for (a, b) in low.iter_mut().zip(high) {
                let difference = *a - *b;
                *a += *b;
                *b = difference;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_and_angles_stay_even_for_sparse_vectors() {
        let axis = |at: usize| randomized((0..1000).map(|n| f64::from(n == at)).collect(), 256);
        let dot = |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f64>();
        for at in (0..1000).step_by(37) {
            assert!((dot(&axis(at), &axis(at)) - 1.0).abs() < 0.3, "{at}");
            assert!(dot(&axis(at), &axis(at ^ 1)).abs() < 0.2, "{at}");
        }
    }
}
