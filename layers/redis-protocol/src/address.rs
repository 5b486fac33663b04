//! The notation of addresses in replies and parameters.

/// `host:port`, with brackets around an address of IPv6.
pub fn join_address(host: &str, port: u32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
