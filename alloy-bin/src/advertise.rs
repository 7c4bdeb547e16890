//! The flag `--cluster.advertise-interfaces`: finds the address that other members use for this one.

use std::net::IpAddr;

/// The interfaces that Alloy asks by default.
const USUAL: [&str; 2] = ["eth0", "en0"];

/// Returns an address of the named interfaces; `all` names all of them. If they have none, it logs a warning.
pub(crate) fn address_of(interfaces: &[String]) -> Option<IpAddr> {
    let found = choose(interfaces, &addresses());
    if found.is_none() {
        tracing::warn!(
            problem = false,
            interfaces = interfaces.join(","),
            "no interface of --cluster.advertise-interfaces has an address; the flag is ignored"
        );
    }
    found
}

/// Returns an address of the interface that machines and containers usually have.
pub(crate) fn usual_address() -> Option<IpAddr> {
    choose(&USUAL.map(str::to_owned), &addresses())
}

/// Returns all addresses of the machine with their interfaces.
fn addresses() -> Vec<(String, IpAddr)> {
    let with_address = |interface: nix::ifaddrs::InterfaceAddress| {
        let address = interface.address?;
        let ipv4 = address
            .as_sockaddr_in()
            .map(|address| IpAddr::from(address.ip()));
        let ipv6 = address
            .as_sockaddr_in6()
            .map(|address| IpAddr::from(address.ip()));
        Some((interface.interface_name, ipv4.or(ipv6)?))
    };
    nix::ifaddrs::getifaddrs()
        .into_iter()
        .flatten()
        .filter_map(with_address)
        .collect()
}

/// Chooses the address that most machines can reach: loopback and link-local addresses come last, IPv4 comes before IPv6,
/// and then the order of the names decides.
fn choose(interfaces: &[String], addresses: &[(String, IpAddr)]) -> Option<IpAddr> {
    let rank = |(interface, address): &(String, IpAddr)| {
        let place = interfaces
            .iter()
            .position(|name| name == interface || name == "all")?;
        let is_link_local = match address {
            IpAddr::V4(address) => address.is_link_local(),
            // Such an address is of no use without the interface of the machine that connects.
            IpAddr::V6(address) if address.is_unicast_link_local() => return None,
            IpAddr::V6(_) => false,
        };
        Some((
            (
                address.is_loopback(),
                is_link_local,
                address.is_ipv6(),
                place,
            ),
            *address,
        ))
    };
    addresses
        .iter()
        .filter_map(rank)
        .min_by_key(|(rank, _)| *rank)
        .map(|(_, address)| address)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(interfaces: &str, expected: Option<&str>) {
        let addresses = [
            ("lo", "127.0.0.1"),
            ("new", "fe80::1"),
            ("auto", "169.254.0.7"),
            ("six", "fd00::1"),
            ("eth0", "fd00::2"),
            ("eth0", "10.0.0.2"),
            ("eth1", "10.0.0.1"),
        ];
        let addresses = addresses
            .map(|(name, address)| (name.to_owned(), address.parse().expect("an address")));
        let names: Vec<String> = interfaces.split(',').map(str::to_owned).collect();
        assert_eq!(
            choose(&names, &addresses)
                .map(|address| address.to_string())
                .as_deref(),
            expected,
            "{interfaces}"
        );
    }

    #[test]
    fn the_address_that_most_machines_reach_is_chosen() {
        check("all", Some("10.0.0.2"));
        check("en0,eth1,eth0", Some("10.0.0.1"));
        check("lo,auto,six", Some("fd00::1"));
        check("lo", Some("127.0.0.1"));
        check("new,en0", None);
    }
}
