//! [`Embedders`]: the models that the configuration declares, and the texts that queries give them.

mod embedder;
mod queries;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_embedding::Declaration;
use ferrokit_module::env::Env;
use ferrokit_module::{Refusal, Result};

pub(crate) use self::embedder::{Embedder, Running, Vectors, backoff};
pub(crate) use self::queries::{
    QueryVectors, Question, embed_texts, replace_texts, stand_in_for_texts,
};
use crate::refusals::{self, shown};
use crate::schema::{Embedding, Field, FieldKind};

#[derive(Default)]
pub(crate) struct Embedders(BTreeMap<String, Arc<Embedder>>);

impl Embedders {
    /// Takes the value of the parameter `search-embedders`.
    pub(crate) fn open(declarations: &str, env: &Env) -> Result<Self> {
        let mut embedders = BTreeMap::new();
        for text in declarations.split_whitespace() {
            let name = text.split('=').next().unwrap_or_default();
            let fault = |why: &dyn std::fmt::Display| {
                Refusal::Text(format!("search-embedders: {}: {why}", shown(name)).into())
            };
            let declaration: Declaration = text.parse().map_err(|error| fault(&error))?;
            let model = declaration.open().map_err(|error| fault(&error))?;
            let embedder = Embedder::new(model, declaration.limits, env.clone());
            if embedders.insert(declaration.name, Arc::new(embedder)).is_some() {
                return Err(fault(&"the name is declared twice"));
            }
        }
        Ok(Self(embedders))
    }

    fn named(&self, name: &str) -> Result<&Arc<Embedder>> {
        self.0.get(name).ok_or_else(|| refusals::unknown_embedder(shown(name)))
    }

    /// The embedder of a field. Vectors of another model cannot be compared with the field's.
    pub(crate) fn of(&self, embedding: &Embedding) -> Result<&Arc<Embedder>> {
        let embedder = self.named(&embedding.embedder)?;
        match embedder.model.name() {
            model if model == embedding.model => Ok(embedder),
            model => Err(refusals::other_model(shown(&embedding.model), shown(model))),
        }
    }

    /// Ties new fields to the models that their embedders have now.
    pub(crate) fn bind(&self, fields: &mut [Field]) -> Result<()> {
        for field in fields {
            let FieldKind::Vector(options) = &mut field.kind else { continue };
            let Some(embedding) = &mut options.embedding else { continue };
            if embedding.model.is_empty() {
                embedding.model = self.named(&embedding.embedder)?.model.name().to_owned();
            }
            let made = self.of(embedding)?.model.dimensions().unwrap_or(options.dimensions);
            if made != options.dimensions {
                return Err(refusals::other_dimensions(made, options.dimensions));
            }
        }
        Ok(())
    }

    /// The calls that have failed since the start.
    pub(crate) fn failures(&self) -> u64 {
        self.0.values().map(|embedder| embedder.failures.load(Ordering::Relaxed)).sum()
    }
}
