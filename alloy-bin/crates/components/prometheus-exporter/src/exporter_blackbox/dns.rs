//! The prober `dns`: asks a DNS server for a name, and checks the records of the answer.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::time::Instant;

use alloy_go_compat::address::host_and_port;
use alloy_http::ClientParts;
use anyhow::{Context, anyhow, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hickory_resolver::proto::op::{Message, MessageType, OpCode, Query};
use hickory_resolver::proto::rr::{DNSClass, Name, RData, Record, RecordType};
use regex::Regex;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UdpSocket;

use super::address::choose;
use super::connection::{self, Stream, lap};
use super::metrics::{Gauge, ProbeMetrics};
use super::modules::{DnsProbe, Pattern, RecordCheck, Transport};

const DURATION: Gauge = (
    "probe_dns_duration_seconds",
    "Seconds that each phase of the query has taken.",
);
const ANSWERS: Gauge = ("probe_dns_answer_rrs", "Records in the section Answer.");
const AUTHORITIES: Gauge = (
    "probe_dns_authority_rrs",
    "Records in the section Authority.",
);
const ADDITIONALS: Gauge = (
    "probe_dns_additional_rrs",
    "Records in the section Additional.",
);
const SUCCEEDED: Gauge = (
    "probe_dns_query_succeeded",
    "1 if the server has answered the query.",
);
const SERIAL: Gauge = ("probe_dns_serial", "The serial in the zone's SOA record.");

/// The names of response codes, by number.
const RCODES: [&str; 11] = [
    "NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED", "YXDOMAIN", "YXRRSET",
    "NXRRSET", "NOTAUTH", "NOTZONE",
];
/// Types that the library does not know by name.
const MORE_TYPES: [(&str, u16); 5] = [
    ("RP", 17),
    ("AFSDB", 18),
    ("LOC", 29),
    ("SPF", 99),
    ("URI", 256),
];

/// A name to ask for.
pub(super) struct QueryName(Name);

/// The class of a question, such as `IN`.
pub(super) struct Class(DNSClass);

/// The type of a question, such as `A`.
pub(super) struct Type(RecordType);

/// A response code, such as `NXDOMAIN`.
pub(super) struct Rcode(u16);

fn read<'de, D, T>(
    deserializer: D,
    what: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
{
    let text = String::deserialize(deserializer)?;
    parse(&text).ok_or_else(|| D::Error::custom(format!("{text:?} is not {what}")))
}

impl<'de> Deserialize<'de> for QueryName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        read(deserializer, "a name", |text| {
            let mut name = Name::from_str_relaxed(text)
                .ok()
                .filter(|_| !text.is_empty())?;
            name.set_fqdn(true);
            Some(QueryName(name))
        })
    }
}

impl<'de> Deserialize<'de> for Class {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        read(deserializer, "a class such as IN", |text| {
            DNSClass::from_str(text).ok().map(Class)
        })
    }
}

impl<'de> Deserialize<'de> for Type {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        read(deserializer, "a type such as A", |text| {
            let more = || MORE_TYPES.iter().find(|(name, _)| *name == text);
            RecordType::from_str(text)
                .ok()
                .or_else(|| more().map(|(_, code)| (*code).into()))
                .map(Type)
        })
    }
}

impl<'de> Deserialize<'de> for Rcode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        read(
            deserializer,
            &format!("one of {}", RCODES.join(", ")),
            |text| {
                // This one has another name in blackbox_exporter.
                let text = if text == "NOTIMPL" { "NOTIMP" } else { text };
                RCODES
                    .iter()
                    .position(|name| *name == text)
                    .map(|code| Rcode(code as u16))
            },
        )
    }
}

