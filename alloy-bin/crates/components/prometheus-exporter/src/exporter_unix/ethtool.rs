//! The collector for the drivers of network devices: their versions, link modes and counters.

use std::collections::BTreeMap;
use std::io;
use std::sync::LazyLock;

use regex::Regex;

use super::arguments::Filter;
use super::host::{Host, folders, gauge, named};
use super::system_calls::{Driver, Link};
use alloy_formats::telemetry::Page;

/// The link modes that the kernel reports in 32 bits: bit, megabits per second, medium and duplex.
#[rustfmt::skip]
const MODES: [(u32, u32, &str, &str); 22] = [
    (0, 10, "T", "half"), (1, 10, "T", "full"), (2, 100, "T", "half"), (3, 100, "T", "full"),
    (4, 1000, "T", "half"), (5, 1000, "T", "full"), (12, 10_000, "T", "full"),
    (17, 1000, "KX", "full"), (18, 10_000, "KX4", "full"), (19, 10_000, "KR", "full"), (20, 10_000, "R_FEC", "full"),
    (21, 20_000, "MLD2", "full"), (22, 20_000, "KR2", "full"), (23, 40_000, "KR4", "full"), (24, 40_000, "CR4", "full"),
    (25, 40_000, "SR4", "full"), (26, 40_000, "LR4", "full"), (27, 56_000, "KR4", "full"), (28, 56_000, "CR4", "full"),
    (29, 56_000, "SR4", "full"), (30, 56_000, "LR4", "full"), (31, 25_000, "CR", "full"),
];
const PORTS: [(u32, &str); 6] = [
    (7, "TP"),
    (8, "AUI"),
    (9, "MII"),
    (10, "FIBRE"),
    (11, "BNC"),
    (16, "Backplane"),
];
const ABILITIES: [(u32, &str); 3] = [(6, "autonegotiate"), (13, "pause"), (14, "asymmetricpause")];

/// The counters whose metrics end with `_total`.
const TOTALS: [&str; 7] = [
    "rx_bytes",
    "rx_dropped",
    "rx_errors",
    "rx_packets",
    "tx_bytes",
    "tx_errors",
    "tx_packets",
];

pub(super) fn ethtool(host: &Host, page: &mut Page) -> io::Result<()> {
    let options = &host.arguments.ethtool;
    let info = gauge(
        "node_ethtool_info",
        "Always 1; the labels describe the device's driver.",
    );
    for device in folders(&host.sys("class/net"), "")?.keys() {
        if !options.devices.shows(device) {
            continue;
        }
        // Many drivers answer only some requests, and a device may vanish at any time.
        let driver = Driver::of(device)?;
        if let Ok(link) = driver.link() {
            put_link(page, device, &link);
        }
        if let Ok(texts) = driver.description() {
            let mut labels = vec![("device", device.as_str())];
            labels.extend(texts.iter().map(|(name, text)| (*name, text.as_str())));
            info.put(page, &labels, 1.0);
        }
        if let Ok(counters) = driver.counters() {
            put_counters(page, device, &counters, &options.metrics);
        }
    }
    Ok(())
}

fn put_link(page: &mut Page, device: &str, link: &Link) {
    let device = ("device", device);
    for (kind, bits) in [
        ("supported", link.supported),
        ("advertised", link.advertised),
    ] {
        let has = |bit: u32| bits & (1 << bit) != 0;
        for (_, megabits, medium, duplex) in MODES.into_iter().filter(|mode| has(mode.0)) {
            let mode = format!("{megabits}base{medium}");
            let labels = [device, ("duplex", duplex), ("mode", &mode)];
            let help = format!("Bytes per second of each {kind} link mode.");
            let name = format!("node_network_{kind}_speed_bytes");
            named(
                page,
                "gauge",
                &name,
                help,
                &labels,
                f64::from(megabits) * 125_000.0,
            );
        }
        for (bit, ability) in ABILITIES {
            let help = format!("1 if {ability} is {kind}.");
            let name = format!("node_network_{ability}_{kind}");
            named(page, "gauge", &name, help, &[device], f64::from(has(bit)));
        }
    }
    let port = gauge(
        "node_network_supported_port_info",
        "Always 1; one series for each kind of port.",
    );
    for (_, kind) in PORTS
        .into_iter()
        .filter(|(bit, _)| link.supported & (1 << bit) != 0)
    {
        port.put(page, &[device, ("type", kind)], 1.0);
    }
    let negotiates = gauge(
        "node_network_autonegotiate",
        "1 if the port negotiates its link mode.",
    );
    negotiates.put(page, &[device], f64::from(link.negotiates));
}

