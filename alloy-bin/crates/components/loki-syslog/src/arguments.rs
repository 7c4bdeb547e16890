//! The arguments of the `loki.source.syslog` block.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alloy_component::LogsReceiver;
use alloy_config::{Body, ConversionError, Decode, FromValue, Value};
use alloy_go_compat::address::is_listen_address;
use alloy_relabel::Rules;
use alloy_server::TlsBlock;
use jiff::tz::TimeZone;

use crate::message::{Cisco, Dialect, Format};

/// The arguments of the block.
pub struct Arguments {
    pub(crate) forward_to: Vec<LogsReceiver>,
    pub(crate) rules: Rules,
    pub(crate) listeners: Vec<Listener>,
}

/// One `listener` block.
pub(crate) struct Listener {
    pub(crate) socket: Socket,
    pub(crate) reading: Reading,
}

/// The arguments whose change needs another socket.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Socket {
    pub(crate) address: String,
    pub(crate) protocol: Protocol,
    pub(crate) tls: Option<TlsBlock>,
    pub(crate) idle_timeout: Duration,
    /// The number of datagrams that can wait.
    pub(crate) queue: usize,
    pub(crate) bytes_max: usize,
    /// The byte that ends a message without a length.
    pub(crate) end: u8,
    pub(crate) format: Format,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Protocol {
    #[default]
    Tcp,
    Udp,
}

/// The arguments for the conversion of messages to lines.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Reading {
    pub(crate) dialect: Dialect,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) label_structured_data: bool,
    pub(crate) use_incoming_timestamp: bool,
    pub(crate) use_whole_message: bool,
    pub(crate) allow_empty: bool,
}

/// The limits of `max_message_length`. Loki's default limit for a line is 256 KiB.
const LENGTHS: std::ops::RangeInclusive<usize> = 64..=16 << 20;
/// The default of `max_message_length`, as in Alloy.
const LENGTH: usize = 8192;
const IDLE: Duration = Duration::from_secs(120);
/// The default of `udp_queue_size`, and its limit.
const UDP_QUEUE: usize = 10;
const UDP_MAX: usize = 100_000;

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let rules: Option<Arc<Rules>> = body.optional("relabel_rules", None);
        Arguments {
            forward_to: body.required("forward_to"),
            rules: rules.map(|rules| Rules::clone(&rules)).unwrap_or_default(),
            listeners: body.blocks("listener"),
        }
    }
}

impl Decode for Listener {
    fn decode(body: &mut Body<'_>) -> Self {
        let format = body.optional("syslog_format", Format::default());
        let protocol = body.optional("protocol", Protocol::default());
        let address: String = body.required("address");
        if body.has("address") && !is_listen_address(&address) {
            body.error_at(
                "address",
                "must be an address with a port, such as \"0.0.0.0:1514\"",
            );
        }
        let tls = body.block_or_empty("tls_config", TlsBlock::read_listener);
        if protocol == Protocol::Udp && tls.is_some() {
            body.error("tls_config needs protocol = \"tcp\"");
        }
        let raw: Option<RawOptions> = body.block("raw_format_options");
        let cisco: Option<Cisco> = body.block("rfc3164_cisco_components");
        // Times without a year get the one that is closest: Loki would refuse the year 0.
        let _: bool = body.optional("rfc3164_default_to_current_year", false);
        let reading = Reading {
            dialect: Dialect {
                format,
                cisco: cisco.unwrap_or_default(),
                zones: zones(body),
            },
            labels: body.optional("labels", BTreeMap::new()),
            label_structured_data: body.optional("label_structured_data", false),
            use_incoming_timestamp: body.optional("use_incoming_timestamp", false),
            use_whole_message: body.optional("use_rfc5424_message", false),
            allow_empty: body.optional("rfc5424_allow_empty_msg", false),
        };
        check(body, format, raw.is_some(), cisco.is_some());
        let end = if raw.is_some_and(|RawOptions(is_null)| is_null) {
            0
        } else {
            b'\n'
        };
        let socket = Socket {
            address,
            protocol,
            tls,
            idle_timeout: unless_zero(body.optional("idle_timeout", IDLE), IDLE),
            queue: unless_zero(body.optional("udp_queue_size", UDP_QUEUE), UDP_QUEUE),
            bytes_max: unless_zero(body.optional("max_message_length", LENGTH), LENGTH),
            end,
            format,
        };
        // All listeners share one cache of names, which is larger.
        let _: usize = body.optional("udp_host_cache_size", 128);
        if !LENGTHS.contains(&socket.bytes_max) {
            let message = format!(
                "must be between {} and {} bytes",
                LENGTHS.start(),
                LENGTHS.end()
            );
            body.error_at("max_message_length", message);
        }
        if socket.queue > UDP_MAX {
            body.error_at("udp_queue_size", format!("must be at most {UDP_MAX}"));
        }
        Listener { socket, reading }
    }
}

