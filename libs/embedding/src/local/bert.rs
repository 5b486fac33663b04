//! [`Bert`]: the encoder of Devlin et al., for several texts without padding.
//!
//! The tokens of all texts are the rows of one matrix. Only attention takes the texts apart, so a
//! short text costs little beside a long one.

use std::convert::identity;

use candle_core::{Device, Module, Result, Tensor};
use candle_nn::ops::softmax_last_dim;
use candle_nn::{LayerNorm, VarBuilder, layer_norm};

use super::kernels::{AddBias, gelu};

pub(super) struct Shape {
    pub(super) layers: usize,
    pub(super) width: usize,
    pub(super) inner_width: usize,
    pub(super) heads: usize,
    pub(super) vocabulary: usize,
    pub(super) positions: usize,
    pub(super) token_types: usize,
    pub(super) epsilon: f64,
}

pub(super) struct Bert {
    words: Tensor,
    /// They include the embedding of the one token type.
    positions: Tensor,
    norm: LayerNorm,
    layers: Vec<Layer>,
    width: usize,
}

struct Layer {
    heads: usize,
    /// Queries, keys and values side by side. The queries are scaled.
    projection: Dense,
    attended: Dense,
    attended_norm: LayerNorm,
    inner: Dense,
    outer: Dense,
    outer_norm: LayerNorm,
}

struct Dense {
    /// A column for each output.
    weights: Tensor,
    bias: Tensor,
}

impl Bert {
    pub(super) fn load(weights: &VarBuilder<'_>, shape: &Shape) -> Result<Self> {
        let has_prefix = weights.contains_tensor("bert.embeddings.word_embeddings.weight");
        let weights = if has_prefix { weights.pp("bert") } else { weights.clone() };
        let embeddings = weights.pp("embeddings");
        let table = |name, rows| embeddings.pp(name).get((rows, shape.width), "weight");
        let token_type = table("token_type_embeddings", shape.token_types)?.get(0)?;
        let layer = |number| Layer::load(&weights.pp(format!("encoder.layer.{number}")), shape);
        Ok(Self {
            words: table("word_embeddings", shape.vocabulary)?,
            positions: table("position_embeddings", shape.positions)?.broadcast_add(&token_type)?,
            norm: layer_norm(shape.width, shape.epsilon, embeddings.pp("LayerNorm"))?,
            layers: (0..shape.layers).map(layer).collect::<Result<_>>()?,
            width: shape.width,
        })
    }

    pub(super) fn width(&self) -> usize {
        self.width
    }

    /// Returns a row for each token of each text.
    pub(super) fn forward(&self, texts: &[Vec<u32>]) -> Result<Tensor> {
        let tokens = Tensor::from_iter(texts.iter().flatten().copied(), &Device::Cpu)?;
        let places = texts.iter().flat_map(|tokens| 0..tokens.len() as u32);
        let places = Tensor::from_iter(places, &Device::Cpu)?;
        let inputs =
            self.words.index_select(&tokens, 0)? + self.positions.index_select(&places, 0)?;
        let states = self.norm.forward(&inputs?)?;
        self.layers.iter().try_fold(states, |states, layer| layer.forward(&states, texts))
    }
}

impl Layer {
    fn load(weights: &VarBuilder<'_>, shape: &Shape) -> Result<Self> {
        let Shape { width, inner_width, heads, epsilon, .. } = *shape;
        let square = |name| Dense::load(&weights.pp(name), width, width);
        let scale = ((width / heads) as f64).sqrt().recip();
        let query = square("attention.self.query")?;
        let key = square("attention.self.key")?;
        let value = square("attention.self.value")?;
        let projection = Dense {
            weights: Tensor::cat(&[(query.weights * scale)?, key.weights, value.weights], 1)?,
            bias: Tensor::cat(&[(query.bias * scale)?, key.bias, value.bias], 0)?,
        };
        Ok(Self {
            heads,
            projection,
            attended: square("attention.output.dense")?,
            attended_norm: layer_norm(width, epsilon, weights.pp("attention.output.LayerNorm"))?,
            inner: Dense::load(&weights.pp("intermediate.dense"), width, inner_width)?,
            outer: Dense::load(&weights.pp("output.dense"), inner_width, width)?,
            outer_norm: layer_norm(width, epsilon, weights.pp("output.LayerNorm"))?,
        })
    }

    fn forward(&self, states: &Tensor, texts: &[Vec<u32>]) -> Result<Tensor> {
        let projected = self.projection.forward(states)?;
        let mut start = 0;
        let mut contexts = Vec::new();
        for tokens in texts {
            contexts.push(self.attend(&projected.narrow(0, start, tokens.len())?)?);
            start += tokens.len();
        }
        let attended = self.attended.forward(&Tensor::cat(&contexts, 0)?)?;
        let states = self.attended_norm.forward(&(attended + states)?)?;
        let inner = states.matmul(&self.inner.weights)?;
        inner.inplace_op2(&self.inner.bias, &AddBias(gelu))?;
        self.outer_norm.forward(&(self.outer.forward(&inner)? + states)?)
    }

    /// Takes the queries, keys and values of one text.
    fn attend(&self, projected: &Tensor) -> Result<Tensor> {
        let tokens = projected.dim(0)?;
        let by_head = projected.reshape((tokens, 3 * self.heads, ()))?.transpose(0, 1)?;
        let by_head = by_head.contiguous()?;
        let part = |number| by_head.narrow(0, number * self.heads, self.heads);
        let shares = softmax_last_dim(&part(0)?.matmul(&part(1)?.t()?)?)?;
        shares.matmul(&part(2)?)?.transpose(0, 1)?.reshape((tokens, ()))
    }
}

impl Dense {
    fn load(weights: &VarBuilder<'_>, inputs: usize, outputs: usize) -> Result<Self> {
        Ok(Self {
            weights: weights.get((outputs, inputs), "weight")?.t()?.contiguous()?,
            bias: weights.get(outputs, "bias")?,
        })
    }

    fn forward(&self, inputs: &Tensor) -> Result<Tensor> {
        let outputs = inputs.matmul(&self.weights)?;
        outputs.inplace_op2(&self.bias, &AddBias(identity))?;
        Ok(outputs)
    }
}
