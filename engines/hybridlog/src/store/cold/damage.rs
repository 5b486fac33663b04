//! A cold read that meets a damaged record.
//!
//! If the record's key and link can be [told](DamagedRecord), that key has a
//! [loss marker](lost) as its value, and the chain goes on. Otherwise the chain is *cut*: every key
//! that was not found before has the marker, because its newest record may be the damaged one.

use std::collections::HashMap;
use std::sync::Mutex;

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_primitives::lock;

use super::answers::{ChainRecord, ColdValue};
use crate::address::LogicalAddress;
use crate::disk::damaged::DamagedRecord;
use crate::disk::image::read_record;
use crate::keyspaces::owner_of;
use crate::store::operations::long::lost;
use crate::store::tiers::Tiers;

/// The most examinations that are remembered.
const EXAMINED_MAX: usize = 1024;

/// The damaged records that were examined, which takes long.
#[derive(Default)]
pub(crate) struct ExaminedRecords(Mutex<HashMap<LogicalAddress, Option<DamagedRecord>>>);

/// Whether an error is that of wrong bytes. A missing object is none: it may come back.
pub(crate) fn is_damage(error: &Error) -> bool {
    error.kind() == ErrorKind::Corruption && std::error::Error::source(error).is_none()
}

impl ColdValue {
    /// The answer for a key whose record is damaged. A piece counts as missing, which fails the
    /// read of its value.
    pub(super) fn lost(physical: u64, error: &Error) -> Option<Self> {
        let marker = || Self { value: lost::marker(error), expire_at: 0, is_long: true };
        owner_of(physical).is_none().then(marker)
    }
}

impl ChainRecord {
    /// Stands for a damaged record whose key is certain.
    pub(super) fn lost(record: DamagedRecord, error: &Error) -> Self {
        let value = ColdValue::lost(record.physical, error).filter(|_| !record.was_empty());
        Self { physical: record.physical, key: record.key, value }
    }
}

impl Tiers {
    /// Examines the record whose read has failed with `error`.
    ///
    /// # Errors
    /// `error`, unless a second read shows damage too; `Io`.
    pub(in crate::store) async fn examine(
        &self,
        address: LogicalAddress,
        error: &Error,
    ) -> Result<Option<DamagedRecord>> {
        self.segments.damage.note(error);
        if !is_damage(error) {
            return Err(error.clone());
        }
        let examined = || lock(&self.examined.0);
        if let Some(known) = examined().get(&address) {
            return Ok(known.clone());
        }
        let bytes = self.rest_of_page(address).await?;
        if read_record(&bytes, address).is_some() {
            return Err(error.clone());
        }
        let record = DamagedRecord::of(&bytes, address);
        let mut examined = examined();
        if examined.len() < EXAMINED_MAX {
            examined.insert(address, record.clone());
        }
        Ok(record)
    }

    /// Reads a page from `address` on, unchecked. Returns no bytes if it cannot be decoded at all.
    pub(in crate::store) async fn rest_of_page(&self, address: LogicalAddress) -> Result<Vec<u8>> {
        let page = address.page(self.page_words_log2);
        let mut bytes = match async { self.segments.begin_page_read(page)?.await }.await {
            Err(error) if is_damage(&error) => Vec::new(),
            bytes => bytes?,
        };
        Ok(bytes.split_off(bytes.len().min(address.offset(self.page_words_log2) * 8)))
    }
}
