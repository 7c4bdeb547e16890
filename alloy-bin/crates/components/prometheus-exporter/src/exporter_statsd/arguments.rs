//! The arguments of `prometheus.exporter.statsd`, with Alloy's names and defaults.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alloy_config::{Body, Decode, decode_text};
use anyhow::{Context as _, anyhow};

use super::line::Dialects;
use super::mapping::Mappings;
use super::registry::Rules;
use crate::exporter::read_file;

/// The decoded block.
pub struct Arguments {
    pub(super) sockets: Sockets,
    /// True if the target has the label `collector_instance_id`.
    pub(super) has_writer: bool,
    pub(super) reading: Reading,
}

/// The arguments from which the rules for lines are made.
pub(super) struct Reading {
    dialects: Dialects,
    mapping_path: PathBuf,
}

/// The addresses, of which an empty one is off.
#[derive(Clone, PartialEq)]
pub(super) struct Sockets {
    pub(super) udp: String,
    pub(super) tcp: String,
    pub(super) unix: String,
    pub(super) unix_mode: u32,
    /// The size of the kernel's buffer for datagrams, or zero for a large one.
    pub(super) buffer_bytes: usize,
    /// The address of the relay, and the size of its packets.
    pub(super) relay: Option<(String, usize)>,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        // These tune the cache and the queue of statsd_exporter. Here, a line goes straight to its series.
        for name in ["cache_size", "event_queue_size", "event_flush_threshold"] {
            body.optional(name, 0_u64);
        }
        body.optional("cache_type", String::new());
        body.optional("event_flush_interval", Duration::ZERO);
        Arguments {
            sockets: sockets(body),
            has_writer: body.optional("include_collector_instance_id", true),
            reading: Reading {
                dialects: Dialects {
                    dogstatsd: body.optional("parse_dogstatsd_tags", true),
                    influxdb: body.optional("parse_influxdb_tags", true),
                    librato: body.optional("parse_librato_tags", true),
                    signalfx: body.optional("parse_signalfx_tags", true),
                },
                mapping_path: body.optional("mapping_config_path", String::new()).into(),
            },
        }
    }
}

impl Reading {
    /// Returns the rules, which are the `last` ones if nothing has changed. Blocks.
    pub(super) fn rules(&self, last: Option<Arc<Rules>>) -> anyhow::Result<Arc<Rules>> {
        let (path, dialects) = (&self.mapping_path, self.dialects);
        let read = || {
            let bytes = if path.as_os_str().is_empty() {
                Vec::new()
            } else {
                read_file(path)?
            };
            let text = decode_text(&bytes).context("the file is not text; save it as UTF-8")?;
            if let Some(last) =
                last.filter(|last| last.dialects == dialects && last.mappings.text == text)
            {
                return anyhow::Ok(last);
            }
            let mappings = Mappings::parse(&text).map_err(|error| anyhow!(error))?;
            Ok(Arc::new(Rules { dialects, mappings }))
        };
        read().with_context(|| format!("mapping_config_path {}", path.display()))
    }
}

fn sockets(body: &mut Body<'_>) -> Sockets {
    let mode: String = body.optional("unix_socket_mode", "755".to_owned());
    let mode = u32::from_str_radix(&mode, 8)
        .ok()
        .filter(|mode| *mode <= 0o777);
    if mode.is_none() {
        body.error_at(
            "unix_socket_mode",
            "must be an octal number, such as \"660\"",
        );
    }
    let relay: String = body.optional("relay_addr", String::new());
    let packet_bytes: u64 = body.optional("relay_packet_length", 1400);
    let sockets = Sockets {
        udp: body.optional("listen_udp", ":9125".to_owned()),
        tcp: body.optional("listen_tcp", ":9125".to_owned()),
        unix: body.optional("listen_unixgram", String::new()),
        unix_mode: mode.unwrap_or_default(),
        buffer_bytes: body.optional::<u64>("read_buffer", 0).min(1 << 30) as usize,
        relay: (!relay.is_empty()).then_some((relay, packet_bytes as usize)),
    };
    if [&sockets.udp, &sockets.tcp, &sockets.unix]
        .iter()
        .all(|address| address.is_empty())
    {
        body.error("nothing is received; set listen_udp, listen_tcp or listen_unixgram");
    }
    let relay = sockets.relay.as_ref().map(|(address, _)| address.as_str());
    let addresses = [
        ("listen_udp", &*sockets.udp),
        ("listen_tcp", &sockets.tcp),
        ("relay_addr", relay.unwrap_or_default()),
    ];
    for (name, address) in addresses {
        let has_port = address
            .rsplit_once(':')
            .is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        if !address.is_empty() && !has_port {
            body.error_at(name, "must end with a port, such as \":9125\"");
        }
    }
    sockets
}
