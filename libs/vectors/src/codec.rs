//! The stored form of a vector, and the distance of two.
//!
//! ```text
//! vector = numbers, padded with zeros to words of 8 bytes; factor: f64; [squared norm: f64]
//! ```
//!
//! The product of two vectors' factors turns the dot product of their stored numbers into that of
//! the originals, or into their cosine. Only quantised vectors for L2 have the last word.

use std::fmt;
use std::ops::Deref;

use bytemuck::{cast_slice, cast_slice_mut};

use crate::element::{Element, largest_magnitude};
use crate::simd;

/// The most numbers in a vector. Up to here, sums of products of bytes fit into 32 bits.
pub const MAX_DIMENSIONS: usize = 65536;

/// What distance means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// One minus the cosine of the angle: from 0 to 2. It is 1 if a vector is zero.
    Cosine,
    /// One minus the dot product.
    InnerProduct,
    /// The square of the Euclidean distance.
    L2,
}

/// How the numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantization {
    /// As they are.
    None,
    /// A byte each: 127 stands for the largest magnitude in that vector.
    Q8,
    /// A bit each: 1 for a positive number, and -1 for any other.
    Binary,
}

/// Why numbers are not a vector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VectorError {
    /// The dimensions are 0, or more than [`MAX_DIMENSIONS`].
    Dimensions,
    /// There are too few or too many: bytes, or numbers, whichever were given.
    Length {
        /// What the codec needs.
        expected: usize,
        /// What was given.
        found: usize,
    },
    /// A number is NaN, infinite, or too large for the element type.
    Range,
}

impl fmt::Display for VectorError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dimensions => write!(f, "a vector has 1 to {MAX_DIMENSIONS} dimensions"),
            Self::Length { expected, found } => {
                write!(f, "the vector has a length of {found}, and not of {expected}")
            }
            Self::Range => f.write_str("a number of the vector is not finite, or out of range"),
        }
    }
}

impl std::error::Error for VectorError {}

/// A vector in the stored form of one [`Codec`]. It dereferences to its words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vector(Box<[u64]>);

impl Vector {
    /// The bytes that [`Codec::load`] reads.
    pub fn as_bytes(&self) -> &[u8] {
        cast_slice(&self.0)
    }
}

impl From<&[u64]> for Vector {
    fn from(words: &[u64]) -> Self {
        Self(words.into())
    }
}

impl Deref for Vector {
    type Target = [u64];

    fn deref(&self) -> &[u64] {
        &self.0
    }
}

/// Encodes vectors of one kind, and measures their distances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Codec {
    dimensions: usize,
    element: Element,
    metric: Metric,
    quantization: Quantization,
    /// The words before the factor.
    number_words: usize,
}

impl Codec {
    /// A codec for vectors whose numbers are given as `element`.
    pub fn new(
        dimensions: usize,
        element: Element,
        metric: Metric,
        quantization: Quantization,
    ) -> Result<Self, VectorError> {
        if !(1..=MAX_DIMENSIONS).contains(&dimensions) {
            return Err(VectorError::Dimensions);
        }
        let bits = match quantization {
            Quantization::None => 8 * element.size(),
            Quantization::Q8 => 8,
            Quantization::Binary => 1,
        };
        let number_words = (dimensions * bits).div_ceil(64);
        Ok(Self { dimensions, element, metric, quantization, number_words })
    }

    /// The numbers in a vector.
    pub fn dimensions(&self) -> usize {
        self.dimensions
    }

    /// The type in which numbers are given.
    pub fn element(&self) -> Element {
        self.element
    }

    /// What distance means.
    pub fn metric(&self) -> Metric {
        self.metric
    }

    /// How the numbers are stored.
    pub fn quantization(&self) -> Quantization {
        self.quantization
    }

    /// The length of a stored vector, in words of 8 bytes.
    #[inline]
    pub fn words(&self) -> usize {
        self.number_words + 1 + usize::from(self.stores_norm())
    }

    /// Encodes the little-endian bytes of a vector.
    pub fn encode_bytes(&self, bytes: &[u8]) -> Result<Vector, VectorError> {
        let expected = self.dimensions * self.element.size();
        if bytes.len() != expected {
            return Err(VectorError::Length { expected, found: bytes.len() });
        }
        self.encode_numbers(&self.element.read(bytes))
    }

