//! [`Flags`]: what a script or a function declares about itself.

/// In the order of their bits.
const NAMES: [&str; 5] =
    ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

/// The flags of a shebang line or of `redis.register_function`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Flags(u8);

impl Flags {
    /// These flags and one more. `None` if there is no flag of that name.
    pub fn with(self, name: &[u8]) -> Option<Self> {
        let bit = NAMES.iter().position(|known| known.as_bytes() == name)?;
        Some(Self(self.0 | 1 << bit))
    }

    /// The names of the flags that are set.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        (0..NAMES.len()).filter(move |bit| self.0 >> bit & 1 != 0).map(|bit| NAMES[bit])
    }

    /// Whether `no-writes` is absent.
    pub fn may_write(self) -> bool {
        self.0 & 1 == 0
    }

    /// Whether the script may write when memory is full.
    pub fn allows_oom(self) -> bool {
        self.0 & 2 != 0
    }

    /// Whether the script may run on a replica that refuses to serve stale data.
    pub fn allows_stale(self) -> bool {
        self.0 & 4 != 0
    }

    /// Whether `no-cluster` is absent.
    pub fn allows_cluster(self) -> bool {
        self.0 & 8 == 0
    }

    /// Whether the script may use keys of several slots of a cluster.
    pub fn allows_cross_slot_keys(self) -> bool {
        self.0 & 16 != 0
    }
}
