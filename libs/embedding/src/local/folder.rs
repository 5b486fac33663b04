//! [`Folder`]: the files of a model, as sentence-transformers saves them and Hugging Face has them.

use std::fmt::Display;
use std::path::Path;

use candle_core::{DType, Device};
use candle_nn::VarBuilder;
use serde_json::Value;
use tokenizers::{Tokenizer, TruncationParams};

use super::bert::{Bert, Shape};
use crate::Error;

#[derive(Clone, Copy)]
pub(super) enum Pooling {
    Mean,
    FirstToken,
}

pub(super) struct Folder {
    pub(super) tokenizer: Tokenizer,
    pub(super) lowers_case: bool,
    pub(super) bert: Bert,
    pub(super) pooling: Pooling,
    pub(super) normalizes: bool,
}

fn fault(path: &Path, why: impl Display) -> Error {
    Error::lasting(format!("{}: {why}", path.display()))
}

fn read_json(path: &Path) -> Result<Value, Error> {
    let bytes = std::fs::read(path).map_err(|error| fault(path, error))?;
    serde_json::from_slice(&bytes).map_err(|error| fault(path, error))
}

impl Folder {
    pub(super) fn read(directory: &Path) -> Result<Self, Error> {
        let (pooling, normalizes) = read_steps(directory)?;
        let shape = read_shape(&directory.join("config.json"))?;
        let options = read_json(&directory.join("sentence_bert_config.json"))?;
        let tokens_max = options["max_seq_length"].as_u64().map_or(usize::MAX, |it| it as usize);
        Ok(Self {
            tokenizer: read_tokenizer(directory, tokens_max.min(shape.positions))?,
            lowers_case: options["do_lower_case"] == true,
            bert: read_weights(&directory.join("model.safetensors"), &shape)?,
            pooling,
            normalizes,
        })
    }
}

/// Returns the pooling, and whether the vectors get the length 1.
fn read_steps(directory: &Path) -> Result<(Pooling, bool), Error> {
    let path = directory.join("modules.json");
    let modules = read_json(&path)?;
    let modules = modules.as_array().map_or(&[][..], Vec::as_slice);
    let steps = modules.iter().map(|it| it["type"].as_str()?.rsplit('.').next());
    let steps: Vec<_> = steps.map(Option::unwrap_or_default).collect();
    let normalizes = match steps[..] {
        ["Transformer", "Pooling"] => false,
        ["Transformer", "Pooling", "Normalize"] => true,
        _ => return Err(fault(&path, format!("the steps {steps:?} are not supported"))),
    };
    let pooling = directory.join(modules[1]["path"].as_str().unwrap_or_default());
    Ok((read_pooling(&pooling.join("config.json"))?, normalizes))
}

fn read_pooling(path: &Path) -> Result<Pooling, Error> {
    let config = read_json(path)?;
    let options = config.as_object().into_iter().flatten();
    let chosen = options.filter(|(_, is_on)| **is_on == true);
    let modes = chosen.filter_map(|(name, _)| name.strip_prefix("pooling_mode_"));
    match modes.chain(config["pooling_mode"].as_str()).collect::<Vec<_>>()[..] {
        ["mean_tokens" | "mean"] => Ok(Pooling::Mean),
        ["cls_token" | "cls"] => Ok(Pooling::FirstToken),
        _ => Err(fault(path, "only pooling by the mean or by the first token is supported")),
    }
}

fn read_shape(path: &Path) -> Result<Shape, Error> {
    let config = read_json(path)?;
    let required =
        [("model_type", "bert"), ("hidden_act", "gelu"), ("position_embedding_type", "absolute")];
    for (name, value) in required {
        if !config[name].is_null() && config[name] != value {
            let why = format!("{name} is {}, and only \"{value}\" is supported", config[name]);
            return Err(fault(path, why));
        }
    }
    let count = |name: &str| {
        let count = config[name].as_u64().filter(|it| (1..1 << 24).contains(it));
        count.map(|it| it as usize).ok_or_else(|| fault(path, format!("{name} is missing")))
    };
    Ok(Shape {
        layers: count("num_hidden_layers")?,
        width: count("hidden_size")?,
        inner_width: count("intermediate_size")?,
        heads: count("num_attention_heads")?,
        vocabulary: count("vocab_size")?,
        positions: count("max_position_embeddings")?,
        token_types: count("type_vocab_size")?,
        epsilon: config["layer_norm_eps"].as_f64().unwrap_or(1e-12),
    })
}

fn read_tokenizer(directory: &Path, tokens_max: usize) -> Result<Tokenizer, Error> {
    let path = directory.join("tokenizer.json");
    let mut tokenizer = Tokenizer::from_file(&path).map_err(|error| fault(&path, error))?;
    let truncation = TruncationParams { max_length: tokens_max, ..TruncationParams::default() };
    let truncated = tokenizer.with_padding(None).with_truncation(Some(truncation));
    truncated.map_err(|error| fault(&path, error))?;
    Ok(tokenizer)
}

fn read_weights(path: &Path, shape: &Shape) -> Result<Bert, Error> {
    let bytes = std::fs::read(path).map_err(|error| fault(path, error))?;
    let weights = VarBuilder::from_buffered_safetensors(bytes, DType::F32, &Device::Cpu);
    weights.and_then(|it| Bert::load(&it, shape)).map_err(|error| fault(path, error))
}
