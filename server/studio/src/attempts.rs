//! [`Attempts`]: limits the logins that fail, for each network.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

/// So many may fail at once. After that, one for each [`PERIOD`].
const BURST: u32 = 5;
const PERIOD: Duration = Duration::from_secs(12);
const NETWORKS_MAX: usize = 4096;

/// For each network, when its failures will be forgotten.
#[derive(Default)]
pub(crate) struct Attempts(HashMap<IpAddr, Duration>);

/// One machine often has 2⁶⁴ addresses of IPv6.
pub(crate) fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

impl Attempts {
    /// Counts a login as failed before it is tried, so that parallel ones gain nothing. The error is
    /// how long the network has to wait.
    pub(crate) fn begin(&mut self, peer: IpAddr, now: Duration) -> Result<(), Duration> {
        let network = network_of(peer);
        self.0.retain(|_, forgotten_at| *forgotten_at > now);
        if self.0.len() >= NETWORKS_MAX && !self.0.contains_key(&network) {
            return Err(PERIOD);
        }
        let forgotten_at = self.0.entry(network).or_insert(now);
        let wait = (*forgotten_at - now).saturating_sub(PERIOD * (BURST - 1));
        if !wait.is_zero() {
            return Err(wait);
        }
        *forgotten_at += PERIOD;
        Ok(())
    }

    /// Takes back one attempt. The earlier failures stay, or one known password would allow any
    /// number of guesses at another.
    pub(crate) fn succeed(&mut self, peer: IpAddr) {
        self.0.entry(network_of(peer)).and_modify(|at| *at = at.saturating_sub(PERIOD));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_waits_after_five_failures_whatever_succeeds_between_them() {
        let [peer, neighbour, stranger] =
            ["2001:db8::1", "2001:db8::2", "2001:db8:1::1"].map(|it| it.parse().unwrap());
        let mut attempts = Attempts::default();
        let now = Duration::from_secs(100);
        for _ in 0..BURST {
            attempts.begin(peer, now).unwrap();
            attempts.succeed(peer);
            attempts.begin(peer, now).unwrap();
        }
        assert_eq!(attempts.begin(neighbour, now), Err(PERIOD));
        assert_eq!(attempts.begin(stranger, now), Ok(()));
        assert_eq!(attempts.begin(peer, now + PERIOD), Ok(()));
        assert_eq!(attempts.begin(peer, now + PERIOD), Err(PERIOD));
    }
}
