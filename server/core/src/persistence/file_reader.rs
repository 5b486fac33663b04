//! [`FileReader`]: a file of the host as a stream.

use std::io::Read;
use std::sync::Arc;

use ferrokit_engine::Result;
use ferrokit_storage::{File, Host, OpenMode};

/// Reads a file of the host from start to end.
pub struct FileReader<'f> {
    host: &'f Host,
    pub path: String,
    file: Arc<dyn File>,
    offset: u64,
    pub end: u64,
}

impl<'f> FileReader<'f> {
    pub fn open(host: &'f Host, path: String) -> Result<Self> {
        let file = host.fs.open(&path, OpenMode::Read)?;
        Ok(Self { host, path, end: file.len()?, file, offset: 0 })
    }
}

impl Read for FileReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let len = (self.end - self.offset).min(buffer.len() as u64) as usize;
        if len == 0 {
            return Ok(0);
        }
        let read = self.host.wait(self.file.read_at(self.offset, len));
        let bytes = read.map_err(std::io::Error::other)?;
        buffer[..bytes.len()].copy_from_slice(&bytes);
        self.offset += bytes.len() as u64;
        Ok(bytes.len())
    }
}