/// Zero stands for the default, as in Alloy. Its converter writes zeros for arguments that are not set.
fn unless_zero<T: Default + PartialEq>(value: T, default: T) -> T {
    if value == T::default() {
        default
    } else {
        value
    }
}

/// Returns the time zones in which a time without a zone may be.
fn zones(body: &mut Body<'_>) -> Vec<TimeZone> {
    let name: String = body.optional("rfc3164_timezone", String::new());
    match name.as_str() {
        "" => vec![TimeZone::UTC, TimeZone::system()],
        "Local" => vec![TimeZone::system()],
        name => vec![TimeZone::get(name).unwrap_or_else(|_| {
            body.error_at(
                "rfc3164_timezone",
                "must be a time zone such as \"Europe/Berlin\", \"UTC\" or \"Local\"",
            );
            TimeZone::UTC
        })],
    }
}

/// Reports arguments that belong to another format, as Alloy does.
fn check(body: &mut Body<'_>, format: Format, has_raw: bool, has_cisco: bool) {
    let mut only = |name: &str, is_set: bool, needed: Format| {
        if is_set && format != needed {
            body.error_at(
                name,
                format!("{name} needs syslog_format = \"{}\"", needed.name()),
            );
        }
    };
    only("raw_format_options", has_raw, Format::Raw);
    only("rfc3164_cisco_components", has_cisco, Format::Rfc3164);
    if format == Format::Raw {
        for name in [
            "use_rfc5424_message",
            "use_incoming_timestamp",
            "rfc3164_default_to_current_year",
        ] {
            if body.optional(name, false) {
                body.error_at(
                    name,
                    format!("{name} has no effect on syslog_format = \"raw\"; leave it out"),
                );
            }
        }
    }
    if format != Format::Rfc5424 && body.optional("rfc5424_allow_empty_msg", false) {
        body.error_at(
            "rfc5424_allow_empty_msg",
            "needs syslog_format = \"rfc5424\"",
        );
    }
}

/// The block `raw_format_options`: true if messages end with a null byte.
struct RawOptions(bool);

impl Decode for RawOptions {
    fn decode(body: &mut Body<'_>) -> Self {
        RawOptions(body.optional("use_null_terminator_delimiter", false))
    }
}

impl Decode for Cisco {
    fn decode(body: &mut Body<'_>) -> Self {
        let all = body.optional("enable_all", false);
        // Fractions of a second are always understood.
        let has_fractions = body.optional("second_fractions", false);
        let mut part = |name: &str| body.optional(name, false) || all;
        let cisco = Cisco {
            message_counter: part("message_counter"),
            sequence_number: part("sequence_number"),
            hostname: part("hostname"),
        };
        if cisco == Cisco::default() && !has_fractions {
            body.error("at least one argument of rfc3164_cisco_components must be true");
        }
        cisco
    }
}

impl Format {
    fn name(self) -> &'static str {
        match self {
            Format::Rfc5424 => "rfc5424",
            Format::Rfc3164 => "rfc3164",
            Format::Raw => "raw",
        }
    }
}

impl FromValue for Format {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices =
            [Format::Rfc5424, Format::Rfc3164, Format::Raw].map(|format| (format.name(), format));
        ConversionError::one_of(value, &choices)
    }
}

impl FromValue for Protocol {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        ConversionError::one_of(value, &[("tcp", Protocol::Tcp), ("udp", Protocol::Udp)])
    }
}
