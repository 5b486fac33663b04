//! The file `SEED`: stores the hash seed from the creation of a store until its first checkpoint.
//!
//! Sweeps visit keys in hash order. If a crash changed the seed, a resumed sweep would miss keys.
//! `SEED` is one line: the seed and its checksum, both in hex. The file is not read once a
//! checkpoint exists.

use ferrokit_engine::{ErrorKind, Result, block_on};
use ferrokit_storage::atomic_file::{join, read_file};
use ferrokit_storage::{Fs, replace_file};
use xxhash_rust::xxh3::xxh3_64;

const NAME: &str = "SEED";
const BYTES_MAX: usize = 64;

fn encode(seed: u64) -> Vec<u8> {
    format!("{seed:016x} {:016x}\n", xxh3_64(&seed.to_le_bytes())).into_bytes()
}

fn decode(bytes: &[u8]) -> Option<u64> {
    let digits = std::str::from_utf8(bytes).ok()?.split(' ').next()?;
    u64::from_str_radix(digits, 16).ok().filter(|seed| encode(*seed) == bytes)
}

/// Returns the seed of a store without a checkpoint. If none is stored, stores `drawn` durably and
/// returns it. A damaged file is replaced, since the data do not depend on the seed.
///
/// # Errors
/// `Io`. A full device is not an error: the next open draws another seed.
pub(crate) fn keep(fs: &dyn Fs, directory: &str, drawn: u64) -> Result<u64> {
    let path = join(directory, NAME);
    if fs.exists(&path)? {
        match block_on(read_file(fs, &path, BYTES_MAX)) {
            Ok(bytes) => {
                if let Some(seed) = decode(&bytes) {
                    return Ok(seed);
                }
            }
            Err(error) if error.kind() == ErrorKind::InvalidArgument => {}
            Err(error) => return Err(error),
        }
        tracing::warn!(path, "the seed of the hashes is damaged: sweeps under way may miss keys");
    }
    match block_on(replace_file(fs, directory, NAME, encode(drawn))) {
        Err(error) if error.kind() == ErrorKind::OutOfSpace => Ok(drawn),
        replaced => replaced.map(|()| drawn),
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use ferrokit_storage::sim::SimMachine;

    use super::*;

    #[test]
    fn the_first_seed_stays_unless_it_is_damaged() {
        let fs = SimMachine::new(1).host().fs;
        fs.create_dir_all("d").unwrap();
        assert_eq!(keep(&*fs, "d", 7).unwrap(), 7);
        assert_eq!(keep(&*fs, "d", 8).unwrap(), 7);
        for damaged in [&b"0000000000000009 0000000000000000\n"[..], b"", &[b'x'; 100]] {
            block_on(replace_file(&*fs, "d", NAME, damaged.to_vec())).unwrap();
            assert_eq!(keep(&*fs, "d", 9).unwrap(), 9);
            assert_eq!(keep(&*fs, "d", 10).unwrap(), 9);
        }
    }
}
