//! The address of a target: one of the preferred version of IP if there is one.

use std::hash::Hasher as _;
use std::net::{IpAddr, SocketAddr};
use std::time::Instant;

use alloy_config::ShownUrl;
use alloy_http::addresses;
use anyhow::{Context, bail};
use hash32::Hasher as _;

use super::metrics::{Gauge, ProbeMetrics};
use super::modules::IpChoice;

const IP_PROTOCOL: Gauge = (
    "probe_ip_protocol",
    "The version of IP that the probe has used: 4 or 6.",
);
const LOOKUP_TIME: Gauge = (
    "probe_dns_lookup_time_seconds",
    "Seconds that resolving the target's name has taken.",
);
const ADDRESS_HASH: Gauge = (
    "probe_ip_addr_hash",
    "A number that changes when the target's address does.",
);

/// Looks up the host. Returns its address, and the seconds that the lookup took.
pub(super) async fn choose(
    host: &str,
    choice: IpChoice,
    metrics: &mut ProbeMetrics,
) -> anyhow::Result<(IpAddr, f64)> {
    for gauge in [IP_PROTOCOL, LOOKUP_TIME, ADDRESS_HASH] {
        metrics.set(gauge, 0.0);
    }
    let begun = Instant::now();
    let found = addresses(host.trim_matches(['[', ']'])).await;
    let seconds = begun.elapsed().as_secs_f64();
    metrics.set(LOOKUP_TIME, seconds);
    let found = found.with_context(|| format!("cannot look up \"{}\"", ShownUrl(host)))?;
    let is_preferred = |address: &&SocketAddr| address.is_ipv4() == choice.prefers_ip4;
    let preferred = found.iter().find(is_preferred);
    let Some(address) = preferred.or_else(|| found.last().filter(|_| choice.has_fallback)) else {
        let version = if choice.prefers_ip4 { "IPv4" } else { "IPv6" };
        bail!("{host:?} has no {version} address, and ip_protocol_fallback is false");
    };
    let ip = address.ip();
    metrics.set(IP_PROTOCOL, if ip.is_ipv4() { 4.0 } else { 6.0 });
    metrics.set(ADDRESS_HASH, hash(ip));
    Ok((ip, seconds))
}

/// FNV-1a with 32 bits over the bytes of the address.
fn hash(ip: IpAddr) -> f64 {
    let mut hash = hash32::FnvHasher::default();
    match ip {
        IpAddr::V4(ip) => hash.write(&ip.octets()),
        IpAddr::V6(ip) => hash.write(&ip.octets()),
    }
    hash.finish32().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_preferred_version_of_ip_is_taken() {
        let choose = async |host: &str, prefers_ip4, has_fallback| {
            let mut metrics = ProbeMetrics::default();
            let found = choose(
                host,
                IpChoice {
                    prefers_ip4,
                    has_fallback,
                },
                &mut metrics,
            )
            .await;
            found
                .map(|(ip, _)| (ip.to_string(), metrics.render()))
                .map_err(|error| format!("{error:#}"))
        };
        let (ip, page) = choose("127.0.0.1", false, true).await.unwrap();
        assert_eq!(ip, "127.0.0.1");
        assert!(page.contains("\nprobe_ip_protocol 4\n"), "{page}");
        assert_eq!(hash(ip.parse().unwrap()), 3_668_918_509.0);
        let (ip, page) = choose("::1", true, true).await.unwrap();
        assert_eq!(ip, "::1");
        assert!(page.contains("\nprobe_ip_protocol 6\n"), "{page}");
        assert_eq!(hash(ip.parse().unwrap()), 1_751_717_746.0);
        let error = choose("127.0.0.1", false, false).await.unwrap_err();
        assert!(error.contains("has no IPv6 address"), "{error}");
    }
}
