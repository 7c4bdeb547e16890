//! The detector `system`: the machine, its processor and its operating system.

use std::collections::BTreeMap;

use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;

use super::names::{Source, machine_name};
use super::{Detected, Wanted};
use alloy_config::{Body, Decode};
use alloy_otlp_core::{AnyValue, Scalar};

/// The arguments of the detector.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct System {
    sources: Vec<Source>,
    wanted: Wanted,
}

/// The attributes, and whether they are added by default.
const ATTRIBUTES: [(&str, bool); 17] = [
    ("host.arch", false),
    ("host.cpu.cache.l2.size", false),
    ("host.cpu.family", false),
    ("host.cpu.model.id", false),
    ("host.cpu.model.name", false),
    ("host.cpu.stepping", false),
    ("host.cpu.vendor.id", false),
    ("host.id", false),
    ("host.interface", false),
    ("host.ip", false),
    ("host.mac", false),
    ("host.name", true),
    ("os.build.id", false),
    ("os.description", false),
    ("os.name", false),
    ("os.type", true),
    ("os.version", false),
];

impl Decode for System {
    fn decode(body: &mut Body<'_>) -> Self {
        let sources: Vec<Source> = body.optional("hostname_sources", vec![Source::Dns, Source::Os]);
        // An empty list stands for the default.
        let sources = if sources.is_empty() {
            vec![Source::Dns, Source::Os]
        } else {
            sources
        };
        System {
            sources,
            wanted: Wanted::read(body, &ATTRIBUTES),
        }
    }
}

impl System {
    /// Reads the attributes. The error says why the machine has no name.
    pub(crate) async fn detect(&self) -> Result<Detected, String> {
        let name = machine_name(&self.sources).await?;
        let wanted = self.wanted.clone();
        // The files lie in memory or are small, but the root file system may be slow.
        let facts = tokio::task::spawn_blocking(move || facts(&name, &wanted)).await;
        facts.map_err(|error| error.to_string())
    }
}

fn facts(name: &str, wanted: &Wanted) -> Detected {
    let mut detected = Detected::with_schema();
    let release = release();
    let processor = processor();
    for name_of_fact in &wanted.0 {
        let text = |text: Option<String>| {
            text.filter(|text| !text.is_empty())
                .map(|text| AnyValue::text(&text))
        };
        let of_processor = |name: &str| text(processor.get(name).cloned());
        let value = match *name_of_fact {
            "host.arch" => text(Some(architecture().to_owned())),
            "host.cpu.cache.l2.size" => {
                let kib = processor
                    .get("cache size")
                    .and_then(|size| size.split(' ').next()?.parse().ok());
                kib.map(|kib| AnyValue::of(Scalar::Int(kib)))
            }
            "host.cpu.family" => of_processor("cpu family"),
            "host.cpu.model.id" => of_processor("model"),
            "host.cpu.model.name" => of_processor("model name"),
            "host.cpu.stepping" => of_processor("stepping"),
            "host.cpu.vendor.id" => of_processor("vendor_id"),
            "host.id" => {
                let files = ["/etc/machine-id", "/var/lib/dbus/machine-id"];
                text(files.into_iter().map(read).find(|id| !id.is_empty()))
            }
            "host.interface" => Some(list(interfaces(|_| true).into_iter().map(|it| it.name))),
            "host.ip" => Some(list(
                interfaces(is_in_use)
                    .into_iter()
                    .flat_map(|it| it.addresses),
            )),
            "host.mac" => Some(list(interfaces(is_in_use).into_iter().map(|it| it.mac))),
            "host.name" => text(Some(name.to_owned())),
            "os.build.id" => text(
                release
                    .get("BUILD_ID")
                    .cloned()
                    .or_else(|| Some(read("/proc/sys/kernel/osrelease"))),
            ),
            "os.description" => text(Some(description(&release))),
            "os.name" => text(release.get("ID").cloned()),
            "os.type" => text(Some("linux".to_owned())),
            "os.version" => text(release.get("VERSION_ID").cloned()),
            _ => None,
        };
        if let Some(value) = value {
            detected.add(name_of_fact, value);
        }
    }
    detected
}

fn list(texts: impl Iterator<Item = String>) -> AnyValue<'static> {
    AnyValue::list(texts.map(|text| AnyValue::text(&text)))
}

/// Returns a small file's text without white space around it, or an empty text.
pub(super) fn read(path: &str) -> String {
    std::fs::read(path)
        .map(|text| String::from_utf8_lossy(&text).trim().to_owned())
        .unwrap_or_default()
}