/// Writes the selected counters. Those that would get the same name are left out, because their meaning is unclear.
fn put_counters(page: &mut Page, device: &str, counters: &[(String, u64)], selected: &Filter) {
    static OTHER_CHARACTERS: LazyLock<Regex> =
        LazyLock::new(|| Regex::new("_*[^0-9A-Za-z_]+_*").expect("the expression is a constant"));
    let mut metrics: BTreeMap<String, Option<(bool, u64)>> = BTreeMap::new();
    for (name, value) in counters {
        let name = OTHER_CHARACTERS.replace_all(name, "_");
        if !selected.shows(&name) {
            continue;
        }
        let lower = name.trim_start_matches('_').to_ascii_lowercase();
        metrics
            .entry(spell_out(&lower))
            .and_modify(|twice| *twice = None)
            .or_insert(Some((TOTALS.contains(&&*name), *value)));
    }
    for (name, metric) in metrics {
        let Some((is_total, value)) = metric else {
            continue;
        };
        let help = format!("The driver's counter {name}.");
        let name = format!(
            "node_ethtool_{name}{}",
            if is_total { "_total" } else { "" }
        );
        named(
            page,
            "untyped",
            &name,
            help,
            &[("device", device)],
            value as f64,
        );
    }
}

/// Replaces `rx` and `tx` as node_exporter does: of two equal words in a row, the second one stays.
fn spell_out(name: &str) -> String {
    let mut words = Vec::new();
    let mut replaced = None;
    for word in name.split('_') {
        let long = match word {
            _ if replaced == Some(word) => None,
            "rx" => Some("received"),
            "tx" => Some("transmitted"),
            _ => None,
        };
        replaced = long.map(|_| word);
        words.push(long.unwrap_or(word));
    }
    words.join("_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_and_link_modes_get_the_names_of_node_exporter() {
        let mut page = Page::default();
        let counters = [
            "rx_bytes",
            "     Queue[0] TX: drops",
            "a.b",
            "a-b",
            "rxq",
            "tx_tx_timeouts",
        ];
        let counters = counters.map(|name| (name.to_owned(), 7));
        put_counters(&mut page, "eth0", &counters, &Filter::default());
        let link = Link {
            supported: 1 << 5 | 1 << 6 | 1 << 7,
            advertised: 1 << 2,
            negotiates: true,
        };
        put_link(&mut page, "eth0", &link);
        let page = page.render();
        for line in [
            "node_ethtool_received_bytes_total{device=\"eth0\"} 7",
            "node_ethtool_queue_0_transmitted_drops{device=\"eth0\"} 7",
            "node_ethtool_transmitted_tx_timeouts{device=\"eth0\"} 7",
            "node_ethtool_rxq{device=\"eth0\"} 7",
            "node_network_supported_speed_bytes{device=\"eth0\",duplex=\"full\",mode=\"1000baseT\"} 125000000",
            "node_network_advertised_speed_bytes{device=\"eth0\",duplex=\"half\",mode=\"100baseT\"} 12500000",
            "node_network_autonegotiate_supported{device=\"eth0\"} 1",
            "node_network_autonegotiate_advertised{device=\"eth0\"} 0",
            "node_network_supported_port_info{device=\"eth0\",type=\"TP\"} 1",
        ] {
            assert!(page.lines().any(|other| other == line), "{line}\n{page}");
        }
        assert!(!page.contains("a_b"), "{page}");
    }
}
