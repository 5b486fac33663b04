//! Each type of value as a map from the names of its elements to their values.
//!
//! A view knows nothing of cells. It reads and writes an ordinary value, and translates the changes
//! of commands.

mod hashes;
mod json;
mod lists;
mod side;
mod streams;
mod strings;
mod sweep;
mod tables;

use async_trait::async_trait;
use ferrokit_engine::WriteBatch;
use ferrokit_redis::changes::Change;
use ferrokit_redis::shared::{self, Increment};
use ferrokit_redis::types::KeyType;
use ferrokit_redis::{Db, Refusal, Result, Type};

pub(crate) use self::json::ancestors;
pub(crate) use self::lists::displaced_list_name;
pub use self::sweep::Sweep;
use crate::crdt::{Amount, Arithmetic, Bytes, Kind, Rank, Stamp};
use crate::state::Local;

/// What a write does to the elements of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Gives an element a value, in place of all that this store has seen of it.
    Assign {
        /// The element.
        name: Bytes,
        /// Its new value.
        value: Bytes,
        /// Decides between this and concurrent assignments.
        rank: Rank,
    },
    /// Increments an element.
    Add {
        /// The element.
        name: Bytes,
        /// The increment.
        amount: Amount,
        /// The value just before it, if there was one.
        old: Option<Bytes>,
        /// The value that the command has stored.
        new: Bytes,
    },
    /// Removes what this store has seen of an element.
    Remove {
        /// The element.
        name: Bytes,
    },
    /// Removes what this store has seen of all elements. The key keeps its deadline.
    Clear,
}

impl Operation {
    /// The one element that it concerns.
    pub fn name(&self) -> Option<&[u8]> {
        match self {
            Self::Assign { name, .. } | Self::Add { name, .. } | Self::Remove { name } => {
                Some(name)
            }
            Self::Clear => None,
        }
    }

    /// The operation of a command that has stored a value, perhaps by an increment.
    fn storing(name: &[u8], value: &[u8], increment: Option<Increment<'_>>) -> Self {
        let old = increment.and_then(|it| it.old);
        let amount = increment.and_then(|it| match it.arithmetic {
            shared::Arithmetic::Registers => Amount::registers(old, value),
            shared::Arithmetic::Score => Amount::between(Arithmetic::Score, old, value),
            _ => Amount::between(Arithmetic::Decimal, old, value),
        });
        let name = Bytes::from_slice(name);
        let value = Bytes::from_slice(value);
        match amount {
            Some(amount) => Self::Add { name, amount, old: old.map(Bytes::from_slice), new: value },
            None => Self::Assign { name, value, rank: Rank::Normal },
        }
    }
}

/// What one commit does to the elements of one key.
pub struct Written<'a> {
    /// The key.
    pub key: &'a [u8],
    /// Its changes since it last began anew, without `del`, `pexpireat` and `persist`.
    pub changes: &'a [Change<'a>],
    /// The changes begin with an empty value, whatever `before` has.
    pub is_new: bool,
    /// No other call gets this stamp.
    pub stamp: Stamp,
    /// Gives further times.
    pub local: &'a Local,
    /// The database before the commit.
    pub before: Db<'a>,
    /// The database after the commit, if the commit has an overlay.
    pub after: Option<Db<'a>>,
}

/// The value that a join gives an element. The key may show it already.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Update {
    /// The element.
    pub name: Bytes,
    /// `None` removes it.
    pub value: Option<Bytes>,
}

/// One step of a scan.
#[derive(Debug, Default)]
pub struct Scanned {
    /// Names and values.
    pub elements: Vec<(Bytes, Bytes)>,
    /// The cursor of the next step, if there is one.
    pub next: Option<Bytes>,
}

/// One locked key of one [`Kind`]. A view lives for one commit, and may keep state meanwhile.
///
/// The key has this kind or is absent. Its deadline is not the view's concern.
#[async_trait]
pub trait View: Send + Sync {
    /// Appends the operations of a commit, in their order. It writes no value.
    ///
    /// # Errors
    /// [`no_merge`] for a change without a merge rule.
    async fn capture(&mut self, written: Written<'_>, out: &mut Vec<Operation>) -> Result<()>;

    /// The value that the key shows for an element.
    async fn get(&mut self, db: &mut Db<'_>, key: &[u8], name: &[u8]) -> Result<Option<Bytes>>;

    /// Some hundred elements. The first cursor is empty. The key may be written between two steps,
    /// and an element that stays comes at least once.
    async fn scan(&mut self, db: &mut Db<'_>, key: &[u8], cursor: &[u8]) -> Result<Scanned>;

    /// Writes the outcome of a join, with its keyspace events. Each name comes once, in the order
    /// of arrival. Returns repairs, which are logged like a local write and then come here too.
    async fn put(
        &mut self,
        db: &mut Db<'_>,
        key: &[u8],
        updates: &[Update],
    ) -> Result<Vec<Operation>>;

    /// Precedes the removal of the whole value, by a command or by a join. A value that expires, or
    /// that a plain SET overwrites, goes without this call.
    async fn clear(&mut self, _db: &mut Db<'_>, _key: &[u8]) -> Result<()> {
        Ok(())
    }

    /// Adds the view's side entries to the commit.
    fn save(&mut self, _batch: &mut WriteBatch) {}

    /// Whether [`get`](Self::get) returns what was put, until this element is written again. Only
    /// then does the shadow leave the value out.
    fn shows(&self, _name: &[u8]) -> bool {
        true
    }
}

/// A view for one key.
pub fn view_of(kind: Kind) -> Box<dyn View> {
    match kind {
        Kind::String => Box::new(strings::Strings),
        Kind::Set => Box::new(tables::Table::Set),
        Kind::SortedSet => Box::new(tables::Table::SortedSet),
        Kind::Hash => Box::new(hashes::Hashes),

        Kind::List => Box::<lists::ListView>::default(),
        Kind::Stream => Box::<streams::StreamView>::default(),

        Kind::Json => Box::new(json::Json),
    }
}

/// The kind of a key's type.
///
/// # Errors
/// [`no_merge`] for a type without a merge rule.
pub fn kind_of(key: &[u8], key_type: KeyType) -> Result<Kind> {
    match key_type {
        KeyType::Builtin(Type::String) => Ok(Kind::String),
        KeyType::Builtin(Type::Set) => Ok(Kind::Set),
        KeyType::Builtin(Type::SortedSet) => Ok(Kind::SortedSet),
        KeyType::Builtin(Type::Hash) => Ok(Kind::Hash),
        KeyType::Builtin(Type::List) => Ok(Kind::List),
        KeyType::Builtin(Type::Stream) => Ok(Kind::Stream),
        KeyType::Module(name) if name == json::JSON_TYPE => Ok(Kind::Json),
        other => Err(no_merge(key, &format!("the type {}", other.name()))),
    }
}

/// Refuses a write of a shared key. `cause` names what has no merge rule.
pub fn no_merge(key: &[u8], cause: &str) -> Refusal {
    const SHOWN_BYTES: usize = 128;
    let key = key.get(..SHOWN_BYTES).unwrap_or(key).escape_ascii();
    let text = format!("NOMERGE the key '{key}' is shared, and regions cannot merge {cause}");
    Refusal::Text(text.into())
}
