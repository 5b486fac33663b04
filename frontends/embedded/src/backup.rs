//! Backups: checkpoints of an open store.

use std::path::Path;

use ferrokit_engine::{CheckpointInfo, Error as EngineError};

use crate::error::Result;
use crate::handle::Ferrokit;

impl Ferrokit {
    /// Writes a consistent, complete copy of all databases into `directory`, which must be absent
    /// or empty. Reads and writes go on meanwhile. The copy is on the device on completion.
    ///
    /// [`Builder::restore_from`](crate::Builder::restore_from) makes a new store of any engine
    /// from it, and [`Builder::read_only`](crate::Builder::read_only) opens it as it is.
    ///
    /// # Errors
    /// `Unsupported` if the engine has no checkpoints, or is read-only; `InvalidArgument` if the
    /// directory is in use; the engine's errors.
    pub async fn checkpoint_to(
        &self,
        directory: impl AsRef<Path> + Send,
    ) -> Result<CheckpointInfo> {
        let engine = self.engine();
        let checkpoint = engine.as_checkpoint().ok_or_else(|| {
            if ferrokit_engines::is_read_only(&**engine) {
                let message = "the store is open read-only; restore from its directory instead";
                return EngineError::unsupported("checkpoint", message);
            }
            let name = engine.capabilities().engine;
            EngineError::unsupported("checkpoint", format!("the engine \"{name}\" has none"))
        })?;
        Ok(checkpoint.checkpoint(text(directory.as_ref())?).await?)
    }

    /// Like [`checkpoint_to`](Self::checkpoint_to), with a path that is text.
    ///
    /// # Errors
    /// As [`checkpoint_to`](Self::checkpoint_to).
    pub async fn checkpoint(&self, directory: impl AsRef<str> + Send) -> Result<CheckpointInfo> {
        self.checkpoint_to(directory.as_ref()).await
    }
}

/// The text of a path, as the engines' file systems need it.
pub(crate) fn text(path: &Path) -> Result<&str> {
    let is_no_text =
        || EngineError::invalid("path", format!("\"{}\" is not UTF-8 text", path.display())).into();
    path.to_str().ok_or_else(is_no_text)
}
