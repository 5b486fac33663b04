//! [`Directories`]: paths that stand for short key prefixes, in FoundationDB's layout.

mod allocator;
mod nodes;

use bytes::Bytes;
use ferrokit_engine::{Error, ErrorKind};

use self::nodes::{Access, Nodes, refuse_partition};
use crate::{Subspace, Transact, Txn};

/// An open directory. It does not notice its removal, so open it in the transaction that uses it if
/// others may remove it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Directory {
    /// Its keys. Subdirectories have subspaces of their own, outside this one.
    pub subspace: Subspace,
    /// The tag that it was created with.
    pub layer: Bytes,
}

/// A tree of directories. The empty path is the root, which can only be listed.
///
/// A `layer` is a tag that says what a directory holds. Opening checks it, unless it is empty.
/// Within one transaction, finish one change of the tree before the next begins.
///
/// # Errors
/// - `NotFound`: a directory does not exist.
/// - `InvalidArgument`: a directory exists already, has another layer, or is the root.
/// - `Unsupported`: the engine is unordered, or the layer is FoundationDB's `partition`.
#[derive(Debug, Clone)]
pub struct Directories {
    nodes: Nodes,
}

impl Directories {
    /// The tree at FoundationDB's default place. The store supplies randomness.
    ///
    /// The tree owns the keys that begin with `0xfe` or with `0x14..=0x1c`. Printable text never
    /// does, but a tuple that begins with an integer may. Allocation skips prefixes that have
    /// keys at that time. Removing a directory removes every key with its prefix. If other code
    /// writes such keys, use [`under`](Self::under).
    pub fn new(store: &impl Transact) -> Self {
        Self::under(store, Subspace::default())
    }

    /// A tree that keeps all its metadata and content under the prefix of `subspace`.
    pub fn under(store: &impl Transact, subspace: Subspace) -> Self {
        Self { nodes: Nodes::new(subspace, store.retry_policy().1.clone()) }
    }

    /// Creates a directory that does not exist, and its missing parents.
    pub async fn create<T: Txn>(
        &self,
        txn: &T,
        path: &[&str],
        layer: &[u8],
    ) -> Result<Directory, T::Error> {
        let (name, parents) = split(path)?;
        refuse_partition(layer)?;
        self.nodes.check_version(txn, Access::Write).await?;
        let mut parent = self.nodes.root();
        for name in parents {
            parent = match self.nodes.child(txn, &parent, name).await? {
                Some(child) => child,
                None => self.nodes.create(txn, &parent, name, b"").await?,
            };
        }
        if self.nodes.child(txn, &parent, name).await?.is_some() {
            return Err(invalid(path, "exists already").into());
        }
        self.nodes.create(txn, &parent, name, layer).await
    }

    /// Opens a directory that exists.
    pub async fn open<T: Txn>(
        &self,
        txn: &T,
        path: &[&str],
        layer: &[u8],
    ) -> Result<Directory, T::Error> {
        Ok(opened(self.require(txn, path).await?, path, layer)?)
    }

    /// Opens a directory, and creates it first if necessary.
    pub async fn create_or_open<T: Txn>(
        &self,
        txn: &T,
        path: &[&str],
        layer: &[u8],
    ) -> Result<Directory, T::Error> {
        match self.find(txn, path).await? {
            Some(directory) => Ok(opened(directory, path, layer)?),
            None => self.create(txn, path, layer).await,
        }
    }

    /// Whether a directory exists.
    pub async fn exists<T: Txn>(&self, txn: &T, path: &[&str]) -> Result<bool, T::Error> {
        Ok(self.find(txn, path).await?.is_some())
    }

    /// The sorted names of the directories directly below `path`.
    pub async fn list<T: Txn>(&self, txn: &T, path: &[&str]) -> Result<Vec<String>, T::Error> {
        let directory = self.require(txn, path).await?;
        let links = self.nodes.links(&directory.subspace)?;
        let mut entries = txn.range(links.range());
        let mut names = Vec::new();
        while let Some((key, _)) = entries.next().await.transpose()? {
            names.push(links.unpack::<String>(&key).map_err(|_| damaged(&key))?);
        }
        Ok(names)
    }

    /// Gives a directory a new path, whose parent must exist. Its keys stay where they are.
    pub async fn move_to<T: Txn>(
        &self,
        txn: &T,
        from: &[&str],
        to: &[&str],
    ) -> Result<Directory, T::Error> {
        let old_link = self.link(txn, from).await?;
        let new_link = self.link(txn, to).await?;
        let directory = self.require(txn, from).await?;
        if to.starts_with(from) {
            return Err(invalid(from, "cannot move into itself").into());
        }
        if txn.get(new_link.clone()).await?.is_some() {
            return Err(invalid(to, "exists already").into());
        }
        self.nodes.check_version(txn, Access::Write).await?;
        txn.set(new_link, directory.subspace.prefix().to_vec()).await?;
        txn.clear(old_link).await?;
        Ok(directory)
    }

    /// Removes a directory, its subdirectories and all their keys, which must fit into the
    /// transaction. Returns whether it existed.
    pub async fn remove<T: Txn>(&self, txn: &T, path: &[&str]) -> Result<bool, T::Error> {
        let Some(directory) = self.find(txn, path).await? else { return Ok(false) };
        let link = self.link(txn, path).await?;
        self.nodes.check_version(txn, Access::Write).await?;
        self.nodes.remove_tree(txn, directory.subspace).await?;
        txn.clear(link).await?;
        Ok(true)
    }

    async fn find<T: Txn>(&self, txn: &T, path: &[&str]) -> Result<Option<Directory>, T::Error> {
        self.nodes.check_version(txn, Access::Read).await?;
        let mut directory = self.nodes.root();
        for name in path {
            let Some(child) = self.nodes.child(txn, &directory, name).await? else {
                return Ok(None);
            };
            directory = child;
        }
        Ok(Some(directory))
    }

    async fn require<T: Txn>(&self, txn: &T, path: &[&str]) -> Result<Directory, T::Error> {
        let found = self.find(txn, path).await?;
        found
            .ok_or_else(|| Error::new(ErrorKind::NotFound, "directory", format!("{path:?}")).into())
    }

    /// The key by which the parent of `path` points to it.
    async fn link<T: Txn>(&self, txn: &T, path: &[&str]) -> Result<Vec<u8>, T::Error> {
        let (name, parents) = split(path)?;
        let parent = self.require(txn, parents).await?;
        Ok(self.nodes.links(&parent.subspace)?.pack(name)?)
    }
}

fn split<'a>(path: &'a [&'a str]) -> Result<(&'a str, &'a [&'a str]), Error> {
    match path {
        [parents @ .., name] => Ok((*name, parents)),
        [] => Err(invalid(path, "is the root, which can only be listed")),
    }
}

fn opened(directory: Directory, path: &[&str], layer: &[u8]) -> Result<Directory, Error> {
    split(path)?;
    if !layer.is_empty() && directory.layer != layer {
        return Err(invalid(path, &format!("has the layer {:?}", directory.layer)));
    }
    Ok(directory)
}

fn invalid(path: &[&str], problem: &str) -> Error {
    Error::invalid("directory", format!("{path:?} {problem}"))
}

fn damaged(key: &[u8]) -> Error {
    Error::new(ErrorKind::Corruption, "directory", "the metadata is malformed").with_key(key)
}