/// Returns the name of the processor's architecture in the OpenTelemetry conventions.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "arm" => "arm32",
        "powerpc64" => "ppc64",
        "loongarch64" => "loong64",
        other => other,
    }
}

/// Returns the fields of the first processor in `/proc/cpuinfo`.
fn processor() -> BTreeMap<String, String> {
    let text = read("/proc/cpuinfo");
    let fields = text
        .lines()
        .take_while(|line| !line.is_empty())
        .filter_map(|line| line.split_once(':'));
    fields
        .map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned()))
        .collect()
}

/// Returns the variables in `/etc/os-release`.
fn release() -> BTreeMap<String, String> {
    let text = read("/etc/os-release");
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    pairs
        .map(|(name, value)| (name.to_owned(), value.trim_matches(['"', '\'']).to_owned()))
        .collect()
}

/// Describes the operating system and its kernel, for humans.
fn description(release: &BTreeMap<String, String>) -> String {
    let kernel = ["ostype", "hostname", "osrelease", "version"]
        .map(|name| read(&format!("/proc/sys/kernel/{name}")))
        .join(" ");
    let kernel = format!("{kernel} {}", std::env::consts::ARCH);
    match release.get("PRETTY_NAME") {
        Some(name) => format!("{name} ({kernel})"),
        None => kernel,
    }
}

/// A network interface.
struct Interface {
    name: String,
    flags: InterfaceFlags,
    mac: String,
    addresses: Vec<String>,
}

fn is_in_use(interface: &Interface) -> bool {
    interface.flags.contains(InterfaceFlags::IFF_UP)
        && !interface.flags.contains(InterfaceFlags::IFF_LOOPBACK)
}

fn interfaces(is_wanted: impl Fn(&Interface) -> bool) -> Vec<Interface> {
    let mut all: Vec<Interface> = Vec::new();
    for part in getifaddrs().into_iter().flatten() {
        let at = all
            .iter()
            .position(|interface| interface.name == part.interface_name)
            .unwrap_or(all.len());
        if at == all.len() {
            let (name, flags) = (part.interface_name, part.flags);
            all.push(Interface {
                name,
                flags,
                mac: String::new(),
                addresses: Vec::new(),
            });
        }
        let Some(address) = part.address else {
            continue;
        };
        if let Some(ip) = address.as_sockaddr_in() {
            all[at].addresses.push(ip.ip().to_string());
        } else if let Some(ip) = address.as_sockaddr_in6() {
            all[at].addresses.push(ip.ip().to_string());
        } else if let Some(mac) = address.as_link_addr().and_then(|link| link.addr()) {
            all[at].mac = mac.map(|byte| format!("{byte:02X}")).join("-");
        }
    }
    all.retain(is_wanted);
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_testing::otlp::decode;

    #[tokio::test]
    async fn this_machine_has_a_name_and_the_attributes_that_are_switched_on() {
        let system: System = decode(
            "hostname_sources = [\"os\"]
             resource_attributes {
               host.arch { enabled = true }
               host.id { enabled = true }
               host.interface { enabled = true }
               host.ip { enabled = true }
               os.description { enabled = true }
               os.type { enabled = false }
             }",
        )
        .unwrap_or_else(|error| panic!("{error}"));
        let detected = system.detect().await.unwrap();
        let of = |wanted: &str| {
            let found = detected.attributes.iter().find(|(name, _)| name == wanted);
            found.map(|(_, value)| value.to_text().into_owned())
        };
        assert_eq!(of("host.name"), Some(read("/proc/sys/kernel/hostname")));
        assert_eq!(of("os.type"), None);
        assert!(of("host.interface").is_some_and(|names| names.contains("\"lo\"")));
        assert!(of("host.ip").is_some_and(|addresses| !addresses.contains("127.0.0.1")));
        assert!(of("os.description").is_some_and(|text| text.contains("Linux")));
        assert!(detected.has_schema);
    }

    #[test]
    fn unknown_sources_and_attributes_are_errors() {
        let check = |text: &str, expected: &str| {
            let error = decode::<System>(text).err().unwrap_or_default();
            assert!(error.contains(expected), "{error}");
        };
        check(
            "hostname_sources = [\"ldap\"]",
            "expected one of \"os\", \"dns\", \"cname\", \"lookup\"",
        );
        check(
            "resource_attributes {\nhost.color { enabled = true }\n}",
            "host.color",
        );
        check("resource_attributes {\nhost.name { }\n}", "enabled");
    }
}
