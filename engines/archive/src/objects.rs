//! [`Objects`]: the objects of an archive, compressed, checksummed and perhaps encrypted.
//!
//! ```text
//! object = "FKARCHIV" | format (1) | encrypted (1) | length (8) | id (8) | [wrapped key] | block*
//! block  = stored length (4) | a block of storage's codec
//! ```
//!
//! The id is a hash of the name and of the bytes before it, and enters the checksum of each block.
//! So an object is valid only whole, and under its own name.

use std::sync::Arc;

use ferrokit_engine::{Error, ErrorKind, Op, Result};
use ferrokit_primitives::leb128;
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::{BlockCodec, BlockContext, Compression, Host, KeyRing, ObjectTier};
use xxhash_rust::xxh3::xxh3_64;

use crate::catalog::Catalog;
use crate::names::Name;

const MAGIC: &[u8; 8] = b"FKARCHIV";
const FORMAT: u8 = 1;
/// The bytes before the id.
const HEAD_BYTES: usize = 18;
const BLOCK_BYTES: usize = 1 << 20;
/// A full segment and the longest record of a log fit.
const OBJECT_BYTES_MAX: u64 = 2 << 30;

/// The content of the object `archive-<id>`.
pub(crate) struct Owner {
    pub(crate) id: u64,
    /// The seed of the chunks' hashes. In an encrypted archive it is secret, so that a name does
    /// not confirm a guess of the content.
    pub(crate) seed: u64,
    /// The engine and its wrapper, as in a URL.
    pub(crate) layers: String,
}

/// An open destination. All its methods block.
pub(crate) struct Objects {
    host: Host,
    tier: Arc<dyn ObjectTier>,
    keys: Option<Arc<KeyRing>>,
}

impl Objects {
    pub(crate) fn new(host: &Host, tier: Arc<dyn ObjectTier>, keys: Option<Arc<KeyRing>>) -> Self {
        Self { host: host.clone(), tier, keys }
    }

    pub(crate) fn location(&self) -> &str {
        self.tier.location()
    }

    pub(crate) fn catalog(&self) -> Result<Catalog> {
        self.host.wait(self.tier.list("")).map(Catalog::of)
    }

    /// Uploads an object. It may be called again with the same content after a failure.
    pub(crate) fn put(&self, name: Name, plain: &[u8]) -> Result<()> {
        let text = name.to_string();
        let stored = self.encode(name, plain)?;
        let mut upload = self.tier.upload(&text).or_else(|_| {
            // The remains of an earlier attempt may be in the way.
            self.host.wait(self.tier.remove_unfinished(&text))?;
            self.tier.upload(&text)
        })?;
        self.host.wait(upload.append(stored))?;
        self.host.wait(upload.finish())
    }

    pub(crate) fn get(&self, catalog: &Catalog, name: Name) -> Result<Vec<u8>> {
        self.finish_get(name, self.begin_get(catalog, name))
    }

