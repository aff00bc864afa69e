//! Reads the container's memory limit, mounts and gateways from procfs and sysfs.
//!
//! An unreadable file counts as empty, because none of these files exists on every system.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};

use super::Files;
use super::platform::read_kernel_file;

/// cgroup v1 reports "no limit" as a number near `i64::MAX`.
const UNLIMITED_BYTES: u64 = 1 << 60;

/// The lowest memory limit, in bytes, of this process's cgroup and its ancestors.
pub fn memory_limit(files: &Files) -> Option<u64> {
    let cgroup_limit = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let (root, name) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            "memory" => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
            _ => return None,
        };
        // A container may mount its own cgroup as the root, which is the last ancestor.
        let paths =
            Path::new(group).ancestors().map(|ancestor| Path::new(root).join(ancestor).join(name));
        paths.filter_map(|path| read_kernel_file(files, path).trim().parse::<u64>().ok()).min()
    };
    let lowest =
        read_kernel_file(files, "/proc/self/cgroup").lines().filter_map(cgroup_limit).min();
    lowest.filter(|bytes| *bytes < UNLIMITED_BYTES)
}

pub fn mount_points(files: &Files) -> Vec<PathBuf> {
    let mounts = read_kernel_file(files, "/proc/self/mounts");
    mounts.lines().filter_map(|line| line.split(' ').nth(1)).map(PathBuf::from).collect()
}

/// Whether `address` is the gateway of a route. The routing table is read on every call, because a
/// container can join a network at any time.
pub fn is_gateway(files: &Files, address: IpAddr) -> bool {
    let gateways = |path: &str, column: usize| -> Vec<u128> {
        let routes = read_kernel_file(files, path);
        let fields = routes.lines().filter_map(|line| line.split_whitespace().nth(column));
        fields.filter_map(|field| u128::from_str_radix(field, 16).ok()).collect()
    };
    match address {
        IpAddr::V4(address) => gateways("/proc/net/route", 2)
            .into_iter()
            .any(|gateway| Ipv4Addr::from((gateway as u32).to_ne_bytes()) == address),
        IpAddr::V6(address) => gateways("/proc/net/ipv6_route", 4)
            .into_iter()
            .any(|gateway| Ipv6Addr::from(gateway) == address),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_limit_is_the_lowest_among_the_cgroup_and_its_ancestors() {
        let v1 = "/sys/fs/cgroup/memory/memory.limit_in_bytes";
        #[rustfmt::skip]
        let table = [
            ("0::/\n",                     "/sys/fs/cgroup/memory.max",   "64\n",  Some(64)),
            ("0::/\n",                     "/sys/fs/cgroup/memory.max",   "max\n", None),
            ("0::/a/b\n",                  "/sys/fs/cgroup/a/memory.max", "64\n",  Some(64)),
            ("0::/a/b\n",                  "/sys/fs/cgroup/a/memory.max", "256\n", Some(128)),
            ("4:memory:/docker/x\n0::/\n", v1, "64\n",                             Some(64)),
            ("4:memory:/\n",               v1, "9223372036854771712\n",            None),
            ("",                           v1, "64\n",                             None),
        ];
        for (groups, path, limit, expected) in table {
            let inner = ("/sys/fs/cgroup/a/b/memory.max", "128\n");
            let files =
                Files::with_contents(&[("/proc/self/cgroup", groups), inner, (path, limit)]);
            assert_eq!(memory_limit(&files), expected, "{groups} {limit}");
        }
    }
}
