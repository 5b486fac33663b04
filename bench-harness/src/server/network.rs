//! A network namespace for this program and its servers, and a link with a delay in it.
//!
//! The link is a TUN device, because many kernels lack `netem`. A thread holds each packet back,
//! and returns it with its addresses swapped. So [`FAR_HOST`] is this machine seen from afar, and
//! TCP meets the true round trip.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ferrokit_engine::{Env, Error, Result};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::raw::{attach_tun, unshare_network};
use crate::contest::{failure, joined};

pub(super) const FAR_HOST: &str = "10.0.0.2";
const NEAR_HOST: &str = "10.0.0.1";
const TUN: &str = "/dev/net/tun";
const NEEDED: &str = "this needs a network namespace";
/// With much larger packets, Linux does not open the receive window.
const MTU: usize = 1500;

/// Leaves this program and its children only loopback. It must not have a second thread yet.
#[expect(clippy::disallowed_methods, reason = "a setting of the kernel, not an engine's file")]
pub(super) fn isolate() -> Result<()> {
    if unshare_network(false).is_err() {
        // A user other than root needs a user namespace, too.
        let failed = |error| failure(format!("{NEEDED}: {error}"));
        let user = rustix::process::geteuid().as_raw();
        unshare_network(true).map_err(failed)?;
        std::fs::write("/proc/self/uid_map", format!("0 {user} 1")).map_err(failed)?;
    }
    ip("link set lo up").map_err(|error| failure(format!("{NEEDED}: {error}")))
}

/// Runs `work` while packets to and from [`FAR_HOST`] take `delay`. Call [`isolate`] before.
pub(super) fn with_delay(
    env: &Env,
    delay: Duration,
    congestion: Option<&str>,
    work: &dyn Fn() -> Result<()>,
) -> Result<()> {
    let failed = |error| Error::io("bench.network", error).with_file(TUN);
    let device = OpenOptions::new().read(true).write(true).open(TUN).map_err(failed)?;
    attach_tun(&device, "wan").map_err(failed)?;
    ip(&format!("link set wan mtu {MTU} txqueuelen 10000 up"))?;
    ip(&format!("address add {NEAR_HOST} dev wan"))?;
    let control = congestion.map(|name| format!("congctl {name}")).unwrap_or_default();
    ip(&format!("route add {FAR_HOST} dev wan {control}"))?;
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let reflecting = scope.spawn(|| reflect(env, &device, delay, &is_over));
        let outcome = work();
        is_over.store(true, Ordering::Relaxed);
        joined(reflecting).map_err(failed)?;
        outcome
    })
}

fn reflect(env: &Env, mut device: &File, delay: Duration, is_over: &AtomicBool) -> io::Result<()> {
    let mut in_flight = VecDeque::<(Duration, Vec<u8>)>::new();
    let mut buffer = [0; MTU];
    while !is_over.load(Ordering::Relaxed) {
        let now = env.clock.monotonic();
        let arrived = in_flight.partition_point(|(due, _)| *due <= now);
        in_flight.drain(..arrived).try_for_each(|(_, packet)| device.write_all(&packet))?;
        let pause = in_flight.front().map_or(delay, |(due, _)| *due - now);
        let pause = Timespec::try_from(pause).map_err(io::Error::other)?;
        match poll(&mut [PollFd::new(device, PollFlags::IN)], Some(&pause)) {
            Ok(0) | Err(rustix::io::Errno::INTR) => continue,
            polled => polled?,
        };
        let length = device.read(&mut buffer)?;
        let is_ipv4 = buffer[0] >> 4 == 4;
        if is_ipv4 {
            // The checksums do not depend on the order of source and destination.
            buffer[12..20].rotate_left(4);
            in_flight.push_back((env.clock.monotonic() + delay, buffer[..length].to_vec()));
        }
    }
    Ok(())
}

fn ip(words: &str) -> Result<()> {
    let status = Command::new("ip").args(words.split_whitespace()).status();
    let status = status.map_err(|error| Error::io("bench.network", error).with_file("ip"))?;
    if status.success() { Ok(()) } else { Err(failure(format!("`ip {words}` has failed"))) }
}