    /// Begins a download, so that several can overlap.
    pub(crate) fn begin_get(&self, catalog: &Catalog, name: Name) -> Op<'static, Vec<u8>> {
        let Some(bytes) = catalog.bytes_of(name) else {
            let missing = Error::new(ErrorKind::NotFound, "archive", "an object is missing");
            return Op::err(missing.with_file(&self.path(name)));
        };
        if bytes > OBJECT_BYTES_MAX {
            return Op::err(self.damaged(name, "the object is too long"));
        }
        let object = self.tier.open(&name.to_string(), bytes);
        object.map_or_else(Op::err, |object| object.read_at(0, bytes as usize))
    }

    pub(crate) fn finish_get(&self, name: Name, get: Op<'static, Vec<u8>>) -> Result<Vec<u8>> {
        self.decode(name, &self.host.wait(get)?)
    }

    /// Deletes objects, several at a time.
    pub(crate) fn delete(&self, names: &[Name]) -> Result<()> {
        let deletions: Vec<_> = names.iter().map(|it| self.tier.delete(&it.to_string())).collect();
        deletions.into_iter().try_for_each(|deletion| self.host.wait(deletion))
    }

    /// Frees the space of uploads that a crash has interrupted.
    pub(crate) fn remove_unfinished(&self) -> Result<()> {
        let kinds = ["archive-", "timeline-", "log-", "flush-", "checkpoint-", "chunk-"];
        kinds.iter().try_for_each(|kind| self.host.wait(self.tier.remove_unfinished(kind)))
    }

    pub(crate) fn put_owner(&self, owner: &Owner) -> Result<()> {
        let mut plain = Vec::new();
        leb128::push(&mut plain, owner.seed);
        plain.extend_from_slice(owner.layers.as_bytes());
        self.put(Name::Archive(owner.id), &plain)
    }

    /// Reads the owner, which also checks the key. Returns `None` if nothing is archived here.
    pub(crate) fn owner(&self, catalog: &Catalog) -> Result<Option<Owner>> {
        let id = match catalog.owners.as_slice() {
            [] if catalog.timelines.is_empty() => return Ok(None),
            [] => {
                let message = "the object archive-ID is missing";
                return Err(Error::corruption("archive", message, self.location(), 0));
            }
            [id] => *id,
            _ => {
                let message = "several stores have written here: there are two objects archive-ID";
                return Err(Error::invalid("archive", message).with_file(self.location()));
            }
        };
        let name = Name::Archive(id);
        let plain = self.get(catalog, name)?;
        let mut rest = plain.as_slice();
        let malformed = || self.damaged(name, "the object is malformed");
        let seed = leb128::take(&mut rest).ok_or_else(malformed)?;
        let layers = String::from_utf8(rest.to_vec()).map_err(|_| malformed())?;
        Ok(Some(Owner { id, seed, layers }))
    }

    pub(crate) fn damaged(&self, name: Name, what: &'static str) -> Error {
        Error::new(ErrorKind::Corruption, "archive", what).with_file(&self.path(name))
    }

    fn path(&self, name: Name) -> String {
        join(self.location(), &name.to_string())
    }

    fn encode(&self, name: Name, plain: &[u8]) -> Result<Vec<u8>> {
        let mut out = MAGIC.to_vec();
        out.extend([FORMAT, u8::from(self.keys.is_some())]);
        out.extend((plain.len() as u64).to_le_bytes());
        let file_id = id_of(name, &out);
        out.extend(file_id.to_le_bytes());
        let mut codec = BlockCodec::new(Compression::Lz4, BLOCK_BYTES)?;
        if let Some(keys) = &self.keys {
            let (key, wrapped) = keys.new_file_key(file_id)?;
            out.extend(wrapped);
            codec = codec.with_key(Arc::new(key));
        }
        let file = &self.path(name);
        for block in plain.chunks(BLOCK_BYTES) {
            out.extend([0; 4]);
            let start = out.len();
            codec.encode(BlockContext { file, file_id, offset: start as u64 }, block, &mut out)?;
            let stored_bytes = (out.len() - start) as u32;
            out[start - 4..start].copy_from_slice(&stored_bytes.to_le_bytes());
        }
        Ok(out)
    }

    fn decode(&self, name: Name, stored: &[u8]) -> Result<Vec<u8>> {
        let file = &self.path(name);
        let cut_short = || self.damaged(name, "the object is cut short");
        let mut rest = stored;
        let head: [u8; HEAD_BYTES] = take_array(&mut rest).ok_or_else(cut_short)?;
        let file_id = take_array(&mut rest).map(u64::from_le_bytes).ok_or_else(cut_short)?;
        if !head.starts_with(MAGIC) || file_id != id_of(name, &head) {
            return Err(self.damaged(name, "the header is damaged, or is that of another object"));
        }
        let [_, _, _, _, _, _, _, _, format, encrypted, length @ ..] = head;
        if format != FORMAT {
            let message = "the archive was written by a newer version";
            return Err(Error::new(ErrorKind::VersionTooNew, "archive", message).with_file(file));
        }
        let refuse = |why: &'static str| Error::invalid("archive", why).with_file(file);
        let mut codec = BlockCodec::new(Compression::Lz4, BLOCK_BYTES)?;
        match (&self.keys, encrypted != 0) {
            (None, false) => {}
            (None, true) => return Err(refuse("the archive is encrypted, and no key is given")),
            (Some(_), false) => return Err(refuse("a key is given, and the archive has none")),
            (Some(keys), true) => {
                let wrapped = take_array(&mut rest).ok_or_else(cut_short)?;
                let key = keys.unwrap_key(file_id, &wrapped).map_err(|error| match name {
                    // This object is read first. If it had the right key, the others are damaged.
                    Name::Archive(_) => refuse("the archive has another key").with_source(error),
                    _ => self.damaged(name, "the object's key is damaged").with_source(error),
                })?;
                codec = codec.with_key(Arc::new(key));
            }
        }
        let length = u64::from_le_bytes(length);
        let mut plain = Vec::new();
        while (plain.len() as u64) < length.min(OBJECT_BYTES_MAX) {
            let bytes = take_array(&mut rest).map(u32::from_le_bytes).ok_or_else(cut_short)?;
            let offset = (stored.len() - rest.len()) as u64;
            let block = rest.split_off(..bytes as usize).ok_or_else(cut_short)?;
            plain.extend_from_slice(&codec.decode(BlockContext { file, file_id, offset }, block)?);
        }
        if plain.len() as u64 != length || !rest.is_empty() {
            return Err(self.damaged(name, "the object has the wrong length"));
        }
        Ok(plain)
    }
}

fn id_of(name: Name, head: &[u8]) -> u64 {
    xxh3_64(&[name.to_string().as_bytes(), head].concat())
}

pub(crate) fn take_array<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}
