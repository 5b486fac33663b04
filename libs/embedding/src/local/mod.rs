//! [`Local`]: a model of sentence-transformers that runs in this process.

mod bert;
mod folder;
mod kernels;

use std::path::PathBuf;

use candle_core::Tensor;
use rayon::prelude::*;
use rayon::{ThreadPool, ThreadPoolBuilder};

use self::folder::{Folder, Pooling};
use crate::declaration::{Options, path_of};
use crate::{Error, ErrorKind, Model};

/// Texts are computed together up to so many tokens, so that their activations stay in the cache.
const GROUP_TOKENS: usize = 512;

#[derive(Debug, Clone)]
pub(crate) struct Settings {
    directory: PathBuf,
    model: String,
    threads: usize,
}

impl Settings {
    pub(crate) fn parse(directory: &str, options: &mut Options<'_>) -> Result<Self, Error> {
        let directory = path_of(directory)?;
        let last_part = || directory.file_name().map(|it| it.to_string_lossy().into_owned());
        let model = options.text("model").or_else(last_part);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Ok(Self {
            model: model.ok_or_else(|| Error::lasting("model= is missing"))?,
            // The other cores serve clients.
            threads: options.number("threads", 1..=1024)?.unwrap_or(cores.div_ceil(2)),
            directory,
        })
    }
}

pub(crate) struct Local {
    name: String,
    folder: Folder,
    threads: ThreadPool,
}

impl Local {
    pub(crate) fn open(settings: &Settings) -> Result<Self, Error> {
        let threads = ThreadPoolBuilder::new().num_threads(settings.threads);
        let threads = threads.thread_name(|_| "ferrokit-model".into()).build();
        let threads = threads.map_err(Error::lasting)?;
        let folder = threads.install(|| Folder::read(&settings.directory))?;
        Ok(Self { name: settings.model.clone(), folder, threads })
    }

    fn tokens_of(&self, text: &str) -> Result<Vec<u32>, Error> {
        let text = text.trim();
        let text = if self.folder.lowers_case { text.to_lowercase() } else { text.to_owned() };
        let encoding = self.folder.tokenizer.encode_fast(text, true);
        Ok(encoding.map_err(|why| Error::new(ErrorKind::Rejected, why))?.get_ids().to_vec())
    }

    fn embed_group(&self, texts: &[Vec<u32>]) -> candle_core::Result<Vec<Vec<f32>>> {
        let states = self.folder.bert.forward(texts)?;
        let mut start = 0;
        let mut vectors = Vec::new();
        for tokens in texts {
            vectors.push(self.pool(&states.narrow(0, start, tokens.len())?)?);
            start += tokens.len();
        }
        Ok(vectors)
    }

    /// Makes one vector of the states of a text's tokens.
    fn pool(&self, states: &Tensor) -> candle_core::Result<Vec<f32>> {
        let mut vector: Vec<f32> = match self.folder.pooling {
            Pooling::Mean => states.mean(0)?.to_vec1()?,
            Pooling::FirstToken => states.get(0)?.to_vec1()?,
        };
        if self.folder.normalizes {
            let length = vector.iter().map(|it| it * it).sum::<f32>().sqrt().max(1e-12);
            vector.iter_mut().for_each(|it| *it /= length);
        }
        Ok(vector)
    }
}

fn groups_of(mut texts: &[Vec<u32>]) -> Vec<&[Vec<u32>]> {
    let mut groups = Vec::new();
    while !texts.is_empty() {
        let mut tokens = 0;
        let fits = |text: &&Vec<u32>| {
            tokens += text.len();
            tokens <= GROUP_TOKENS
        };
        let (group, rest) = texts.split_at(texts.iter().take_while(fits).count().max(1));
        groups.push(group);
        texts = rest;
    }
    groups
}

impl Model for Local {
    fn name(&self) -> &str {
        &self.name
    }

    fn dimensions(&self) -> Option<usize> {
        Some(self.folder.bert.width())
    }

    fn embed(&self, texts: &[&str]) -> Result<Vec<Vec<f32>>, Error> {
        let texts: Vec<_> = texts.iter().map(|it| self.tokens_of(it)).collect::<Result<_, _>>()?;
        let mut vectors = Vec::new();
        // A query that comes meanwhile waits only for one round.
        for round in groups_of(&texts).chunks(self.threads.current_num_threads()) {
            let embed_all = || round.par_iter().map(|group| self.embed_group(group)).collect();
            let embedded: candle_core::Result<Vec<_>> = self.threads.install(embed_all);
            vectors.extend(embedded.map_err(Error::lasting)?.into_iter().flatten());
        }
        Ok(vectors)
    }
}
