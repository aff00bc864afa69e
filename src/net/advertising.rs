//! Chooses the host to advertise to each client when the configuration names none.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ottla_base::env::{Files, container};

/// Docker Desktop forwards the host's connections from the gateway of its virtual machine.
const DOCKER_DESKTOP_HOST: Ipv4Addr = Ipv4Addr::new(192, 168, 65, 1);

/// The host that responses on a listener give for this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum AdvertisedHost {
    /// The host in the node's registration.
    #[default]
    Registered,
    /// The host is chosen whenever a connection is accepted.
    PerClient,
    /// The host that was chosen for this connection.
    Chosen(Arc<str>),
}

/// A client on the container's host comes through a mapped port, and may have no route to the
/// container's own address. It appears as the gateway, or with rootless engines as the container
/// itself. Every other client has just reached `local`.
pub(super) fn choose_host(peer: IpAddr, local: IpAddr, files: &Files) -> Arc<str> {
    let is_host = peer == local
        || peer.is_loopback()
        || peer == DOCKER_DESKTOP_HOST
        || container::is_gateway(files, peer);
    if is_host { "localhost".into() } else { local.to_string().into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_container_host_gets_localhost_and_other_clients_the_address_they_reached() {
        let gateway = u32::from_ne_bytes([192, 0, 2, 1]);
        let v4 = format!("Iface\tDestination\tGateway\neth0\t00000000\t{gateway:08X}\t0003\n");
        let v6 = format!("{0:032} 00 {0:032} 00 20010db8{1:024} 00000400 eth0\n", 0, 1);
        let files =
            Files::with_contents(&[("/proc/net/route", &v4), ("/proc/net/ipv6_route", &v6)]);
        #[rustfmt::skip]
        let table = [
            ("192.0.2.1",    "192.0.2.7",    "localhost"),
            ("192.0.2.7",    "192.0.2.7",    "localhost"),
            ("127.0.0.1",    "127.0.0.2",    "localhost"),
            ("192.0.2.8",    "192.0.2.7",    "192.0.2.7"),
            ("198.51.100.3", "198.51.100.2", "198.51.100.2"),
            ("2001:db8::1",  "2001:db8::7",  "localhost"),
            ("2001:db8::8",  "2001:db8::7",  "2001:db8::7"),
        ];
        for (peer, local, host) in table {
            assert_eq!(&*choose_host(peer.parse().unwrap(), local.parse().unwrap(), &files), host);
        }
    }
}
