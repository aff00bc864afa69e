//! The hosts that an ACL can name: all, one address, or a network (KIP-1276).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::binding::WILDCARD;

/// The addresses whose first `length` bits are those of `first`. `None` stands for all addresses of
/// both families.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HostRange {
    pub length: u8,
    first: Option<IpAddr>,
}

impl HostRange {
    pub const ALL: Self = Self { length: 0, first: None };

    /// Reads the host of an ACL. Returns `None` for one that no client matches, such as a name.
    pub fn parse(text: &str) -> Option<Self> {
        if text == WILDCARD {
            return Some(Self::ALL);
        }
        let Some((address, length)) = text.split_once('/') else {
            let address = text.parse().ok().filter(|address| host_text(*address) == text)?;
            return Self::around(address, if address.is_ipv4() { 32 } else { 128 });
        };
        let is_number = length.bytes().all(|byte| byte.is_ascii_digit());
        Self::around(address.parse().ok()?, length.parse().ok().filter(|_| is_number)?)
    }

    /// The network of `address` with this prefix length, unless the address is shorter.
    pub fn around(address: IpAddr, length: u8) -> Option<Self> {
        let first = match address {
            IpAddr::V4(address) => {
                let mask = u32::MAX.checked_shl(32u32.checked_sub(length.into())?).unwrap_or(0);
                IpAddr::V4(Ipv4Addr::from_bits(address.to_bits() & mask))
            }
            IpAddr::V6(address) => {
                let mask = u128::MAX.checked_shl(128u32.checked_sub(length.into())?).unwrap_or(0);
                IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & mask))
            }
        };
        Some(Self { length, first: Some(first) })
    }
}

/// Whether `host` is a network in CIDR notation, such as `10.0.0.0/8` or `fd00::/8`.
pub fn is_valid_network(host: &str) -> bool {
    host.contains('/') && HostRange::parse(host).is_some()
}

/// An address as Java prints it, which is the only spelling of one address that an ACL matches:
/// IPv6 is not shortened, and a mapped IPv4 address is IPv4.
pub(super) fn host_text(host: IpAddr) -> String {
    match host.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|segment| format!("{segment:x}")).join(":"),
    }
}