pub(super) async fn probe(
    target: &str,
    dns: &DnsProbe,
    parts: &ClientParts,
    metrics: &mut ProbeMetrics,
) -> anyhow::Result<()> {
    metrics.phases(DURATION, &["resolve", "connect", "request"]);
    for gauge in [ANSWERS, AUTHORITIES, ADDITIONALS, SUCCEEDED] {
        metrics.set(gauge, 0.0);
    }
    let is_secure = dns.dns_over_tls == Some(true);
    let (host, port) = host_and_port(target).unwrap_or((target, if is_secure { 853 } else { 53 }));
    let (ip, seconds) = choose(host, dns.ip(), metrics).await?;
    metrics.phase(DURATION, "resolve", seconds);

    let wanted = dns
        .query_type
        .as_ref()
        .map_or(RecordType::ANY, |wanted| wanted.0);
    let mut query = Query::query(dns.query_name.0.clone(), wanted);
    query.set_query_class(
        dns.query_class
            .as_ref()
            .map_or(DNSClass::IN, |class| class.0),
    );
    let mut message = Message::new(rand::random(), MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = dns.recursion_desired.unwrap_or(true);
    message.add_query(query);

    let to = SocketAddr::new(ip, port);
    let answer = if dns.transport_protocol == Some(Transport::Tcp) {
        let mut begun = Instant::now();
        let stream = connection::tcp(to, dns.source_ip_address).await?;
        let mut stream: Box<dyn Stream> = if is_secure {
            // The metrics of this prober do not include certificates.
            Box::new(connection::tls(stream, parts, host, &[], &mut ProbeMetrics::default()).await?)
        } else {
            Box::new(stream)
        };
        metrics.phase(DURATION, "connect", lap(&mut begun));
        let answer = over_stream(&mut stream, &message).await;
        metrics.phase(DURATION, "request", lap(&mut begun));
        answer?
    } else {
        let mut begun = Instant::now();
        let socket = udp(to, dns.source_ip_address).await?;
        metrics.phase(DURATION, "connect", lap(&mut begun));
        let answer = over_udp(&socket, &message).await;
        metrics.phase(DURATION, "request", lap(&mut begun));
        answer?
    };
    metrics.set(ANSWERS, answer.answers.len() as f64);
    metrics.set(AUTHORITIES, answer.authorities.len() as f64);
    let additionals = answer.additionals.len() + usize::from(answer.edns.is_some());
    metrics.set(ADDITIONALS, additionals as f64);
    metrics.set(SUCCEEDED, 1.0);
    if wanted == RecordType::SOA {
        let serial = answer
            .answers
            .iter()
            .rev()
            .find_map(|record| match &record.data {
                RData::SOA(soa) => Some(soa.serial),
                _ => None,
            });
        metrics.set(SERIAL, f64::from(serial.unwrap_or(0)));
    }
    check(&answer, dns)
}

async fn udp(to: SocketAddr, source: Option<IpAddr>) -> anyhow::Result<UdpSocket> {
    let any: IpAddr = if to.is_ipv4() {
        [0; 4].into()
    } else {
        [0_u16; 8].into()
    };
    let socket = UdpSocket::bind((source.unwrap_or(any), 0))
        .await
        .context("source_ip_address")?;
    socket
        .connect(to)
        .await
        .with_context(|| format!("cannot reach {to}"))?;
    Ok(socket)
}

async fn over_udp(socket: &UdpSocket, message: &Message) -> anyhow::Result<Message> {
    socket
        .send(&message.to_vec()?)
        .await
        .context("cannot send")?;
    let mut buffer = vec![0; usize::from(u16::MAX)];
    loop {
        let length = socket.recv(&mut buffer).await.context("no answer")?;
        // An answer to another question is late, or forged.
        if buffer[..length].starts_with(&message.metadata.id.to_be_bytes()) {
            return Message::from_vec(&buffer[..length]).context("the answer cannot be read");
        }
    }
}

async fn over_stream(stream: &mut Box<dyn Stream>, message: &Message) -> anyhow::Result<Message> {
    let bytes = message.to_vec()?;
    let length = u16::try_from(bytes.len()).context("a question is short")?;
    stream
        .write_all(&[&length.to_be_bytes()[..], &bytes].concat())
        .await
        .context("cannot send")?;
    stream.flush().await.context("cannot send")?;
    let length = stream.read_u16().await.context("no answer")?;
    let mut answer = vec![0; usize::from(length)];
    stream
        .read_exact(&mut answer)
        .await
        .context("no complete answer")?;
    let answer = Message::from_vec(&answer).context("the answer cannot be read")?;
    ensure!(
        answer.metadata.id == message.metadata.id,
        "the answer belongs to another question"
    );
    Ok(answer)
}

fn check(answer: &Message, dns: &DnsProbe) -> anyhow::Result<()> {
    let code = u16::from(answer.metadata.response_code);
    let valid: Vec<u16> = match &dns.valid_rcodes {
        Some(valid) => valid.iter().map(|code| code.0).collect(),
        None => vec![0],
    };
    ensure!(valid.contains(&code), "the server answers {}", rcode(code));
    for (section, records, check) in [
        ("answer", &answer.answers, &dns.validate_answer_rrs),
        (
            "authority",
            &answer.authorities,
            &dns.validate_authority_rrs,
        ),
        (
            "additional",
            &answer.additionals,
            &dns.validate_additional_rrs,
        ),
    ] {
        if let Some(check) = check {
            check
                .records(records)
                .with_context(|| format!("the {section} records"))?;
        }
    }
    Ok(())
}

fn rcode(code: u16) -> String {
    RCODES
        .get(usize::from(code))
        .map_or_else(|| code.to_string(), |name| (*name).to_owned())
}

impl RecordCheck {
    fn records(&self, records: &[Record]) -> anyhow::Result<()> {
        let lists = [
            &self.fail_if_matches_regexp,
            &self.fail_if_all_match_regexp,
            &self.fail_if_not_matches_regexp,
            &self.fail_if_none_matches_regexp,
        ];
        let [matches, all_match, not_matches, none_matches] = lists.map(|list| {
            list.iter()
                .flatten()
                .map(|Pattern(expression)| expression)
                .collect::<Vec<_>>()
        });
        ensure!(
            !records.is_empty() || not_matches.is_empty() && none_matches.is_empty(),
            "there are none, but a regular expression must match"
        );
        let texts: Vec<String> = records.iter().map(text).collect();
        let of = |expressions: &[&Regex], is_match: bool| {
            let pairs = texts.iter().flat_map(|text| {
                expressions
                    .iter()
                    .map(move |expression| (text, *expression))
            });
            pairs
                .map(|(text, expression)| (text.clone(), expression.clone()))
                .find(|(text, expression)| expression.is_match(text) == is_match)
        };
        if let Some((text, expression)) = of(&matches, true) {
            return Err(anyhow!("{text:?} matches {expression}"));
        }
        if let Some((text, expression)) = of(&not_matches, false) {
            return Err(anyhow!("{text:?} does not match {expression}"));
        }
        // Despite its name, this option makes a probe fail if one of the records does not match.
        ensure!(
            all_match.is_empty() || of(&all_match, false).is_none(),
            "not all match"
        );
        ensure!(
            none_matches.is_empty() || of(&none_matches, true).is_some(),
            "none matches"
        );
        Ok(())
    }
}

/// Writes a record as in a zone file, with tabs between the fields: expressions are written for this
/// form.
fn text(record: &Record) -> String {
    let quoted = |text: &[u8]| {
        let text = String::from_utf8_lossy(text)
            .replace('\\', "\\\\")
            .replace('"', "\\\"");
        format!("\"{text}\"")
    };
    let data = match &record.data {
        RData::TXT(txt) => txt
            .txt_data
            .iter()
            .map(|part| quoted(part))
            .collect::<Vec<_>>()
            .join(" "),
        RData::MX(mx) => format!("{} {}", mx.preference, mx.exchange.to_ascii()),
        RData::SRV(srv) => format!(
            "{} {} {} {}",
            srv.priority,
            srv.weight,
            srv.port,
            srv.target.to_ascii()
        ),
        RData::SOA(soa) => format!(
            "{} {} {} {} {} {} {}",
            soa.mname.to_ascii(),
            soa.rname.to_ascii(),
            soa.serial,
            soa.refresh,
            soa.retry,
            soa.expire,
            soa.minimum
        ),
        RData::CAA(caa) => {
            let flags = u8::from(caa.issuer_critical) << 7 | caa.reserved_flags;
            format!("{flags} {} {}", caa.tag, quoted(&caa.value))
        }
        RData::CNAME(name) => name.to_ascii(),
        RData::NS(name) => name.to_ascii(),
        RData::PTR(name) => name.to_ascii(),
        // Both begin with a number of two bytes, and two numbers of one byte.
        RData::Unknown { code, rdata } => match (code, &rdata.anything[..]) {
            (RecordType::DS | RecordType::CDS, [high, low, algorithm, kind, digest @ ..]) => {
                let digest = hex::encode_upper(digest);
                format!(
                    "{} {algorithm} {kind} {digest}",
                    u16::from_be_bytes([*high, *low])
                )
            }
            (
                RecordType::DNSKEY | RecordType::CDNSKEY,
                [high, low, protocol, algorithm, key @ ..],
            ) => {
                format!(
                    "{} {protocol} {algorithm} {}",
                    u16::from_be_bytes([*high, *low]),
                    STANDARD.encode(key)
                )
            }
            _ => record.data.to_string(),
        },
        other => other.to_string(),
    };
    format!(
        "{}\t{}\t{}\t{}\t{data}",
        record.name.to_ascii(),
        record.ttl,
        record.dns_class,
        record.record_type()
    )
}
