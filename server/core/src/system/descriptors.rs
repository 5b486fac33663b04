//! The limit of open files, which bounds the number of clients.

/// Descriptors that are kept free for files and other sockets.
const SPARE_DESCRIPTORS: u64 = 256;

/// Raises the limit of open descriptors to serve `clients`. Returns how many clients it allows.
pub(crate) fn clients_within_descriptors(clients: usize) -> usize {
    // As far as it goes: each client may also have links to an upstream, and to every other shard.
    let allowed = ferrokit_storage::raise_open_files_limit(u64::MAX);
    let allowed = usize::try_from(allowed.saturating_sub(SPARE_DESCRIPTORS)).unwrap_or(clients);
    allowed.max(1).min(clients)
}
