//! [`VectorOptions`]: the attributes of a VECTOR field.

use ferrokit_module::Result;
use ferrokit_vectors::{Algorithm, Codec, Element, Metric, Quantization, Shape};

use super::Embedding;
use crate::refusals::{self, refusal};
use crate::words::Words;

const ELEMENTS: [(&str, Element); 6] = [
    ("FLOAT32", Element::F32),
    ("FLOAT64", Element::F64),
    ("FLOAT16", Element::F16),
    ("BFLOAT16", Element::Bf16),
    ("INT8", Element::I8),
    ("UINT8", Element::U8),
];
const METRICS: [(&str, Metric); 3] =
    [("L2", Metric::L2), ("IP", Metric::InnerProduct), ("COSINE", Metric::Cosine)];
const DEFAULT_DEGREE: usize = 16;
const DEFAULT_BUILD_WIDTH: usize = 200;
/// Linking one vector holds a lock for a time in proportion to it.
const BUILD_WIDTH_MAX: usize = 4096;

/// The attributes of a VECTOR field.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct VectorOptions {
    /// FLAT, or HNSW with M and EF_CONSTRUCTION.
    pub algorithm: Algorithm,
    /// TYPE.
    pub element: Element,
    /// DIM.
    pub dimensions: usize,
    /// DISTANCE_METRIC.
    pub metric: Metric,
    /// COMPRESSION SQ8: the index keeps one byte for each number.
    pub is_quantized: bool,
    /// EF_RUNTIME: the candidates of a query that names no number.
    pub ef_runtime: usize,
    /// EPSILON: how far a range query looks beyond its radius.
    pub epsilon: f64,
    /// EMBEDDER and SOURCE: the server makes the vectors.
    pub embedding: Option<Embedding>,
    /// It is only reported. Each vector has a scale of its own, so nothing is trained.
    pub(crate) training_threshold: usize,
}

impl VectorOptions {
    /// An exact index of vectors of `f32`.
    pub fn flat(dimensions: usize, metric: Metric) -> Self {
        Self {
            algorithm: Algorithm::Flat,
            element: Element::F32,
            dimensions,
            metric,
            is_quantized: false,
            ef_runtime: 10,
            epsilon: 0.01,
            embedding: None,
            training_threshold: 10_240,
        }
    }

    /// A graph of vectors of `f32`.
    pub fn hnsw(dimensions: usize, metric: Metric) -> Self {
        let algorithm = Algorithm::Hnsw(Shape::new(DEFAULT_DEGREE, DEFAULT_BUILD_WIDTH));
        Self { algorithm, ..Self::flat(dimensions, metric) }
    }

    /// These options, for vectors that the server makes.
    #[must_use]
    pub fn embedded(self, embedding: Embedding) -> Self {
        Self { embedding: Some(embedding), ..self }
    }

    pub(crate) fn codec(&self) -> Result<Codec> {
        if self.is_quantized && !matches!(self.element, Element::F32 | Element::F16) {
            return Err(refusals::INVALID_COMPRESSION);
        }
        let quantization = if self.is_quantized { Quantization::Q8 } else { Quantization::None };
        Codec::new(self.dimensions, self.element, self.metric, quantization)
            .map_err(refusals::invalid_vector_options)
    }

