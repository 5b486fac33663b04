//! The properties of a command and of its keys, with the names that COMMAND INFO gives them.

use ferrokit_protocol::Keyword;

use bitflags::bitflags;

bitflags! {
    /// Properties of a command, in the order of COMMAND INFO.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
    pub struct Flags: u32 {
        /// It may change data. CLIENT PAUSE WRITE delays it, and read-only scripts cannot run it.
        const WRITE = 1;
        /// It only reads data. Its keys are tracked for client-side caches.
        const READONLY = 1 << 1;
        /// It may add data, so it is refused at `maxmemory`.
        const DENYOOM = 1 << 2;
        /// It administers the server. MONITOR does not show it.
        const ADMIN = 1 << 3;
        /// It belongs to publish/subscribe.
        const PUBSUB = 1 << 4;
        /// Scripts cannot run it.
        const NOSCRIPT = 1 << 5;
        /// It may make its client wait.
        const BLOCKING = 1 << 6;
        /// It may run before the engine is open, so it cannot use data.
        const LOADING = 1 << 7;
        /// A replica may run it while its data is stale.
        const STALE = 1 << 8;
        /// MONITOR does not show it after it has run.
        const SKIP_MONITOR = 1 << 9;
        /// The slow log does not keep it.
        const SKIP_SLOWLOG = 1 << 10;
        /// It takes constant or logarithmic time.
        const FAST = 1 << 11;
        /// A client may run it before it is authenticated.
        const NO_AUTH = 1 << 12;
        /// A request may have no keys, although the command declares some.
        const NO_MANDATORY_KEYS = 1 << 13;
        /// A replica cannot run it while it loads in the background.
        const NO_ASYNC_LOADING = 1 << 14;
        /// MULTI cannot queue it.
        const NO_MULTI = 1 << 15;
        /// Some keys have no fixed position. [`Declaration::keys`](crate::Declaration::keys) sets
        /// it.
        const MOVABLEKEYS = 1 << 16;
        /// It may run while a script is busy.
        const ALLOW_BUSY = 1 << 17;
        /// It has effects beyond its client, although it writes no key.
        const MAY_REPLICATE = 1 << 18;
        /// It may use keys that it does not declare, or other databases. EXEC and scripts lock all
        /// keys for it.
        const UNDECLARED_KEYS = 1 << 19;
        /// Its handler is atomic by itself, usually because it makes one call of the database. So
        /// the server need not run it in a transaction, which saves time.
        const LOCKS_ITSELF = 1 << 20;
        /// Its handler asks the [`Frontend`](crate::Frontend) whether the user may use the keys that
        /// the request does not name. Otherwise `UNDECLARED_KEYS` needs a user with all keys.
        const CHECKS_ACCESS = 1 << 21;
        /// In a cluster it is about the data of all shards; see [`Reach`](crate::Reach). With several
        /// shards, transactions and scripts cannot run it.
        const ALL_SHARDS = 1 << 22;
        /// Its handler opens the value at argument 1 once, and does nothing else. So the commands of
        /// one round on a busy key can share the lock, the pages and the write. It needs
        /// `LOCKS_ITSELF`.
        const COMBINES = 1 << 23;
        /// With `BLOCKING`: it waits only if an option asks for that, and is not in `@blocking`.
        const BLOCKS_ON_REQUEST = 1 << 24;
    }

    /// The ACL categories, in the order of COMMAND INFO.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
    pub struct Categories: u32 {
        /// Keys and databases of any type.
        const KEYSPACE = 1;
        /// Follows from [`Flags::READONLY`].
        const READ = 1 << 1;
        /// Follows from [`Flags::WRITE`].
        const WRITE = 1 << 2;
        /// Sets.
        const SET = 1 << 3;
        /// Sorted sets.
        const SORTEDSET = 1 << 4;
        /// Lists.
        const LIST = 1 << 5;
        /// Hashes.
        const HASH = 1 << 6;
        /// Strings.
        const STRING = 1 << 7;
        /// Sparse arrays.
        const ARRAY = 1 << 31;
        /// Strings as bits.
        const BITMAP = 1 << 8;
        /// HyperLogLogs.
        const HYPERLOGLOG = 1 << 9;
        /// Geospatial indexes.
        const GEO = 1 << 10;
        /// Streams.
        const STREAM = 1 << 11;
        /// Publish/subscribe.
        const PUBSUB = 1 << 12;
        /// Follows from [`Flags::ADMIN`].
        const ADMIN = 1 << 13;
        /// Follows from [`Flags::FAST`].
        const FAST = 1 << 14;
        /// Every command that is not fast.
        const SLOW = 1 << 15;
        /// Follows from [`Flags::BLOCKING`].
        const BLOCKING = 1 << 16;
        /// Commands that can do harm.
        const DANGEROUS = 1 << 17;
        /// The client's connection.
        const CONNECTION = 1 << 18;
        /// MULTI and its relatives.
        const TRANSACTION = 1 << 19;
        /// Scripts and functions.
        const SCRIPTING = 1 << 20;
        /// JSON documents.
        const JSON = 1 << 21;
        /// Secondary indexes and their queries.
        const SEARCH = 1 << 22;
        /// Time series.
        const TIMESERIES = 1 << 23;
        /// Vector sets.
        const VECTORSET = 1 << 24;
        /// Bloom filters.
        const BLOOM = 1 << 26;
        /// Cuckoo filters.
        const CUCKOO = 1 << 27;
        /// Count-min sketches.
        const CMS = 1 << 28;
        /// Top-k sketches.
        const TOPK = 1 << 29;
        /// t-digests.
        const TDIGEST = 1 << 30;
    }

    /// How a command uses a key: one of the first four, and any of the others.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Access: u16 {
        /// The value is only read.
        const RO = 1;
        /// The value is read and changed.
        const RW = 1 << 1;
        /// The value is overwritten.
        const OW = 1 << 2;
        /// The key is removed.
        const RM = 1 << 3;
        /// The reply shows data of the value.
        const ACCESS = 1 << 4;
        /// Data of the value may be replaced.
        const UPDATE = 1 << 5;
        /// Data is added, and none is replaced.
        const INSERT = 1 << 6;
        /// Data of the value may be removed.
        const DELETE = 1 << 7;
        /// The argument is routed like a key, but is none.
        const NOT_KEY = 1 << 8;
        /// The use depends on other arguments.
        const VARIABLE_FLAGS = 1 << 9;
    }
}

