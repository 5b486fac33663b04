//! [`Edition`]: the kinds of Redis and Valkey that differ in what they can hold.

use std::fmt::{self, Display};

use ferrokit_redis::rdb::{Abilities, Format};
use ferrokit_redis::types::TypeName;

use crate::parameters::redis_features::RedisFeatures;
use crate::state::records::RedisPosition;

/// The only type of a module that has the same payloads here as in Redis.
pub(super) const JSON: TypeName = TypeName::new("ReJSON-RL");

/// A replica gets the commands and the file of its edition. A later release reads them too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Edition {
    /// Also Valkey before 9.
    Redis7_2,
    Redis7_4,
    Redis8_8,
    Valkey9,
}

impl Edition {
    pub const ALL: [Self; 4] = [Self::Redis7_2, Self::Redis7_4, Self::Redis8_8, Self::Valkey9];

    pub(crate) fn abilities(self, features: RedisFeatures) -> Abilities {
        let format = match self {
            Self::Redis7_2 => Format::Common,
            Self::Redis7_4 => Format::Redis,
            Self::Redis8_8 => Format::Redis8_8,
            Self::Valkey9 => Format::Valkey,
        };
        let json = features.contains(RedisFeatures::JSON).then_some(JSON);
        Abilities::new(format, json.into_iter().collect())
    }
}

impl Display for Edition {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Redis7_2 => "redis-7.2",
            Self::Redis7_4 => "redis-7.4",
            Self::Redis8_8 => "redis-8.8",
            Self::Valkey9 => "valkey-9",
        })
    }
}

/// What Redis or Valkey has said in REPLCONF and PSYNC.
#[derive(Debug, Default, Clone, Copy)]
pub struct Handshake {
    /// Only Valkey names its version, from 8 on.
    valkey_major: Option<u32>,
    is_redis_8: bool,
    /// Where it wants to continue.
    pub asked: Option<RedisPosition>,
}

impl Handshake {
    pub(crate) fn note_capability(&mut self, name: &[u8]) {
        self.is_redis_8 |= name.eq_ignore_ascii_case(b"rdb-channel-repl");
    }

    pub(crate) fn note_version(&mut self, version: &[u8]) {
        let major = str::from_utf8(version).ok().and_then(|it| it.split('.').next()?.parse().ok());
        self.valkey_major = Some(major.unwrap_or(0));
    }

    /// The latest edition that the replica is known to be. It would drop its data for a file that
    /// it then cannot load.
    pub(crate) fn edition(&self, features: RedisFeatures) -> Edition {
        match self.valkey_major {
            Some(9..) => Edition::Valkey9,
            Some(_) => Edition::Redis7_2,
            None if self.is_redis_8 && features.contains(RedisFeatures::REDIS_8_8) => {
                Edition::Redis8_8
            }
            None if self.is_redis_8 || features.contains(RedisFeatures::REDIS_7_4) => {
                Edition::Redis7_4
            }
            None => Edition::Redis7_2,
        }
    }
}