    /// Encodes numbers, which it rounds to the stored type.
    pub fn encode_numbers(&self, numbers: &[f64]) -> Result<Vector, VectorError> {
        if numbers.len() != self.dimensions {
            return Err(VectorError::Length { expected: self.dimensions, found: numbers.len() });
        }
        if !self.element.holds(numbers) {
            return Err(VectorError::Range);
        }
        let mut words = vec![0; self.words()].into_boxed_slice();
        let scale = self.write_numbers(numbers, &mut words);
        let squared_norm = self.dot(&words, &words);
        let factor = match self.metric {
            Metric::Cosine if squared_norm > 0.0 => squared_norm.sqrt().recip(),
            Metric::Cosine => 0.0,
            Metric::InnerProduct | Metric::L2 => scale,
        };
        words[self.number_words] = factor.to_bits();
        if self.stores_norm() {
            words[self.number_words + 1] = (squared_norm * (scale * scale)).to_bits();
        }
        Ok(Vector(words))
    }

    /// Reads what [`Vector::as_bytes`] gave. Any bytes of the right length are a vector.
    pub fn load(&self, bytes: &[u8]) -> Result<Vector, VectorError> {
        let expected = 8 * self.words();
        if bytes.len() != expected {
            return Err(VectorError::Length { expected, found: bytes.len() });
        }
        Ok(Vector(bytes.as_chunks().0.iter().map(|&word| u64::from_le_bytes(word)).collect()))
    }

    /// The stored numbers of a vector as bytes. Bits are padded to a word.
    pub fn stored_bytes<'v>(&self, vector: &'v [u64]) -> &'v [u8] {
        let length = match self.quantization {
            Quantization::None => self.dimensions * self.element.size(),
            Quantization::Q8 => self.dimensions,
            Quantization::Binary => 8 * self.number_words,
        };
        &cast_slice(vector)[..length]
    }

    /// The stored numbers of a vector. Quantised ones are integers.
    pub fn stored_numbers(&self, vector: &[u64]) -> Vec<f64> {
        let sign = |at: usize| if vector[at / 64] >> (at % 64) & 1 == 1 { 1.0 } else { -1.0 };
        match self.quantization {
            Quantization::None => self.element.read(self.stored_bytes(vector)),
            Quantization::Q8 => Element::I8.read(self.stored_bytes(vector)),
            Quantization::Binary => (0..self.dimensions).map(sign).collect(),
        }
    }

    /// The distance of two vectors of this codec. It is never NaN.
    #[inline(always)]
    pub fn distance(&self, a: &[u64], b: &[u64]) -> f32 {
        let distance = if self.metric == Metric::L2 && !self.stores_norm() {
            simd::squared_distance(self.element, a, b, self.dimensions) as f32
        } else {
            self.distance_by_product(a, b)
        };
        if distance.is_nan() { f32::INFINITY } else { distance }
    }

    #[inline(always)]
    fn distance_by_product(&self, a: &[u64], b: &[u64]) -> f32 {
        let number = |vector: &[u64], at: usize| f64::from_bits(vector[self.number_words + at]);
        let product = self.dot(a, b) * (number(a, 0) * number(b, 0));
        match self.metric {
            // Rounding the cosine first makes the distance of equal vectors exactly 0.
            Metric::Cosine => (1.0 - product as f32).clamp(0.0, 2.0),
            Metric::InnerProduct => (1.0 - product) as f32,
            Metric::L2 => (number(a, 1) + number(b, 1) - 2.0 * product).abs() as f32,
        }
    }

    #[inline]
    fn stores_norm(&self) -> bool {
        self.metric == Metric::L2 && self.quantization != Quantization::None
    }

    /// The dot product of the stored numbers.
    #[inline(always)]
    fn dot(&self, a: &[u64], b: &[u64]) -> f64 {
        match self.quantization {
            Quantization::None => simd::dot(self.element, a, b, self.dimensions),
            Quantization::Q8 => simd::dot(Element::I8, a, b, self.dimensions),
            Quantization::Binary => {
                let words = self.number_words;
                self.dimensions as f64 - 2.0 * simd::differing_bits(&a[..words], &b[..words])
            }
        }
    }

    /// Returns what a stored 1 stands for.
    fn write_numbers(&self, numbers: &[f64], words: &mut [u64]) -> f64 {
        match self.quantization {
            Quantization::None => {
                self.element.write(numbers, cast_slice_mut(words));
                1.0
            }
            Quantization::Q8 => {
                let largest = largest_magnitude(numbers);
                let steps = if largest > 0.0 { 127.0 / largest } else { 0.0 };
                let scaled: Vec<f64> = numbers.iter().map(|number| number * steps).collect();
                Element::I8.write(&scaled, cast_slice_mut(words));
                largest / 127.0
            }
            Quantization::Binary => {
                for (at, &number) in numbers.iter().enumerate() {
                    words[at / 64] |= u64::from(number > 0.0) << (at % 64);
                }
                1.0
            }
        }
    }
}
