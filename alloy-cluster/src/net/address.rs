//! Chooses the address that a node tells the others, if it listens on all addresses of its machine.

use std::net::IpAddr;

use tokio::net::UdpSocket;

use crate::Error;
use crate::net::place::{Lookup, Place};

/// Returns the address of the route to `join`, or else the machine's only one. `bound` is the
/// unspecified address on which the node listens.
pub(super) async fn advertised_ip(
    bound: IpAddr,
    join: Option<&Place>,
    lookup: Lookup,
) -> Result<IpAddr, Error> {
    match route_to(join, lookup).await {
        Some(ip) => Ok(ip),
        None => choose(bound, &machine_addresses()),
    }
}

/// Returns the local address that this machine would send from. Connecting a UDP socket sends
/// nothing, it only selects the route.
async fn route_to(join: Option<&Place>, lookup: Lookup) -> Option<IpAddr> {
    let towards = join?.resolve(lookup).await.ok()?.into_iter().next()?;
    let from = if towards.is_ipv4() {
        "0.0.0.0:0"
    } else {
        "[::]:0"
    };
    let socket = UdpSocket::bind(from).await.ok()?;
    socket.connect(towards).await.ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Returns the addresses of the interfaces that are up and connected.
#[cfg(unix)]
fn machine_addresses() -> Vec<IpAddr> {
    use nix::net::if_::InterfaceFlags;
    let ip_of = |interface: nix::ifaddrs::InterfaceAddress| {
        let address = interface.address?;
        let ipv4 = address.as_sockaddr_in().map(|address| address.ip().into());
        ipv4.or(address.as_sockaddr_in6().map(|address| address.ip().into()))
    };
    let interfaces = nix::ifaddrs::getifaddrs().into_iter().flatten();
    interfaces
        .filter(|interface| interface.flags.contains(InterfaceFlags::IFF_RUNNING))
        .filter_map(ip_of)
        .collect()
}

/// Returns no address, so that the caller has to name one.
#[cfg(not(unix))]
fn machine_addresses() -> Vec<IpAddr> {
    Vec::new()
}

/// Chooses the one address that reaches farthest. Loopback comes last: it is right only on a
/// machine that no other one can reach. A guess among equals could split the cluster unnoticed.
fn choose(bound: IpAddr, addresses: &[IpAddr]) -> Result<IpAddr, Error> {
    let rank = |address: &IpAddr| match address {
        IpAddr::V4(ip) => Some((ip.is_loopback(), ip.is_link_local(), false)),
        IpAddr::V6(ip) if bound.is_ipv4() || ip.is_unicast_link_local() => None,
        IpAddr::V6(ip) => Some((ip.is_loopback(), false, true)),
    };
    let best = addresses.iter().filter_map(rank).min();
    let mut candidates = addresses.to_vec();
    candidates.retain(|address| best.is_some() && rank(address) == best);
    candidates.sort();
    candidates.dedup();
    match candidates[..] {
        [only] => Ok(only),
        [first, ..] if first.is_loopback() => Ok(first),
        _ => Err(Error::Advertise { candidates }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(bound: &str, addresses: &str, expected: Option<&str>) {
        let parse = |text: &str| text.parse::<IpAddr>().expect("an address");
        let machine: Vec<IpAddr> = addresses.split_whitespace().map(parse).collect();
        assert_eq!(
            choose(parse(bound), &machine).ok(),
            expected.map(parse),
            "{addresses}"
        );
    }

    #[test]
    fn the_only_address_that_others_reach_is_chosen_and_several_are_an_error() {
        check(
            "0.0.0.0",
            "127.0.0.1 10.0.0.2 169.254.0.7 fd00::2",
            Some("10.0.0.2"),
        );
        check("::", "127.0.0.1 ::1 fe80::1 fd00::2", Some("fd00::2"));
        check("::", "10.0.0.2 fd00::2", Some("10.0.0.2"));
        check("0.0.0.0", "127.0.0.1 127.0.0.2 ::1", Some("127.0.0.1"));
        check("0.0.0.0", "127.0.0.1 10.0.0.2 172.17.0.1", None);
        check("0.0.0.0", "", None);
    }

    #[cfg(unix)]
    #[test]
    fn the_addresses_of_the_machine_are_found() {
        assert!(machine_addresses().iter().any(IpAddr::is_loopback));
    }
}
