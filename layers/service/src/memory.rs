//! [`MemoryLimit`]: how much memory the system lets this process have.

use std::path::{Path, PathBuf};

/// The files of a control group that limit it: one of version 1, and two of version 2. Above
/// `memory.high` the system does not kill a process, but nearly stops it.
const LIMIT_FILES: [&str; 3] = ["memory.limit_in_bytes", "memory.max", "memory.high"];

/// The address space that the allocator and the threads reserve, however little they use.
const RESERVED_ADDRESS_BYTES: u64 = 3 << 29;
/// An engine maps several times the memory that it uses.
const ADDRESS_PARTS: u64 = 3;
const LEAST_BYTES_IN_ADDRESS_SPACE: u64 = 64 << 20;

/// The memory of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemoryLimit {
    /// The limit, which may be shared with other processes.
    pub bytes: u64,
    /// What sets it, in words for a log.
    pub origin: &'static str,
}

/// Returns the text of a file, or an empty one.
type Read<'a> = &'a dyn Fn(&Path) -> String;

impl MemoryLimit {
    /// The lowest limit of the process' control groups and of the machine. `None` without `/proc`.
    pub fn of_process() -> Option<Self> {
        Self::find(&read_system_file)
    }

    fn find(read: Read<'_>) -> Option<Self> {
        // Such a system refuses the engine's mappings, even if it would never touch them.
        let is_strict = read(Path::new("/proc/sys/vm/overcommit_memory")).trim() == "2";
        let limits = [
            (meminfo_bytes(read, "MemTotal:"), "the machine"),
            (meminfo_bytes(read, "CommitLimit:").filter(|_| is_strict), "the commit limit"),
            (address_space_bytes(read), "the limit of address space"),
            (control_group_bytes(read), "the control group"),
        ];
        let known = limits.into_iter().filter_map(|(it, origin)| Some(Self { bytes: it?, origin }));
        known.min_by_key(|limit| limit.bytes)
    }
}

/// The memory of the machine. `None` without `/proc`.
pub fn machine_bytes() -> Option<u64> {
    meminfo_bytes(&read_system_file, "MemTotal:")
}

