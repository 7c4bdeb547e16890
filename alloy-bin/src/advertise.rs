//! The flag `--cluster.advertise-interfaces`: finds the address that other members use for this one.

use std::net::IpAddr;

use alloy_cluster::network::interface_address;

/// The interfaces that Alloy asks by default.
const USUAL: [&str; 2] = ["eth0", "en0"];

/// Returns an address of the named interfaces; `all` names all of them. If they have none, it logs a warning.
pub(crate) fn address_of(interfaces: &[String]) -> Option<IpAddr> {
    let names: Vec<&str> = interfaces.iter().map(String::as_str).collect();
    let found = interface_address(&names);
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
    interface_address(&USUAL)
}
