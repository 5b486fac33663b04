//! The allocator of the process: mimalloc, which gives free pages back to the system.

use std::time::Duration;

use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// The allocator uses no huge pages, because they are taken and given back only as a whole. For that
/// it turns them off for the whole process, but engines ask for them for their own maps.
pub(crate) fn configure() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(false) {
        tracing::debug!(%error, "huge pages stay off");
    }
}

/// Gives back the pages that have been free for a few seconds. The allocator does that by itself
/// only while a thread allocates.
pub(crate) async fn release_idle_pages() {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        mimalloc::collect(false);
    }
}
