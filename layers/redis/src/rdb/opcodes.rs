//! The first bytes of the records that are no keys.

/// In Redis, the data that modules have attached to the next key.
pub(super) const KEY_METADATA: u8 = 243;
/// In Valkey, slots that a node of a cluster was taking over.
pub(super) const SLOT_IMPORT: u8 = 243;
pub(super) const SLOT_INFO: u8 = 244;
pub(super) const MODULE_AUX: u8 = 247;
pub(super) const IDLE: u8 = 248;
pub(super) const FREQUENCY: u8 = 249;
pub(super) const AUX: u8 = 250;
pub(super) const DATABASE_SIZE: u8 = 251;
pub(super) const EXPIRY_MILLIS: u8 = 252;
pub(super) const EXPIRY_SECS: u8 = 253;
pub(super) const DATABASE: u8 = 254;
pub(super) const END: u8 = 255;
