//! The limit of open files, which bounds the number of clients.

/// Descriptors that are kept free for files and other sockets.
const SPARE_DESCRIPTORS: u64 = 256;

/// Raises the limit of open descriptors to serve `clients`. Returns how many clients it allows.
pub(crate) fn clients_within_descriptors(clients: usize) -> usize {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let wanted = (clients as u64).saturating_add(SPARE_DESCRIPTORS);
    let mut limit = getrlimit(Resource::Nofile);
    let Some(current) = limit.current.filter(|current| *current < wanted) else { return clients };
    let reachable = limit.maximum.map_or(wanted, |maximum| maximum.min(wanted));
    limit.current = Some(reachable);
    let allowed = if setrlimit(Resource::Nofile, limit).is_ok() { reachable } else { current };
    let allowed = usize::try_from(allowed.saturating_sub(SPARE_DESCRIPTORS)).unwrap_or(clients);
    allowed.clamp(1, clients)
}
