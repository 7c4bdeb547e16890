//! Network addresses as texts: `host:port`, `[::1]:port`, and `:port` for all addresses of the machine.

use std::fmt::Display;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

/// Splits an address like Go's `net.SplitHostPort`. The host comes without brackets, and both parts may be empty.
pub(crate) fn split_host_port(address: &str) -> Option<(&str, &str)> {
    let (host, port) = address.rsplit_once(':')?;
    let host = match host.strip_prefix('[') {
        Some(bracketed) => bracketed.strip_suffix(']')?,
        None if host.contains(':') => return None,
        None => host,
    };
    (!host.contains(['[', ']']) && !port.contains(['[', ']'])).then_some((host, port))
}

/// Splits an address whose port must be a number.
pub fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = split_host_port(address)?;
    Some((host, port.parse().ok()?))
}

/// Joins a host and a port like Go's `net.JoinHostPort`: an IPv6 address gets brackets.
pub fn join_host_port(host: &str, port: impl Display) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

/// True if the text can be the address of a listener. Unlike in Go, an IPv6 address needs no brackets.
pub fn is_listen_address(address: &str) -> bool {
    address
        .rsplit_once(':')
        .is_some_and(|(_, port)| port.parse::<u16>().is_ok())
}

/// Returns the addresses that a listener tries in turn if `address` means all addresses of the machine: `:4317` or, as
/// in Go, `0.0.0.0:4317`. The first accepts both IPv6 and IPv4; the second is for machines without IPv6.
pub fn wildcard_addresses(address: &str) -> Option<[SocketAddr; 2]> {
    let ("" | "0.0.0.0", port) = host_and_port(address)? else {
        return None;
    };
    Some([
        (Ipv6Addr::UNSPECIFIED, port).into(),
        (Ipv4Addr::UNSPECIFIED, port).into(),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables;

    /// A row has an address and, unless Go refuses it, its host, its port, and both joined again.
    #[test]
    fn addresses_are_split_and_joined_as_in_go() {
        tables::check(
            include_str!("../fixtures/address.jsonl"),
            |(address, go): (String, Option<[String; 3]>)| {
                let parts = split_host_port(&address);
                (
                    parts.map(|(host, port)| {
                        [host.to_owned(), port.to_owned(), join_host_port(host, port)]
                    }),
                    go,
                )
            },
        );
    }

    #[test]
    fn a_port_must_be_a_number() {
        assert_eq!(host_and_port("localhost:25"), Some(("localhost", 25)));
        assert_eq!(host_and_port("[::1]:25"), Some(("::1", 25)));
        for wrong in [
            "localhost",
            "::1",
            "localhost:smtp",
            "localhost:65536",
            "::1:25",
        ] {
            assert_eq!(host_and_port(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_listener_needs_a_port() {
        for address in [":0", "localhost:4317", "[::1]:4317", "::1:4317"] {
            assert!(is_listen_address(address), "{address}");
        }
        for address in ["", "4317", "localhost", "localhost:", ":http", ":65536"] {
            assert!(!is_listen_address(address), "{address}");
        }
    }

    #[test]
    fn an_address_without_a_host_or_with_zeros_means_both_families() {
        for address in [":4317", "0.0.0.0:4317"] {
            let both = wildcard_addresses(address).unwrap();
            assert_eq!(
                both.map(|address| address.to_string()),
                ["[::]:4317", "0.0.0.0:4317"]
            );
        }
        // Go differs for the first: it knows the names of services.
        for address in [
            ":http",
            "127.0.0.1:4317",
            "localhost:4317",
            "::1:4317",
            ":65536",
            "4317",
        ] {
            assert_eq!(wildcard_addresses(address), None, "{address}");
        }
    }
}