fn read_system_file(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

fn meminfo_bytes(read: Read<'_>, field: &str) -> Option<u64> {
    let info = read(Path::new("/proc/meminfo"));
    let line = info.lines().find_map(|line| line.strip_prefix(field))?;
    line.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

/// The memory that fits `ulimit -v` and `ulimit -d`.
fn address_space_bytes(read: Read<'_>) -> Option<u64> {
    let limits = read(Path::new("/proc/self/limits"));
    let soft_limit = |name: &str| {
        let line = limits.lines().find_map(|line| line.strip_prefix(name))?;
        line.split_whitespace().next()?.parse::<u64>().ok()
    };
    let lowest = ["Max address space", "Max data size"].into_iter().filter_map(soft_limit).min()?;
    let bytes = lowest.saturating_sub(RESERVED_ADDRESS_BYTES) / ADDRESS_PARTS;
    Some(bytes.max(LEAST_BYTES_IN_ADDRESS_SPACE).min(lowest / 2))
}

/// The limit of a group also binds all groups below it.
fn control_group_bytes(read: Read<'_>) -> Option<u64> {
    let (mount_point, own) = own_group(read)?;
    let groups = own.ancestors().take_while(|group| group.starts_with(&mount_point));
    let files = groups.flat_map(|group| LIMIT_FILES.map(|name| group.join(name)));
    let visible = files.filter_map(|file| read(&file).trim().parse().ok());
    // Version 1 also tells the limits of the groups that a container does not see.
    let figures = read(&own.join("memory.stat"));
    let inherited = figures.lines().find_map(|it| it.strip_prefix("hierarchical_memory_limit "));
    visible.chain(inherited.and_then(|bytes| bytes.parse().ok())).min()
}

/// Returns where the control groups for memory are mounted, and the directory of this process' group.
fn own_group(read: Read<'_>) -> Option<(PathBuf, PathBuf)> {
    let has_memory = |controllers: &str| controllers.split(',').any(|name| name == "memory");
    // Each line is `number:controllers:path`. That of version 2 has no controllers.
    let memberships = read(Path::new("/proc/self/cgroup"));
    let mut groups = memberships.lines().filter_map(|it| it.split_once(':')?.1.split_once(':'));
    let of_version_1 = groups.clone().find(|(controllers, _)| has_memory(controllers));
    let (_, path) = of_version_1.or_else(|| groups.find(|(it, _)| it.is_empty()))?;

    read(Path::new("/proc/self/mountinfo")).lines().find_map(|line| {
        let (mount, file_system) = line.split_once(" - ")?;
        let is_for_memory = match Vec::from_iter(file_system.split(' '))[..] {
            ["cgroup", _, options] => of_version_1.is_some() && has_memory(options),
            ["cgroup2", ..] => of_version_1.is_none(),
            _ => false,
        };
        let [_, _, _, root, mount_point, ..] = Vec::from_iter(mount.split(' '))[..] else {
            return None;
        };
        // A container may mount only its own group. systemd writes a backslash into some names.
        let below_root = Path::new(path).strip_prefix(root.replace("\\134", "\\")).ok()?;
        let mount_point = Path::new(mount_point);
        is_for_memory.then(|| (mount_point.to_owned(), mount_point.join(below_root)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMINFO: (&str, &str) = ("/proc/meminfo", "MemTotal:  8000 kB\nCommitLimit:  4000 kB\n");
    const VERSION_2: (&str, &str) =
        ("/proc/self/mountinfo", "30 23 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw\n");

    fn limit_with(files: &[(&str, &str)]) -> Option<(u64, &'static str)> {
        let read = |path: &Path| {
            let file = files.iter().find(|(name, _)| Path::new(name) == path);
            file.map(|(_, text)| (*text).to_owned()).unwrap_or_default()
        };
        MemoryLimit::find(&read).map(|limit| (limit.bytes, limit.origin))
    }

    #[test]
    fn without_a_lower_limit_the_machine_counts() {
        assert_eq!(limit_with(&[]), None);
        let group = ("/proc/self/cgroup", "0::/\n");
        for limit in ["max\n", "9000000\n"] {
            let files = [MEMINFO, VERSION_2, group, ("/sys/fs/cgroup/memory.max", limit)];
            assert_eq!(limit_with(&files), Some((8_192_000, "the machine")));
        }
        let strict = ("/proc/sys/vm/overcommit_memory", "2\n");
        assert_eq!(limit_with(&[MEMINFO, strict]), Some((4_096_000, "the commit limit")));
        let limits =
            "Max data size  unlimited  unlimited  bytes\nMax address space  6000  9000  bytes\n";
        let files = [MEMINFO, ("/proc/self/limits", limits)];
        assert_eq!(limit_with(&files), Some((3000, "the limit of address space")));
        for (limit, expected) in [(1_u64 << 30, 64 << 20), (3 << 30, 512 << 20)] {
            let limits = format!("Max data size  {limit}  unlimited  bytes\n");
            assert_eq!(limit_with(&[("/proc/self/limits", &limits)]).unwrap().0, expected);
        }
    }

    #[test]
    fn in_version_2_the_lowest_limit_above_the_process_counts() {
        let group = ("/proc/self/cgroup", "0::/system.slice/db.service\n");
        let own = ("/sys/fs/cgroup/system.slice/db.service/memory.max", "5000\n");
        let neighbour = ("/sys/fs/cgroup/system.slice/other.service/memory.max", "10\n");
        for lowest in [
            "/sys/fs/cgroup/system.slice/db.service/memory.high",
            "/sys/fs/cgroup/system.slice/memory.max",
        ] {
            let files = [MEMINFO, VERSION_2, group, own, neighbour, (lowest, "3000\n")];
            assert_eq!(limit_with(&files), Some((3000, "the control group")), "{lowest}");
        }
    }

    #[test]
    fn in_version_1_a_container_finds_its_group_at_the_mount_point() {
        let group = ("/proc/self/cgroup", "5:cpu,cpuacct:/\n4:memory:/docker/a\\x2db\n0::/\n");
        let mounts = (
            "/proc/self/mountinfo",
            "1 0 0:1 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n\
             2 0 0:2 / /sys/fs/cgroup/cpu ro - cgroup cgroup rw,cpu,cpuacct\n\
             3 0 0:3 /docker/a\\134x2db /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n",
        );
        let own = ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "5000\n");
        let files = [MEMINFO, group, mounts, own];
        assert_eq!(limit_with(&files), Some((5000, "the control group")));
        let pod = ("/sys/fs/cgroup/memory/memory.stat", "rss 1\nhierarchical_memory_limit 3000\n");
        let files = [MEMINFO, group, mounts, own, pod];
        assert_eq!(limit_with(&files), Some((3000, "the control group")));
    }
}
