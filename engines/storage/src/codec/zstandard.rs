//! [`Zstandard`]: compression with reused contexts, with the feature `zstd`.

use std::io;
use std::sync::Mutex;

use ferrokit_primitives::lock;
use zstd::bulk::{Compressor, Decompressor};

/// The most contexts kept for reuse. Creating a context costs more than processing a block.
const CONTEXTS_MAX: usize = 16;

/// The contexts of one codec, which always compresses at the same level.
pub(super) struct Zstandard {
    compressors: Contexts<Compressor<'static>>,
    decompressors: Contexts<Decompressor<'static>>,
}

impl Zstandard {
    pub(super) const fn new() -> Self {
        Self { compressors: Contexts::new(), decompressors: Contexts::new() }
    }

    /// Returns the length of the output. It is an error if that does not fit.
    pub(super) fn compress(&self, level: i32, plain: &[u8], out: &mut [u8]) -> io::Result<usize> {
        let make = || Compressor::new(level);
        self.compressors.with(make, |context| context.compress_to_buffer(plain, out))
    }

    /// Returns the length of the output.
    pub(super) fn decompress(&self, payload: &[u8], plain: &mut [u8]) -> io::Result<usize> {
        let make = Decompressor::new;
        self.decompressors.with(make, |context| context.decompress_to_buffer(payload, plain))
    }
}

struct Contexts<T>(Mutex<Vec<T>>);

impl<T> Contexts<T> {
    const fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    fn with<R>(
        &self,
        make: impl FnOnce() -> io::Result<T>,
        work: impl FnOnce(&mut T) -> io::Result<R>,
    ) -> io::Result<R> {
        let kept = lock(&self.0).pop();
        let mut context = kept.map_or_else(make, Ok)?;
        let answer = work(&mut context);
        let mut contexts = lock(&self.0);
        if contexts.len() < CONTEXTS_MAX {
            contexts.push(context);
        }
        answer
    }
}
