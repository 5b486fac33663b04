//! [`Archive`]: where an archive is, and its key.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_storage::atomic_file::read_file;
use ferrokit_storage::codec::Feature;
use ferrokit_storage::object::open_tier;
use ferrokit_storage::{Host, KeyId, KeyRing, ObjectTier};

use crate::catalog::Catalog;
use crate::objects::{Objects, Owner};

const KEY_BYTES: usize = 32;

/// The place of an archive. Making one does no I/O.
#[derive(Clone)]
pub struct Archive {
    place: Place,
    key_file: Option<String>,
}

#[derive(Clone)]
enum Place {
    Directory(String),
    Url(String),
    Tier(Arc<dyn ObjectTier>),
}

impl Archive {
    /// The archive in a directory, or at the URL of an object store, such as `s3://bucket/prefix`.
    /// A URL needs the cargo feature `object-store`, and takes credentials from the environment.
    pub fn at(location: impl Into<String>) -> Self {
        let location = location.into();
        let is_url = location.contains("://");
        let place = if is_url { Place::Url(location) } else { Place::Directory(location) };
        Self { place, key_file: None }
    }

    /// The archive in an object store of your own.
    pub fn in_tier(tier: Arc<dyn ObjectTier>) -> Self {
        Self { place: Place::Tier(tier), key_file: None }
    }

    /// The objects are encrypted with the key in this file of 32 bytes. An archive keeps the key
    /// that it was begun with. It needs the cargo feature `encryption`.
    #[must_use]
    pub fn with_key_file(mut self, path: impl Into<String>) -> Self {
        self.key_file = Some(path.into());
        self
    }

    /// Returns the archive with a path that does not depend on the working directory. Refuses one
    /// within the directory of its store.
    pub(crate) fn resolved(&self, host: &Host, store_directory: &str) -> Result<Self> {
        let Place::Directory(directory) = &self.place else { return Ok(self.clone()) };
        if directory.is_empty() {
            return Err(Error::invalid("archive", "a directory or a URL is wanted"));
        }
        let directory = host.fs.absolute(directory)?;
        if Path::new(&directory).starts_with(store_directory) {
            let message = "the archive must lie outside the directory of the store";
            return Err(Error::invalid("archive", message).with_file(&directory));
        }
        Ok(Self { place: Place::Directory(directory), ..self.clone() })
    }

    pub(crate) fn read_keys(&self, host: &Host) -> Result<Option<Arc<KeyRing>>> {
        let Some(path) = &self.key_file else { return Ok(None) };
        Feature::Encryption.require("archive")?;
        let refuse = || Error::invalid("archive", "a key file has 32 bytes").with_file(path);
        let bytes = match host.wait(read_file(&*host.fs, path, KEY_BYTES)) {
            Err(error) if error.kind() == ErrorKind::InvalidArgument => return Err(refuse()),
            bytes => bytes?,
        };
        let key: [u8; KEY_BYTES] = bytes.try_into().map_err(|_| refuse())?;
        Ok(Some(Arc::new(KeyRing::new(KeyId(1), &key))))
    }

    /// Opens the destination, and creates its directory.
    pub(crate) fn open(&self, host: &Host, keys: Option<Arc<KeyRing>>) -> Result<Objects> {
        let tier = match &self.place {
            Place::Directory(location) | Place::Url(location) => open_tier(host, location)?,
            Place::Tier(tier) => Arc::clone(tier),
        };
        Ok(Objects::new(host, tier, keys))
    }

    /// Opens an archive that must exist, and writes nothing.
    pub(crate) fn open_existing(&self, host: &Host) -> Result<(Objects, Catalog, Owner)> {
        let absent = || {
            let error = Error::new(ErrorKind::NotFound, "archive", "there is no archive here");
            error.with_file(self.location())
        };
        if let Place::Directory(directory) = &self.place
            && !host.fs.exists(directory)?
        {
            return Err(absent());
        }
        let objects = self.open(host, self.read_keys(host)?)?;
        let catalog = objects.catalog()?;
        let owner = objects.owner(&catalog)?.ok_or_else(absent)?;
        Ok((objects, catalog, owner))
    }

    fn location(&self) -> &str {
        match &self.place {
            Place::Directory(location) | Place::Url(location) => location,
            Place::Tier(tier) => tier.location(),
        }
    }
}

impl fmt::Debug for Archive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Archive")
            .field("location", &self.location())
            .field("key_file", &self.key_file)
            .finish()
    }
}
