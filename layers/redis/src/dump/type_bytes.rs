//! The bytes that name the type and the encoding of a value.

pub(crate) const STRING: u8 = 0;
pub(crate) const LIST: u8 = 1;
pub(crate) const SET: u8 = 2;
pub(crate) const SORTED_SET_TEXT_SCORES: u8 = 3;
pub(crate) const HASH: u8 = 4;
pub(crate) const SORTED_SET: u8 = 5;
pub(crate) const MODULE: u8 = 7;
pub(crate) const HASH_ZIPMAP: u8 = 9;
pub(crate) const LIST_ZIPLIST: u8 = 10;
pub(crate) const SET_INTSET: u8 = 11;
pub(crate) const SORTED_SET_ZIPLIST: u8 = 12;
pub(crate) const HASH_ZIPLIST: u8 = 13;
pub(crate) const QUICKLIST_1: u8 = 14;
pub(crate) const STREAM_1: u8 = 15;
pub(crate) const HASH_LISTPACK: u8 = 16;
pub(crate) const SORTED_SET_LISTPACK: u8 = 17;
pub(crate) const QUICKLIST_2: u8 = 18;
pub(crate) const STREAM_2: u8 = 19;
pub(crate) const SET_LISTPACK: u8 = 20;
pub(crate) const STREAM_3: u8 = 21;

/// The types that only Redis has.
pub(crate) mod redis {
    /// Written by the release candidates of Redis 7.4, like the next one.
    pub(crate) const EARLY_EXPIRING_HASH: u8 = 22;
    pub(crate) const EARLY_EXPIRING_HASH_LISTPACK: u8 = 23;
    pub(crate) const EXPIRING_HASH: u8 = 24;
    pub(crate) const EXPIRING_HASH_LISTPACK: u8 = 25;
    pub(crate) const STREAM_4: u8 = 26;
    pub(crate) const STREAM_5: u8 = 27;
    pub(crate) const ARRAY: u8 = 28;
}

/// The types that only Valkey has.
pub(crate) mod valkey {
    pub(crate) const EXPIRING_HASH: u8 = 22;
}
