//! Pure functions of bytes: bits, HyperLogLog, patterns, decimals and checksums; and random samples.

pub mod bits;
pub(crate) mod crc64;
pub mod decimal;
pub mod glob;
pub mod hyperloglog;
pub mod lcs;
pub(crate) mod paced;
pub(crate) mod sampling;