impl Flags {
    /// The names that COMMAND INFO shows.
    pub fn names(self) -> impl Iterator<Item = String> {
        let own =
            Self::UNDECLARED_KEYS | Self::LOCKS_ITSELF | Self::CHECKS_ACCESS | Self::ALL_SHARDS;
        let shown = self - Self::MAY_REPLICATE - Self::COMBINES - Self::BLOCKS_ON_REQUEST - own;
        shown.iter_names().map(|(name, _)| name.to_ascii_lowercase())
    }
}

impl Categories {
    /// The names, without their `@`.
    pub fn names(self) -> impl Iterator<Item = String> {
        self.iter_names().map(|(name, _)| name.to_ascii_lowercase())
    }

    /// The category of that name, in any case.
    pub fn named(name: &[u8]) -> Option<Self> {
        Self::from_name(&str::from_utf8(Keyword::of(name).as_slice()).ok()?.to_ascii_uppercase())
    }
}

impl Access {
    /// A key whose data is only read.
    pub const READ: Self = Self::RO.union(Self::ACCESS);
    /// A key whose data is changed.
    pub const CHANGED: Self = Self::RW.union(Self::UPDATE);
    /// A key that is only written.
    pub const WRITTEN: Self = Self::OW.union(Self::UPDATE);
    /// A key whose data is returned and removed.
    pub const TAKEN: Self = Self::RW.union(Self::ACCESS).union(Self::DELETE);

    /// The names that COMMAND INFO shows. Redis writes the abbreviations in capitals.
    pub fn names(self) -> impl Iterator<Item = String> {
        let abbreviations = Self::RO | Self::RW | Self::OW | Self::RM;
        self.iter_names().map(move |(name, flag)| match abbreviations.contains(flag) {
            true => name.to_owned(),
            false => name.to_ascii_lowercase(),
        })
    }
}
