//! The addresses and the network namespaces of the nodes.

use super::*;

/// Where a node runs.
pub(super) enum Host {
    Loopback(Ipv4Addr),
    /// A network namespace, which lasts as long as its holder.
    Namespace {
        ip: Ipv4Addr,
        holder: Process,
    },
}

impl Host {
    pub(super) fn on_bridge(index: usize) -> Self {
        // `cat` ends with this process, which has the other end of its input.
        let holder = command("unshare --net cat").stdin(Stdio::piped()).spawn().unwrap();
        let pid = holder.id();
        let ip = Ipv4Addr::new(10, 0, 0, index as u8 + 1);
        let host = Self::Namespace { ip, holder: Process(holder) };
        let own = fs::read_link("/proc/self/ns/net").unwrap();
        eventually(|| fs::read_link(format!("/proc/{pid}/ns/net")).ok().filter(|it| *it != own));
        shell(&format!("ip link add node{index} type veth peer name eth0 netns {pid}"));
        shell(&format!("ip link set node{index} master bridge0 up"));
        host.shell(&format!("ip address add {ip}/24 dev eth0"));
        host.shell("ip link set eth0 up");
        host.shell("ip link set lo up");
        host.shell("nft add table ip faults");
        host.shell("nft add chain ip faults input { type filter hook input priority 0 ; }");
        host
    }

    pub(super) fn ip(&self) -> Ipv4Addr {
        match self {
            Self::Loopback(ip) | Self::Namespace { ip, .. } => *ip,
        }
    }

    /// `nsenter` becomes the program, so signals reach that.
    pub(super) fn enter(&self, inner: Command) -> Command {
        let Self::Namespace { holder, .. } = self else { return inner };
        let mut outer = command(&format!("nsenter --net --target {} --", holder.0.id()));
        outer.arg(inner.get_program()).args(inner.get_args());
        outer.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        if let Some(directory) = inner.get_current_dir() {
            outer.current_dir(directory);
        }
        outer
    }

    pub(super) fn shell(&self, line: &str) {
        assert!(matches!(self, Self::Namespace { .. }), "this is the machine's own network");
        succeed(&mut self.enter(command(line)));
    }

    pub(super) fn drop_packets_from(&self, source: Ipv4Addr) {
        self.shell(&format!("nft add rule ip faults input ip saddr {source} drop"));
    }

    pub(super) fn accept_all_packets(&self) {
        if matches!(self, Self::Namespace { .. }) {
            self.shell("nft flush chain ip faults input");
        }
    }
}

/// The clients have the bridge's address, which no fault concerns.
pub(super) fn make_bridge() {
    // Only a new namespace has no link that is up, not even loopback.
    let links = shell("ip link show up");
    assert!(links.trim().is_empty(), "this network is in use: run scripts/node-partitions");
    shell("ip link set lo up");
    shell("ip link add bridge0 type bridge");
    shell("ip address add 10.0.0.254/24 dev bridge0");
    shell("ip link set bridge0 up");
}

/// An address that other test processes do not use.
pub(super) fn loopback(index: usize) -> Ipv4Addr {
    let [.., high, low] = std::process::id().to_be_bytes();
    Ipv4Addr::new(127, high % 254 + 1, low, index as u8 + 1)
}

pub(super) fn command(line: &str) -> Command {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().unwrap());
    command.args(words);
    command
}

pub(super) fn shell(line: &str) -> String {
    succeed(&mut command(line))
}

pub(super) fn succeed(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}
