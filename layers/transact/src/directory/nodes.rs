//! The stored form of the directory tree.
//!
//! A directory's prefix is a packed integer. The metadata are tuples after the byte `0xfe`, and
//! their common prefix stands for the root.
//!
//! | key | value |
//! |---|---|
//! | `(prefix, 0, name)` | the prefix of a subdirectory |
//! | `(prefix, b"layer")` | the layer |
//! | `(root, b"version")` | major, minor and patch, each 4 bytes little-endian |
//! | `(root, b"hca", ..)` | the allocator |

use bytes::Bytes;
use ferrokit_engine::{Env, Error, ErrorKind, KeyRange, Result};

use super::{Directory, allocator, damaged};
use crate::{RangeOptions, Subspace, Txn};

const VERSION: [u8; 12] = [1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
const ALLOCATIONS_MAX: usize = 256;

#[derive(Clone, Copy)]
pub(super) enum Access {
    Read,
    Write,
}

#[derive(Debug, Clone)]
pub(super) struct Nodes {
    metadata: Subspace,
    content: Subspace,
    env: Env,
}

impl Nodes {
    pub(super) fn new(content: Subspace, env: Env) -> Self {
        Self { metadata: Subspace::from_bytes([content.prefix(), &[0xfe]].concat()), content, env }
    }

    pub(super) fn root(&self) -> Directory {
        Directory { subspace: self.metadata.clone(), layer: Bytes::new() }
    }

    pub(super) fn links(&self, directory: &Subspace) -> Result<Subspace> {
        self.node(directory)?.child(0_u8)
    }

    pub(super) async fn check_version<T: Txn>(
        &self,
        txn: &T,
        access: Access,
    ) -> Result<(), T::Error> {
        let key = self.node(&self.metadata)?.pack(b"version")?;
        // A range read, so that an unordered engine refuses each operation before it writes.
        let version = first_value(txn, &key).await?;
        match (version.as_deref(), access) {
            (None, Access::Write) => txn.set(key, VERSION).await,
            (Some(version), _) if version.len() != VERSION.len() => Err(damaged(&key).into()),
            // A newer minor version may be read, but not written.
            (None | Some([1, 0, 0, 0, ..]), Access::Read)
            | (Some([1, 0, 0, 0, 0, 0, 0, 0, ..]), Access::Write) => Ok(()),
            _ => {
                Err(Error::new(ErrorKind::VersionTooNew, "directory", "expected layout 1.0").into())
            }
        }
    }

    pub(super) async fn child<T: Txn>(
        &self,
        txn: &T,
        parent: &Directory,
        name: &str,
    ) -> Result<Option<Directory>, T::Error> {
        let link = self.links(&parent.subspace)?.pack(name)?;
        let Some(prefix) = txn.get(link.clone()).await? else { return Ok(None) };
        let subspace = self.target(&link, &prefix)?;
        let layer = txn.get(self.layer_key(&subspace)?).await?.unwrap_or_default();
        refuse_partition(&layer)?;
        Ok(Some(Directory { subspace, layer }))
    }

    pub(super) async fn create<T: Txn>(
        &self,
        txn: &T,
        parent: &Directory,
        name: &str,
        layer: &[u8],
    ) -> Result<Directory, T::Error> {
        let subspace = self.allocate(txn).await?;
        let layer = Bytes::copy_from_slice(layer);
        txn.set(self.layer_key(&subspace)?, layer.clone()).await?;
        txn.set(self.links(&parent.subspace)?.pack(name)?, subspace.prefix().to_vec()).await?;
        Ok(Directory { subspace, layer })
    }

    /// Clears each node before it visits the children, so it ends even if the links form a cycle.
    pub(super) async fn remove_tree<T: Txn>(&self, txn: &T, top: Subspace) -> Result<(), T::Error> {
        let mut pending = vec![top];
        while let Some(directory) = pending.pop() {
            let mut links = txn.range(self.links(&directory)?.range());
            while let Some((link, prefix)) = links.next().await.transpose()? {
                pending.push(self.target(&link, &prefix)?);
                // The size limit of the transaction thus bounds `pending`.
                txn.clear(link).await?;
            }
            txn.clear(self.layer_key(&directory)?).await?;
            txn.clear_range(KeyRange::prefix(directory.prefix())).await?;
        }
        Ok(())
    }

    async fn allocate<T: Txn>(&self, txn: &T) -> Result<Subspace, T::Error> {
        let space = self.node(&self.metadata)?.child(b"hca")?;
        for _ in 0..ALLOCATIONS_MAX {
            let Some(number) = allocator::allocate(txn, &space, &self.env).await? else { continue };
            let subspace = self.content.child(number)?;
            // The application's own keys share the store. A directory must not adopt them.
            if !txn.has_keys(KeyRange::prefix(subspace.prefix())).await? {
                return Ok(subspace);
            }
        }
        let message = "other keys occupy the prefixes of directories; use Directories::under";
        Err(Error::invalid("directory", message).into())
    }

    /// Accepts only prefixes of the allocator. Removing any other could clear unrelated keys.
    fn target(&self, link: &[u8], prefix: &[u8]) -> Result<Subspace> {
        self.content.unpack::<u64>(prefix).map_err(|_| damaged(link))?;
        Ok(Subspace::from_bytes(prefix))
    }

    fn node(&self, directory: &Subspace) -> Result<Subspace> {
        self.metadata.child(directory.prefix())
    }

    fn layer_key(&self, directory: &Subspace) -> Result<Vec<u8>> {
        self.node(directory)?.pack(b"layer")
    }
}

pub(super) fn refuse_partition(layer: &[u8]) -> Result<()> {
    if layer == b"partition" {
        return Err(Error::unsupported("directory", "partitions; use Directories::under"));
    }
    Ok(())
}

async fn first_value<T: Txn>(txn: &T, prefix: &[u8]) -> Result<Option<Bytes>, T::Error> {
    let mut entries = txn.range_with(KeyRange::prefix(prefix), RangeOptions::default().limit(1));
    Ok(entries.next().await.transpose()?.map(|(_, value)| value))
}
