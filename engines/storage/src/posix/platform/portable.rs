//! What `fallocate` does, made of the weaker calls that other systems have.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use rustix::io::Errno;

/// Returns whether the system or the file system lacks a call. The first two codes are the same
/// only on Linux.
pub(crate) fn is_unsupported(error: &io::Error) -> bool {
    let codes = [Errno::OPNOTSUPP, Errno::NOTSUP, Errno::NOSYS, Errno::NOTTY];
    Errno::from_io_error(error).is_some_and(|code| codes.contains(&code))
}

/// Extends a file with zeros up to `end`. `reserve` takes the space for the added bytes, if the
/// file system can do that.
pub(super) fn extend(
    file: &File,
    end: u64,
    reserve: impl FnOnce(u64) -> io::Result<()>,
) -> io::Result<()> {
    let added = end.saturating_sub(file.metadata()?.len());
    if added == 0 {
        return Ok(());
    }
    match reserve(added) {
        Err(error) if !is_unsupported(&error) => Err(error),
        // `set_len` would cut off what another thread has written after the range meanwhile.
        _ => file.write_all_at(&[0], end - 1),
    }
}

/// Makes a range read as zeros, with a call `punch` that takes only whole blocks within the file.
#[cfg(any(test, target_os = "macos"))]
pub(super) fn punch_in_blocks(
    file: &File,
    range: std::ops::Range<u64>,
    block_bytes: u64,
    punch: impl FnOnce(std::ops::Range<u64>) -> io::Result<()>,
) -> io::Result<()> {
    let end = range.end.min(file.metadata()?.len());
    let start = range.start.min(end);
    let blocks_start = start.next_multiple_of(block_bytes).min(end);
    let blocks_end = (end - end % block_bytes).max(blocks_start);
    // This comes first, so that a file system without holes leaves the file as it was.
    if blocks_start < blocks_end {
        punch(blocks_start..blocks_end)?;
    }
    for edge in [start..blocks_start, blocks_end..end] {
        file.write_all_at(&vec![0; (edge.end - edge.start) as usize], edge.start)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[expect(clippy::disallowed_methods, reason = "a test's own scratch file")]
    fn file_with(name: &str, content: &[u8]) -> File {
        let path = std::env::temp_dir().join(format!("ferrokit-{name}-{}", std::process::id()));
        std::fs::write(&path, content).unwrap();
        let file = File::options().read(true).write(true).open(&path).unwrap();
        std::fs::remove_file(path).unwrap();
        file
    }

    fn content(file: &File) -> Vec<u8> {
        let mut content = vec![0; file.metadata().unwrap().len() as usize];
        file.read_exact_at(&mut content, 0).unwrap();
        content
    }

    #[test]
    fn extending_reserves_the_added_bytes_and_never_shortens() {
        let file = file_with("extend", b"abc");
        extend(&file, 2, |_| panic!("nothing is added")).unwrap();
        let full = extend(&file, 9, |_| Err(Errno::NOSPC.into())).unwrap_err();
        assert_eq!(full.kind(), io::ErrorKind::StorageFull);
        extend(&file, 4, |_| Err(Errno::NOTSUP.into())).unwrap();
        assert_eq!(content(&file), b"abc\0");
        let as_another_thread_writes = |added| {
            assert_eq!(added, 2);
            file.write_all_at(b"z", 6)
        };
        extend(&file, 6, as_another_thread_writes).unwrap();
        assert_eq!(content(&file), b"abc\0\0\0z");
    }

    #[test]
    fn exactly_the_range_becomes_zeros_and_all_its_whole_blocks_are_punched() {
        let file = file_with("punch", &[1; 14]);
        assert!(punch_in_blocks(&file, 1..13, 4, |_| Err(Errno::NOTSUP.into())).is_err());
        assert_eq!(content(&file), [1; 14]);
        for range in (0..18).flat_map(|start| (start..18).map(move |end| start..end)) {
            file.write_all_at(&[1; 14], 0).unwrap();
            let mut punched = Vec::new();
            let punch = |blocks| {
                punched.extend(blocks);
                file.write_all_at(&vec![0; punched.len()], punched[0])
            };
            punch_in_blocks(&file, range.clone(), 4, punch).unwrap();
            let expected = (0..14).map(|at| u8::from(!range.contains(&at)));
            assert!(expected.eq(content(&file)), "{range:?}");
            let is_whole = |at: &u64| range.contains(&(at & !3)) && range.contains(&(at | 3));
            assert!((0..12).filter(is_whole).eq(punched), "{range:?}");
        }
    }
}
