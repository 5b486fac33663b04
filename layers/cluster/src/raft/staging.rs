//! [`Staged`]: a received image, in a file. A replica keeps its old state until the image is whole.
//!
//! A file is the head and the pages, each after its length and its CRC-32C as little-endian `u32`.
//! Installing renames it first, so that an installation that was cut off can be repeated.

use std::sync::Arc;

use bytes::Bytes;
use ferrokit_engine::{Error, Result};
use ferrokit_storage::atomic_file::{TEMPORARY_SUFFIX, join};
use ferrokit_storage::{File, Fs, OpenMode};
use futures_util::stream::{BoxStream, TryStreamExt, try_unfold};

use super::machine::{Image, Machine, Reservation};
use crate::GroupId;
use crate::store::Store;
use crate::wire::{ImageHead, LogPoint, decode, encode};

const HEADER_BYTES: usize = 8;
/// The installation of such an image may use all of the reserve.
const SMALL_BYTES: u64 = 32 << 10;

/// Where the images of one replica lie.
#[derive(Clone)]
pub(super) struct Stage {
    pub(super) fs: Arc<dyn Fs>,
    pub(super) directory: String,
    pub(super) group: GroupId,
    pub(super) store: Store,
}

/// Dropping it removes the file, unless its installation has begun.
pub(super) struct Staged {
    pub(super) head: ImageHead,
    pub(super) transfer: u64,
    pub(super) bytes: u64,
    /// The size for which the device has room.
    pub(super) bytes_max: u64,
    stage: Stage,
    file: Arc<dyn File>,
    _reservation: Reservation,
}

impl Stage {
    pub(super) async fn begin(
        &self,
        transfer: u64,
        head: ImageHead,
        bytes_max: u64,
        reservation: Reservation,
    ) -> Result<Staged> {
        let name = format!("{}-{transfer:016x}{TEMPORARY_SUFFIX}", self.group);
        let file = self.fs.open(&join(&self.directory, &name), OpenMode::CreateNew)?;
        let first = encode(&head);
        let stage = self.clone();
        let mut staged =
            Staged { head, transfer, stage, file, bytes: 0, bytes_max, _reservation: reservation };
        staged.add(&first).await?;
        Ok(staged)
    }

    /// Installs the image whose installation has begun, if there is one.
    pub(super) async fn finish_installation(&self, machine: &dyn Machine) -> Result<()> {
        if !self.fs.exists(&self.installing_path())? {
            return Ok(());
        }
        self.fs.sync_dir(&self.directory)?;
        // The removal of the file may have been lost, and the replica may have gone on since.
        if machine.applied().and_then(|applied| applied.point) < self.installing_point().await? {
            let install = || async { machine.install(self.read_installing().await?).await };
            self.store.with_room_for(|| self.installing_bytes() > SMALL_BYTES, install).await?;
        }
        self.store.sync().await?;
        self.discard()
    }

    /// How far the image reaches whose installation has begun, if there is one.
    pub(super) async fn installing_point(&self) -> Result<Option<LogPoint>> {
        if !self.fs.exists(&self.installing_path())? {
            return Ok(None);
        }
        Ok(self.read_installing().await?.applied.point)
    }

    /// The size of that image, or 0.
    pub(super) fn installing_bytes(&self) -> u64 {
        let file = self.fs.open(&self.installing_path(), OpenMode::Read);
        file.and_then(|file| file.len()).unwrap_or(0)
    }

    pub(super) fn discard(&self) -> Result<()> {
        let path = self.installing_path();
        if !self.fs.exists(&path)? {
            return Ok(());
        }
        self.fs.remove_file(&path)?;
        self.fs.sync_dir(&self.directory)
    }

    async fn read_installing(&self) -> Result<Image> {
        let mut pages = read(self.fs.open(&self.installing_path(), OpenMode::Read)?)?;
        let head: ImageHead = decode(pages.try_next().await?.unwrap_or_default())?;
        Ok(Image { applied: head.applied.unwrap_or_default(), outline: head.outline, pages })
    }

    fn installing_path(&self) -> String {
        join(&self.directory, &format!("{}.image", self.group))
    }
}

impl Staged {
    pub(super) async fn add(&mut self, page: &[u8]) -> Result<()> {
        let length = (page.len() as u32).to_le_bytes();
        let checksum = crc32c::crc32c(page).to_le_bytes();
        let write = || self.file.write_at(self.bytes, [&length[..], &checksum, page].concat());
        let record = self.stage.store.with_room(write).await?;
        self.file.begin_writeback(self.bytes, record.len() as u64);
        self.bytes += record.len() as u64;
        Ok(())
    }

    pub(super) async fn sync(&self) -> Result<()> {
        self.file.sync_all().await
    }

    pub(super) async fn install(self, machine: &dyn Machine) -> Result<()> {
        self.stage.fs.rename(self.file.path(), &self.stage.installing_path())?;
        self.stage.finish_installation(machine).await
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        // After a rename there is no such file. One that stays is removed at the next start.
        _ = self.stage.fs.remove_file(self.file.path());
    }
}

fn read(file: Arc<dyn File>) -> Result<BoxStream<'static, Result<Bytes>>> {
    let end = file.len()?;
    Ok(Box::pin(try_unfold((file, 0), move |(file, offset)| async move {
        if offset == end {
            return Ok(None);
        }
        let damaged = || Error::corruption("cluster", "an image is damaged", file.path(), offset);
        let header = file.read_at(offset, HEADER_BYTES).await?;
        let ([length, checksum], []) = header.as_chunks() else { return Err(damaged()) };
        let start = offset + HEADER_BYTES as u64;
        let length = u32::from_le_bytes(*length);
        if u64::from(length) > end - start {
            return Err(damaged());
        }
        let page = file.read_at(start, length as usize).await?;
        if crc32c::crc32c(&page) != u32::from_le_bytes(*checksum) {
            return Err(damaged());
        }
        Ok(Some((Bytes::from(page), (file, start + u64::from(length)))))
    })))
}
