//! [`Observer`]: receives notifications of what happens to keys.
//!
//! An observer registers its [`Interest`]. Without any interest, a change costs one relaxed load.

use bitflags::bitflags;
use ferrokit_engine::KeyspaceId;

/// The client that did something. 0 is the server itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ClientId(pub u64);

bitflags! {
    /// The class of an event: a bit of `notify-keyspace-events`.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct EventClass: u32 {
        /// `g`: commands for keys of any type.
        const GENERIC = 1 << 0;
        /// `$`: strings.
        const STRING = 1 << 1;
        /// `l`: lists.
        const LIST = 1 << 2;
        /// `s`: sets.
        const SET = 1 << 3;
        /// `h`: hashes.
        const HASH = 1 << 4;
        /// `z`: sorted sets.
        const SORTED_SET = 1 << 5;
        /// `x`: a key expired.
        const EXPIRED = 1 << 6;
        /// `e`: a key was evicted.
        const EVICTED = 1 << 7;
        /// `t`: streams.
        const STREAM = 1 << 8;
        /// `m`: an absent key was read.
        const KEY_MISS = 1 << 9;
        /// `n`: a key was created.
        const NEW = 1 << 10;
        /// `d`: the types of modules.
        const MODULE = 1 << 11;
        /// `a`: arrays.
        const ARRAY = 1 << 12;
        /// `o`: the whole value of a key was replaced.
        const OVERWRITTEN = 1 << 13;
        /// `c`: it was replaced by one of another type.
        const TYPE_CHANGED = 1 << 14;
    }
}

impl EventClass {
    /// The letters of `notify-keyspace-events` and their classes.
    pub const LETTERS: &[(u8, Self)] = &[
        (b'g', Self::GENERIC),
        (b'$', Self::STRING),
        (b'l', Self::LIST),
        (b's', Self::SET),
        (b'h', Self::HASH),
        (b'z', Self::SORTED_SET),
        (b'x', Self::EXPIRED),
        (b'e', Self::EVICTED),
        (b't', Self::STREAM),
        (b'd', Self::MODULE),
        (b'm', Self::KEY_MISS),
        (b'n', Self::NEW),
        (b'a', Self::ARRAY),
        (b'o', Self::OVERWRITTEN),
        (b'c', Self::TYPE_CHANGED),
    ];
}

bitflags! {
    /// The notifications that an observer wants.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
    pub struct Interest: u32 {
        /// The events of all classes, except the two of replaced values, which cost a read.
        const EVENTS = EventClass::all().bits() & !Self::REPLACEMENTS.bits();
        /// The events `overwritten` and `type_changed`.
        const REPLACEMENTS = EventClass::OVERWRITTEN.bits() | EventClass::TYPE_CHANGED.bits();
        /// The fields that the events of hashes concern.
        const SUBKEYS = 1 << 30;
        /// Every modification of a key.
        const MODIFICATIONS = 1 << 31;
    }
}

impl Interest {
    /// Nothing.
    pub const NONE: Self = Self::empty();

    /// The interest in events of a class.
    #[must_use]
    pub const fn in_events(class: EventClass) -> Self {
        Self::from_bits_retain(class.bits())
    }

    /// Both interests.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        self.union(other)
    }

    /// Whether this includes all of `other`.
    #[inline]
    pub const fn includes(self, other: Self) -> bool {
        self.contains(other)
    }

    /// Whether this includes no notification.
    #[inline]
    pub const fn is_none(self) -> bool {
        self.is_empty()
    }
}

/// Something that happened to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Event {
    /// Its class.
    pub class: EventClass,
    /// The name, as in the channel of a keyevent notification.
    pub name: &'static str,
}

impl Event {
    /// A key was created.
    pub const NEW: Self = Self::new(EventClass::NEW, "new");
    /// An absent key was read.
    pub const MISSED: Self = Self::new(EventClass::KEY_MISS, "keymiss");
    pub(crate) const SET: Self = Self::string("set");
    pub(crate) const EXPIRE: Self = Self::generic("expire");

    /// An event of a class.
    pub const fn new(class: EventClass, name: &'static str) -> Self {
        Self { class, name }
    }

    /// An event of strings.
    pub const fn string(name: &'static str) -> Self {
        Self::new(EventClass::STRING, name)
    }

    /// An event of keys of any type.
    pub const fn generic(name: &'static str) -> Self {
        Self::new(EventClass::GENERIC, name)
    }
}

/// The fields that an event concerns. There are none without [`Interest::SUBKEYS`].
pub(crate) type Subkeys = Vec<Box<[u8]>>;

/// Receives notifications about keys, after each operation has taken effect. The methods run on the
/// command's thread: they must not block, and must not call the store.
pub trait Observer: Send + Sync {
    /// An event of a key.
    fn event(&self, event: Event, database: KeyspaceId, key: &[u8]);

    /// Follows [`event`](Self::event), if that concerns some fields of a hash. It needs
    /// [`Interest::SUBKEYS`].
    fn subkey_event(&self, _: Event, _database: KeyspaceId, _key: &[u8], _fields: &[Box<[u8]>]) {}

    /// A key was modified by `client`.
    fn modified(&self, database: KeyspaceId, key: &[u8], client: ClientId);

    /// A database was emptied. `None`: all databases.
    fn flushed(&self, database: Option<KeyspaceId>, client: ClientId);
}
