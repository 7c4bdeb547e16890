//! The modules: blackbox_exporter's configuration in YAML.
//!
//! A field without a value counts as not set, as in Go's YAML. Unknown fields are refused.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alloy_go_compat::duration::parse_duration;
use alloy_go_compat::regex::go_regex;
use alloy_http::{ClientParts, header_name};
use http::{HeaderValue, Method};
use regex::Regex;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use super::client::{self, Field};

/// The maximum size of a configuration, which has a few hundred bytes for each module.
const TEXT_BYTES_MAX: usize = 4 << 20;

/// All modules by name.
pub(super) type Modules = BTreeMap<String, Arc<Module>>;

/// A module: one way to probe.
pub(super) struct Module {
    pub(super) probe: Probe,
    /// The timeout; `None` means that only the scrape's timeout counts.
    pub(super) timeout: Option<Duration>,
}

/// The options of the module's prober. The parts are the credentials and TLS settings.
pub(super) enum Probe {
    Http(Box<HttpProbe>, ClientParts),
    Tcp(Box<TcpProbe>, ClientParts),
    Dns(Box<DnsProbe>, ClientParts),
    Grpc(Box<GrpcProbe>, ClientParts),
    Icmp(IcmpProbe),
}

/// Reads the configuration. The error has the line, but no text, which may contain a secret.
pub(super) fn parse(text: &str) -> Result<Modules, String> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!("is larger than {TEXT_BYTES_MAX} bytes"));
    }
    // The YAML reader cannot read a field as either text or bytes, so bytes get a field of their own.
    let binary = Regex::new(r"\bsend(\s*:\s*!!binary)").expect("it is valid");
    let file = alloy_config::from_yaml(&binary.replace_all(text, "send_binary$1"));
    let file: Option<File> = file.map_err(|error| {
        // The modules contain passwords, and a typing error can make a name of one. The reader quotes names in backticks,
        // and values before what it has expected.
        if !error.contains('`') && !error.contains(", expected ") {
            return error;
        }
        let (found, expected) = error.split_at(error.rfind(", expected ").unwrap_or(error.len()));
        alloy_config::without_quotations(found, &text.into()) + expected
    })?;
    let modules = file.and_then(|file| file.modules).unwrap_or_default();
    modules
        .into_iter()
        .map(|(name, fields)| match fields.read() {
            Ok(module) => Ok((name, Arc::new(module))),
            Err(reason) => Err(format!("module {name:?}: {reason}")),
        })
        .collect()
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    modules: Option<BTreeMap<String, ModuleFields>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ModuleFields {
    prober: Prober,
    timeout: Option<GoDuration>,
    http: Option<HttpProbe>,
    tcp: Option<TcpProbe>,
    icmp: Option<IcmpProbe>,
    dns: Option<DnsProbe>,
    grpc: Option<GrpcProbe>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Prober {
    Http,
    Tcp,
    Icmp,
    Dns,
    Grpc,
}

impl ModuleFields {
    fn read(self) -> Result<Module, String> {
        let probe = match self.prober {
            Prober::Http => {
                let mut http = self.http.unwrap_or_default();
                http.check()?;
                let client = client::read(http.client_fields())?;
                Probe::Http(Box::new(http), client)
            }
            Prober::Tcp => {
                let mut tcp = self.tcp.unwrap_or_default();
                let client = client::read([("tls_config", tcp.tls_config.take())])?;
                Probe::Tcp(Box::new(tcp), client)
            }
            Prober::Dns => {
                let mut dns = self.dns.ok_or("the prober \"dns\" needs dns.query_name")?;
                if dns.dns_over_tls == Some(true) && dns.transport_protocol != Some(Transport::Tcp)
                {
                    return Err("dns_over_tls needs transport_protocol: tcp".to_owned());
                }
                let client = client::read([("tls_config", dns.tls_config.take())])?;
                Probe::Dns(Box::new(dns), client)
            }
            Prober::Grpc => {
                let mut grpc = self.grpc.unwrap_or_default();
                let client = client::read([("tls_config", grpc.tls_config.take())])?;
                Probe::Grpc(Box::new(grpc), client)
            }
            Prober::Icmp => Probe::Icmp(self.icmp.unwrap_or_default()),
        };
        let timeout = self
            .timeout
            .map(|GoDuration(timeout)| timeout)
            .filter(|timeout| !timeout.is_zero());
        Ok(Module { probe, timeout })
    }
}

/// The version of IP that a probe prefers, and whether the other one may be used.
#[derive(Clone, Copy)]
pub(super) struct IpChoice {
    pub(super) prefers_ip4: bool,
    pub(super) has_fallback: bool,
}

#[derive(Deserialize, Clone, Copy, PartialEq)]
#[serde(rename_all = "lowercase")]
pub(super) enum IpProtocol {
    Ip4,
    Ip6,
}

fn ip_choice(preferred: Option<IpProtocol>, fallback: Option<bool>) -> IpChoice {
    IpChoice {
        prefers_ip4: preferred == Some(IpProtocol::Ip4),
        has_fallback: fallback.unwrap_or(true),
    }
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub(super) struct HttpProbe {
    pub(super) valid_status_codes: Option<Vec<u16>>,
    pub(super) valid_http_versions: Option<Vec<String>>,
    preferred_ip_protocol: Option<IpProtocol>,
    ip_protocol_fallback: Option<bool>,
    pub(super) skip_resolve_phase_with_proxy: Option<bool>,
    pub(super) no_follow_redirects: Option<bool>,
    pub(super) fail_if_ssl: Option<bool>,
    pub(super) fail_if_not_ssl: Option<bool>,
    pub(super) method: Option<String>,
    pub(super) headers: Option<BTreeMap<String, Option<String>>>,
    pub(super) fail_if_body_matches_regexp: Option<Vec<Pattern>>,
    pub(super) fail_if_body_not_matches_regexp: Option<Vec<Pattern>>,
    pub(super) fail_if_header_matches: Option<Vec<HeaderMatch>>,
    pub(super) fail_if_header_not_matches: Option<Vec<HeaderMatch>>,
    pub(super) body: Option<String>,
    pub(super) body_file: Option<PathBuf>,
    pub(super) compression: Option<Compression>,
    pub(super) body_size_limit: Option<Size>,
    basic_auth: Field,
    authorization: Field,
    oauth2: Field,
    bearer_token: Field,
    bearer_token_file: Field,
    proxy_url: Field,
    no_proxy: Field,
    proxy_from_environment: Field,
    proxy_connect_header: Field,
    tls_config: Field,
    follow_redirects: Field,
    enable_http2: Field,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct HeaderMatch {
    pub(super) header: String,
    pub(super) regexp: Pattern,
    pub(super) allow_missing: Option<bool>,
}

#[derive(Deserialize, Clone, Copy, PartialEq)]
#[serde(rename_all = "lowercase")]
pub(super) enum Compression {
    Gzip,
    Deflate,
    Identity,
}

impl HttpProbe {
    pub(super) fn ip(&self) -> IpChoice {
        ip_choice(self.preferred_ip_protocol, self.ip_protocol_fallback)
    }

    /// Takes the options that [`client`] reads.
    fn client_fields(&mut self) -> [(&'static str, Field); 12] {
        [
            ("basic_auth", self.basic_auth.take()),
            ("authorization", self.authorization.take()),
            ("oauth2", self.oauth2.take()),
            ("bearer_token", self.bearer_token.take()),
            ("bearer_token_file", self.bearer_token_file.take()),
            ("proxy_url", self.proxy_url.take()),
            ("no_proxy", self.no_proxy.take()),
            ("proxy_from_environment", self.proxy_from_environment.take()),
            ("proxy_connect_header", self.proxy_connect_header.take()),
            ("tls_config", self.tls_config.take()),
            ("follow_redirects", self.follow_redirects.take()),
            ("enable_http2", self.enable_http2.take()),
        ]
    }

    fn check(&self) -> Result<(), String> {
        if self.body.is_some() && self.body_file.is_some() {
            return Err("http.body and http.body_file cannot both be set".to_owned());
        }
        if let Some(method) = &self.method {
            Method::from_bytes(method.as_bytes())
                .map_err(|_| format!("http.method: {method:?} is no method"))?;
        }
        for (name, value) in self.headers.iter().flatten() {
            header_name(name).map_err(|error| format!("http.headers: {error}"))?;
            HeaderValue::from_bytes(value.as_deref().unwrap_or_default().as_bytes()).map_err(|_| {
                format!(
                    "http.headers: the value of {name:?} has characters that a header may not have"
                )
            })?;
        }
        // A server only sends what the request accepts.
        let accepted = self
            .headers
            .iter()
            .flatten()
            .find(|(name, _)| name.eq_ignore_ascii_case("accept-encoding"));
        if let (Some(compression), Some((_, Some(accepted)))) = (self.compression, accepted)
            && !compression.is_accepted(accepted)
        {
            return Err(format!(
                "http.headers: Accept-Encoding {accepted:?} excludes http.compression"
            ));
        }
        Ok(())
    }
}

impl Compression {
    fn is_accepted(self, accepted: &str) -> bool {
        let name = match self {
            Compression::Gzip => "gzip",
            Compression::Deflate => "deflate",
            Compression::Identity => "identity",
        };
        let mut parts = accepted.split(',').map(|part| {
            let (encoding, quality) = part.split_once(';').unwrap_or((part, "q=1"));
            let quality = quality
                .trim()
                .trim_start_matches("q=")
                .parse::<f64>()
                .unwrap_or(0.0);
            (encoding.trim(), quality)
        });
        parts.any(|(encoding, quality)| (encoding == name || encoding == "*") && quality > 0.0)
    }
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub(super) struct TcpProbe {
    preferred_ip_protocol: Option<IpProtocol>,
    ip_protocol_fallback: Option<bool>,
    pub(super) source_ip_address: Option<IpAddr>,
    pub(super) query_response: Option<Vec<QueryResponse>>,
    pub(super) tls: Option<bool>,
    tls_config: Field,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct QueryResponse {
    pub(super) expect: Option<Pattern>,
    pub(super) send: Option<String>,
    /// The value of `send` if it has the tag `!!binary`; see [`parse`].
    pub(super) send_binary: Option<Vec<u8>>,
    pub(super) starttls: Option<bool>,
}

impl TcpProbe {
    pub(super) fn ip(&self) -> IpChoice {
        ip_choice(self.preferred_ip_protocol, self.ip_protocol_fallback)
    }
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub(super) struct IcmpProbe {
    preferred_ip_protocol: Option<IpProtocol>,
    ip_protocol_fallback: Option<bool>,
    pub(super) source_ip_address: Option<IpAddr>,
    pub(super) payload_size: Option<u16>,
    pub(super) dont_fragment: Option<bool>,
    pub(super) ttl: Option<u8>,
}

impl IcmpProbe {
    pub(super) fn ip(&self) -> IpChoice {
        ip_choice(self.preferred_ip_protocol, self.ip_protocol_fallback)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DnsProbe {
    preferred_ip_protocol: Option<IpProtocol>,
    ip_protocol_fallback: Option<bool>,
    pub(super) dns_over_tls: Option<bool>,
    tls_config: Field,
    pub(super) source_ip_address: Option<IpAddr>,
    pub(super) transport_protocol: Option<Transport>,
    pub(super) query_class: Option<super::dns::Class>,
    pub(super) query_name: super::dns::QueryName,
    pub(super) query_type: Option<super::dns::Type>,
    pub(super) recursion_desired: Option<bool>,
    pub(super) valid_rcodes: Option<Vec<super::dns::Rcode>>,
    pub(super) validate_answer_rrs: Option<RecordCheck>,
    pub(super) validate_authority_rrs: Option<RecordCheck>,
    pub(super) validate_additional_rrs: Option<RecordCheck>,
}

#[derive(Deserialize, Clone, Copy, PartialEq)]
#[serde(rename_all = "lowercase")]
pub(super) enum Transport {
    Udp,
    Tcp,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub(super) struct RecordCheck {
    pub(super) fail_if_matches_regexp: Option<Vec<Pattern>>,
    pub(super) fail_if_all_match_regexp: Option<Vec<Pattern>>,
    pub(super) fail_if_not_matches_regexp: Option<Vec<Pattern>>,
    pub(super) fail_if_none_matches_regexp: Option<Vec<Pattern>>,
}

impl DnsProbe {
    pub(super) fn ip(&self) -> IpChoice {
        ip_choice(self.preferred_ip_protocol, self.ip_protocol_fallback)
    }
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub(super) struct GrpcProbe {
    pub(super) service: Option<String>,
    pub(super) tls: Option<bool>,
    tls_config: Field,
    ip_protocol_fallback: Option<bool>,
    preferred_ip_protocol: Option<IpProtocol>,
}

impl GrpcProbe {
    pub(super) fn ip(&self) -> IpChoice {
        ip_choice(self.preferred_ip_protocol, self.ip_protocol_fallback)
    }
}

/// A regular expression in Go's syntax, which is not anchored.
pub(super) struct Pattern(pub(super) Regex);

impl<'de> Deserialize<'de> for Pattern {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        go_regex(&text).map(Pattern).map_err(D::Error::custom)
    }
}

/// A duration such as `5s`.
struct GoDuration(Duration);

impl<'de> Deserialize<'de> for GoDuration {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let duration = parse_duration(&text);
        duration
            .map(GoDuration)
            .ok_or_else(|| D::Error::custom("is not a duration such as \"5s\""))
    }
}

/// A number of bytes such as `10MB`. All units are powers of 1024, as in blackbox_exporter.
pub(super) struct Size(pub(super) usize);

impl<'de> Deserialize<'de> for Size {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
        let unit = match text[digits.len()..]
            .to_ascii_uppercase()
            .trim_end_matches("IB")
            .trim_end_matches('B')
        {
            "" => Some(1),
            "K" => Some(1 << 10),
            "M" => Some(1 << 20),
            "G" => Some(1 << 30),
            _ => None,
        };
        let bytes = digits
            .parse::<usize>()
            .ok()
            .and_then(|number| number.checked_mul(unit?));
        bytes
            .map(Size)
            .ok_or_else(|| D::Error::custom("is not a size such as \"10MB\""))
    }
}
