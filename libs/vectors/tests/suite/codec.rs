//! Distances, beside plain arithmetic.

use ferrokit_vectors::{Codec, Element, Metric, Quantization, VectorError};
use rand::SeedableRng;
use rand::rngs::SmallRng;

use crate::{numbers, plain};

fn distance(metric: Metric, a: &[f64], b: &[f64]) -> f64 {
    let dot = |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f64>();
    match metric {
        Metric::Cosine => 1.0 - dot(a, b) / (dot(a, a) * dot(b, b)).sqrt(),
        Metric::InnerProduct => 1.0 - dot(a, b),
        Metric::L2 => dot(a, a) + dot(b, b) - 2.0 * dot(a, b),
    }
}

#[test]
fn each_kind_of_vector_has_the_distances_of_its_numbers() {
    use Element::{Bf16, F16, F32, F64, I8, U8};

    let random = &mut SmallRng::seed_from_u64(1);
    let plain = [F32, F64, F16, Bf16, I8, U8].map(|element| (element, Quantization::None));
    let kinds = plain.into_iter().chain([(F32, Quantization::Q8), (F32, Quantization::Binary)]);
    for (element, quantization) in kinds {
        // Numbers that the kind keeps exactly.
        let mut draw = |dimensions| {
            let exact = |number: f64| match (element, quantization) {
                (_, Quantization::Binary) => number.signum(),
                (U8, _) => (number.abs() * 127.0).round(),
                _ => (number * 127.0).round(),
            };
            let mut drawn = numbers(random, dimensions);
            drawn[0] = 1.0;
            Vec::from_iter(drawn.into_iter().map(exact))
        };
        for metric in [Metric::Cosine, Metric::InnerProduct, Metric::L2] {
            for dimensions in [1, 7, 64, 131] {
                let codec = Codec::new(dimensions, element, metric, quantization).unwrap();
                let given = [draw(dimensions), draw(dimensions)];
                let [a, b] = given.each_ref().map(|it| codec.encode_numbers(it).unwrap());
                let expected = distance(metric, &given[0], &given[1]);
                let error = (f64::from(codec.distance(&a, &b)) - expected).abs();
                assert!(error <= 1e-5 * expected.abs().max(1.0), "{codec:?}: {error}");
                assert!(metric == Metric::InnerProduct || codec.distance(&a, &a) == 0.0);
                assert_eq!(codec.stored_numbers(&a), given[0]);
                if quantization == Quantization::None {
                    assert_eq!(codec.encode_bytes(codec.stored_bytes(&a)), Ok(a));
                }
            }
        }
    }
}

#[test]
fn quantisation_keeps_the_scale() {
    let codec = Codec::new(2, Element::F32, Metric::L2, Quantization::Q8).unwrap();
    let [a, b] = [[0.5, 0.0], [0.0, -2.0]].map(|it| codec.encode_numbers(&it).unwrap());
    assert_eq!(codec.distance(&a, &b), 4.25);
}

#[test]
fn bad_vectors_are_refused_and_zero_has_no_direction() {
    let codec = plain(2, Metric::Cosine);
    assert_eq!(codec.encode_bytes(&[0; 7]), Err(VectorError::Length { expected: 8, found: 7 }));
    for number in [f64::NAN, f64::INFINITY, 1e39] {
        assert_eq!(codec.encode_numbers(&[number, 0.0]), Err(VectorError::Range));
    }
    let [zero, one] = [[0.0, 0.0], [1.0, 0.0]].map(|it| codec.encode_numbers(&it).unwrap());
    assert_eq!(codec.distance(&zero, &one), 1.0);
}
