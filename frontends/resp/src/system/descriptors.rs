//! The limit of open files, which bounds the number of clients.

/// Descriptors that are kept free for files and other sockets.
const SPARE_DESCRIPTORS: u64 = 256;

/// Raises the limit of open descriptors to serve `clients`. Returns how many clients it allows.
pub(crate) fn clients_within_descriptors(clients: usize) -> usize {
    let wanted = (clients as u64).saturating_add(SPARE_DESCRIPTORS);
    let allowed = ferrokit_storage::raise_open_files_limit(wanted);
    let allowed = usize::try_from(allowed.saturating_sub(SPARE_DESCRIPTORS)).unwrap_or(clients);
    allowed.max(1).min(clients)
}