    pub(crate) fn algorithm_name(&self) -> &'static str {
        if self.algorithm == Algorithm::Flat { "FLAT" } else { "HNSW" }
    }

    pub(crate) fn element_name(&self) -> &'static str {
        name_of(&ELEMENTS, self.element)
    }

    pub(crate) fn metric_name(&self) -> &'static str {
        name_of(&METRICS, self.metric)
    }

    /// Reads what follows the word VECTOR.
    pub(super) fn parse(words: &mut Words<'_>) -> Result<Self> {
        let is_graph = match words.keyword().as_deref() {
            Some("FLAT") => false,
            Some("HNSW") => true,
            Some("SVS-VAMANA") => return Err(refusals::NO_VAMANA),
            _ => return Err(refusal!("Bad arguments for vector similarity algorithm")),
        };
        let mut words = words.counted()?;
        let mut options = Self::flat(0, Metric::L2);
        let mut degree = DEFAULT_DEGREE;
        let mut build_width = DEFAULT_BUILD_WIDTH;
        let mut given = Vec::new();
        while let Some(attribute) = words.keyword() {
            match &*attribute {
                "TYPE" => options.element = choice(&ELEMENTS, &mut words)?,
                "DIM" => options.dimensions = words.integer()?,
                "DISTANCE_METRIC" => options.metric = choice(&METRICS, &mut words)?,
                "COMPRESSION" => options.is_quantized = choice(&[("SQ8", true)], &mut words)?,
                "TRAINING_THRESHOLD" => options.training_threshold = words.integer()?,
                "EMBEDDER" => {
                    options.embedding.get_or_insert_default().embedder = words.string()?
                }
                "SOURCE" => options.embedding.get_or_insert_default().source = words.string()?,
                "MODEL" => options.embedding.get_or_insert_default().model = words.string()?,
                // The arrays grow as needed.
                "INITIAL_CAP" | "BLOCK_SIZE" => _ = words.integer::<usize>()?,
                "M" if is_graph => degree = up_to(Shape::MAX_DEGREE, &mut words)?,
                "EF_CONSTRUCTION" if is_graph => build_width = up_to(BUILD_WIDTH_MAX, &mut words)?,
                "EF_RUNTIME" if is_graph => options.ef_runtime = up_to(usize::MAX, &mut words)?,
                "EPSILON" if is_graph => options.epsilon = words.float()?.max(0.0),
                _ => return Err(words.bad("this algorithm has no such attribute")),
            }
            given.push(attribute);
        }
        let is_given = |attribute: &str| given.iter().any(|it| it == attribute);
        if let Some(lack) = ["TYPE", "DIM", "DISTANCE_METRIC"].iter().find(|it| !is_given(it)) {
            return Err(refusal!("Missing mandatory parameter: a vector index needs {lack}"));
        }
        if options.embedding.is_some() && !(is_given("EMBEDDER") && is_given("SOURCE")) {
            return Err(refusal!("Missing mandatory parameter: EMBEDDER and SOURCE go together"));
        }
        if is_given("TRAINING_THRESHOLD") && !options.is_quantized {
            return Err(refusal!(
                "TRAINING_THRESHOLD is irrelevant when compression was not requested"
            ));
        }
        if is_graph {
            options.algorithm = Algorithm::Hnsw(Shape::new(degree, build_width));
        }
        Ok(options)
    }

    /// The attributes that [`parse`](Self::parse) reads.
    pub(super) fn attributes(&self) -> Vec<(&'static str, String)> {
        let mut attributes = vec![
            ("TYPE", self.element_name().to_owned()),
            ("DIM", self.dimensions.to_string()),
            ("DISTANCE_METRIC", self.metric_name().to_owned()),
        ];
        if let Algorithm::Hnsw(shape) = self.algorithm {
            attributes.push(("M", shape.degree().to_string()));
            attributes.push(("EF_CONSTRUCTION", shape.build_width().to_string()));
            attributes.push(("EF_RUNTIME", self.ef_runtime.to_string()));
            attributes.push(("EPSILON", self.epsilon.to_string()));
        }
        if self.is_quantized {
            attributes.push(("COMPRESSION", "SQ8".to_owned()));
            attributes.push(("TRAINING_THRESHOLD", self.training_threshold.to_string()));
        }
        if let Some(Embedding { embedder, source, model }) = self.embedding.clone() {
            attributes.extend([("EMBEDDER", embedder), ("SOURCE", source), ("MODEL", model)]);
        }
        attributes
    }
}

fn name_of<T: PartialEq>(names: &[(&'static str, T)], value: T) -> &'static str {
    names.iter().find(|(_, known)| *known == value).map_or("", |(name, _)| name)
}

fn choice<T: Copy>(names: &[(&str, T)], words: &mut Words<'_>) -> Result<T> {
    let chosen = names.iter().find(|(name, _)| words.take(name));
    chosen.map(|(_, value)| *value).ok_or_else(|| words.bad("unknown value"))
}

fn up_to(most: usize, words: &mut Words<'_>) -> Result<usize> {
    let number = words.integer()?;
    if (1..=most).contains(&number) { Ok(number) } else { Err(words.bad("out of range")) }
}
