//! IP networks as Go's `net` reads them. There `::ffff:10.1.2.3` is the same address as `10.1.2.3`.

use std::net::{IpAddr, Ipv6Addr};

/// The number of bits before the IPv4 address in `::ffff:10.1.2.3`.
const MAPPED_BITS: u32 = 96;

/// Reads an address like `net.ParseIP`.
pub fn parse_ip(text: &str) -> Option<IpAddr> {
    text.parse().ok().as_ref().map(IpAddr::to_canonical)
}

/// A network such as `10.0.0.0/8`.
#[derive(Debug, Clone, Copy)]
pub struct Network {
    /// Any address of the network. One of IPv4 is mapped.
    base: Ipv6Addr,
    /// The length of the prefix in `base`.
    bits: u32,
}

impl Network {
    /// Reads a network like `net.ParseCIDR`.
    pub fn parse(text: &str) -> Option<Self> {
        let (base, bits) = text.split_once('/')?;
        let base: IpAddr = base.parse().ok()?;
        let bits: u8 = bits.parse().ok().filter(|_| !bits.starts_with('+'))?;
        let bits = u32::from(bits) + if base.is_ipv4() { MAPPED_BITS } else { 0 };
        let base = mapped(base);
        (bits <= Ipv6Addr::BITS).then_some(Network { base, bits })
    }

    /// Returns true if the address is in the network. An IPv4 address is in no IPv6 network, not even in `::/0`.
    pub fn contains(self, address: IpAddr) -> bool {
        let is_ipv4 = self.bits >= MAPPED_BITS && self.base.to_ipv4_mapped().is_some();
        let equal_bits = (mapped(address).to_bits() ^ self.base.to_bits()).leading_zeros();
        is_ipv4 == address.to_canonical().is_ipv4() && equal_bits >= self.bits
    }
}

fn mapped(address: IpAddr) -> Ipv6Addr {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped(),
        IpAddr::V6(address) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables;

    /// A row has an address, a network and, unless Go refuses the network, whether it has the address.
    #[test]
    fn a_network_has_the_same_addresses_as_in_go() {
        tables::check(
            include_str!("../fixtures/network.jsonl"),
            |(address, network, go): (String, String, Option<bool>)| {
                let has_it =
                    |network: Network| parse_ip(&address).is_some_and(|ip| network.contains(ip));
                (Network::parse(&network).map(has_it), go)
            },
        );
    }
}
