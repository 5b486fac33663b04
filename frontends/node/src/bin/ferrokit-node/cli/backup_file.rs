//! The format of a backup. `docs/design.md` describes its bytes.
//!
//! Each checksum covers all bytes before it except other checksums. So a lost, repeated or moved
//! entry is noticed like a changed byte.

use std::io::{self, ErrorKind, Read, Write};

use ferrokit_client::{Bytes, Namespace};

const MAGIC: [u8; 8] = *b"FKBACKUP";
const VERSION: u32 = 1;
// The first byte of a record.
const USER: u8 = 0;
const SYSTEM: u8 = 1;
const END: u8 = 255;
/// The longest key or value. It bounds the memory that a damaged length can claim.
const FIELD_BYTES_MAX: u32 = 64 << 20;

/// A key and its value.
pub(super) struct Entry {
    pub(super) namespace: Namespace,
    pub(super) key: Bytes,
    pub(super) value: Bytes,
}

/// Writes a backup, which is valid only after [`finish`](Self::finish).
pub(super) struct Writer<W> {
    output: W,
    checksum: u32,
    entries: u64,
}

impl<W: Write> Writer<W> {
    pub(super) fn new(output: W, timestamp: u64) -> io::Result<Self> {
        let mut writer = Self { output, checksum: 0, entries: 0 };
        writer.record(&[&MAGIC, &VERSION.to_le_bytes()])?;
        writer.record(&[&timestamp.to_le_bytes()])?;
        Ok(writer)
    }

    pub(super) fn entry(
        &mut self,
        namespace: Namespace,
        key: &[u8],
        value: &[u8],
    ) -> io::Result<()> {
        let kind = match namespace {
            Namespace::User => USER,
            Namespace::System => SYSTEM,
            _ => return Err(io::Error::other("the node sent an internal namespace")),
        };
        self.entries += 1;
        self.record(&[&[kind], &length(key)?, key, &length(value)?, value])
    }

    /// Writes the end and flushes. Returns the number of entries.
    pub(super) fn finish(mut self) -> io::Result<u64> {
        let entries = self.entries;
        self.record(&[&[END], &entries.to_le_bytes()])?;
        self.output.flush()?;
        Ok(entries)
    }

    fn record(&mut self, fields: &[&[u8]]) -> io::Result<()> {
        for field in fields {
            self.checksum = crc32c::crc32c_append(self.checksum, field);
            self.output.write_all(field)?;
        }
        self.output.write_all(&self.checksum.to_le_bytes())
    }
}

fn length(field: &[u8]) -> io::Result<[u8; 4]> {
    match u32::try_from(field.len()) {
        Ok(len) if len <= FIELD_BYTES_MAX => Ok(len.to_le_bytes()),
        _ => Err(io::Error::other("a key or value is longer than 64 MiB")),
    }
}

/// Reads a backup. It returns only entries whose checksums are right.
pub(super) struct Reader<R> {
    /// No commit of the backup is later.
    pub(super) timestamp: u64,
    input: R,
    checksum: u32,
    entries: u64,
}

impl<R: Read> Reader<R> {
    pub(super) fn new(input: R) -> io::Result<Self> {
        let mut reader = Self { timestamp: 0, input, checksum: 0, entries: 0 };
        if reader.array::<8>()? != MAGIC {
            return Err(io::Error::other("it is not a backup of ferrokit-node"));
        }
        let version = u32::from_le_bytes(reader.array()?);
        reader.check()?;
        if version != VERSION {
            return Err(io::Error::other(format!(
                "the backup has format {version}; use a newer ferrokit-node"
            )));
        }
        reader.timestamp = u64::from_le_bytes(reader.array()?);
        reader.check()?;
        Ok(reader)
    }

    /// The next entry, or `None` once at the proper end of the file.
    pub(super) fn entry(&mut self) -> io::Result<Option<Entry>> {
        let namespace = match self.array::<1>()? {
            [USER] => Namespace::User,
            [SYSTEM] => Namespace::System,
            [END] => return self.end().map(|()| None),
            _ => return Err(self.damaged("a record is of no known kind")),
        };
        let key = self.field()?;
        let value = self.field()?;
        self.check()?;
        self.entries += 1;
        Ok(Some(Entry { namespace, key, value }))
    }

    fn end(&mut self) -> io::Result<()> {
        let entries = u64::from_le_bytes(self.array()?);
        self.check()?;
        if entries != self.entries {
            return Err(self.damaged("the number of entries is wrong"));
        }
        match self.input.read(&mut [0])? {
            0 => Ok(()),
            _ => Err(self.damaged("bytes follow its end")),
        }
    }

    fn check(&mut self) -> io::Result<()> {
        let expected = self.checksum;
        let found = u32::from_le_bytes(self.array()?);
        self.checksum = expected;
        if found == expected { Ok(()) } else { Err(self.damaged("a checksum is wrong")) }
    }

    fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.input.read_exact(&mut bytes).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => self.damaged("it ends early"),
            _ => error,
        })?;
        self.checksum = crc32c::crc32c_append(self.checksum, &bytes);
        Ok(bytes)
    }

    fn field(&mut self) -> io::Result<Bytes> {
        let len = u32::from_le_bytes(self.array()?);
        if len > FIELD_BYTES_MAX {
            return Err(self.damaged("a length is wrong"));
        }
        let mut bytes = Vec::new();
        if self.input.by_ref().take(len.into()).read_to_end(&mut bytes)? < len as usize {
            return Err(self.damaged("it ends early"));
        }
        self.checksum = crc32c::crc32c_append(self.checksum, &bytes);
        Ok(bytes.into())
    }

    fn damaged(&self, why: &str) -> io::Error {
        io::Error::other(format!("the backup is damaged after {} entries: {why}", self.entries))
    }
}
