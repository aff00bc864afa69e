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
        let address = parse_network_address(address)?;
        // Kafka reads the two families with different classes, of which one allows a sign.
        let is_number = address.is_ipv6() || length.bytes().all(|byte| byte.is_ascii_digit());
        let length = length.parse::<i16>().ok().filter(|_| is_number)?;
        Self::around(address, u8::try_from(length).ok()?)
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

/// Reads every spelling that Kafka does, or a DENY that was imported from it would deny nobody:
/// leading zeros, and for IPv6 brackets and a zone, which is ignored. A mapped IPv4 address is
/// refused, because no client has one.
fn parse_network_address(text: &str) -> Option<IpAddr> {
    if !text.contains(':') {
        return without_leading_zeros(text).parse().ok().map(IpAddr::V4);
    }
    let text = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    let text = text.split_once('%').filter(|it| !it.1.is_empty()).map_or(text, |it| it.0);
    let address: Ipv6Addr = without_leading_zeros(text).parse().ok()?;
    address.to_ipv4_mapped().is_none().then_some(IpAddr::V6(address))
}

fn without_leading_zeros(address: &str) -> String {
    let numbers = address.split_inclusive(['.', ':']).map(|mut number| {
        while let [b'0', next, ..] = number.as_bytes()
            && next.is_ascii_hexdigit()
        {
            number = &number[1..];
        }
        number
    });
    numbers.collect()
}

/// Whether `host` is a network in CIDR notation, such as `10.0.0.0/8` or `fd00::/8`.
pub fn is_valid_network(host: &str) -> bool {
    host.contains('/') && HostRange::parse(host).is_some()
}

/// An address as Java prints it, which is the only spelling of one address that an ACL matches:
/// IPv6 is not shortened, and a mapped IPv4 address is IPv4.
pub(crate) fn host_text(host: IpAddr) -> String {
    match host.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|segment| format!("{segment:x}")).join(":"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_has_every_spelling_that_it_has_in_kafka() {
        #[rustfmt::skip] // columns
        let table = [
            ("010.000.0.0/08",      Some(("10.0.0.0", 8))),
            ("[fd00::]/8",          Some(("fd00::", 8))),
            ("[fe80::1%eth0]/+64",  Some(("fe80::", 64))),
            ("0fd00::010.0.0.0/8",  Some(("fd00::", 8))),
            ("::ffff:10.0.0.0/104", None),
            ("[fd00::/8",           None),
            ("fd00::%/8",           None),
            ("fd00::/-1",           None),
            ("[10.0.0.0]/8",        None),
            ("10.0.0.0/+8",         None),
            ("10.0.0/8",            None),
        ];
        for (text, network) in table {
            let expected = network.and_then(|it| HostRange::around(it.0.parse().unwrap(), it.1));
            assert_eq!(HostRange::parse(text), expected, "{text}");
        }
    }
}
