//! Requests that wait for their other side move to the member that owns their trace. They are JSON between the members,
//! and in the file that has them during a restart.

use std::collections::BTreeMap;
use std::time::Instant;

use serde_json::{Value as Json, json};

use super::edges::{Edge, Key};
use super::graph::Graph;
use alloy_traces::{Moving, TraceId};

/// The number of requests in a message, which then has about 1 MiB.
const MESSAGE_EDGES_MAX: usize = 4000;
/// All values of `connection`.
const CONNECTIONS: [&str; 4] = ["", "messaging_system", "database", "virtual_node"];

impl Graph {
    /// Removes the requests that belong to other members, and returns them in messages for these.
    pub(crate) fn take_moving(&mut self, owner: &dyn Fn(TraceId) -> Option<usize>) -> Vec<Moving> {
        self.has_strays = false;
        let mut by_member: BTreeMap<usize, Vec<(Key, Edge)>> = BTreeMap::new();
        let owner = |(trace, _): &Key| owner(TraceId::of(trace));
        for (key, edge) in self.edges.take(|key| owner(key).is_some()) {
            if let Some(member) = owner(&key) {
                by_member.entry(member).or_default().push((key, edge));
            }
        }
        let mut messages = Vec::new();
        for (member, all) in by_member {
            messages.extend(all.chunks(MESSAGE_EDGES_MAX).map(|some| Moving {
                member,
                content: encode(some),
                ..Moving::default()
            }));
        }
        messages
    }

    /// Removes all requests, and returns them with one such message in each line.
    pub(crate) fn take_waiting(&mut self) -> Vec<u8> {
        let all = self.edges.take(|_| true);
        let lines: Vec<_> = all.chunks(MESSAGE_EDGES_MAX).map(encode).collect();
        lines.join(&b'\n')
    }

    /// Adds the requests that [`Graph::take_waiting`] has returned.
    pub(crate) fn restore(&mut self, lines: &[u8]) -> Result<(), String> {
        lines
            .split(|byte| *byte == b'\n')
            .try_for_each(|line| self.adopt(line))
    }

    /// Adds the requests of such a message.
    pub(crate) fn adopt(&mut self, message: &[u8]) -> Result<(), String> {
        let all: Vec<Json> = serde_json::from_slice(message).map_err(|error| error.to_string())?;
        let all: Option<Vec<(Key, Edge)>> = all.iter().map(from_json).collect();
        let now = Instant::now();
        for (key, moved) in all.ok_or("a request has other fields than expected")? {
            let most = self.settings.edges_max;
            let producer = self.edges.linked_producer(&key);
            let join = |edge: &mut Edge| {
                [moved]
                    .into_iter()
                    .chain(producer)
                    .for_each(|part| edge.join(part))
            };
            let outcome = self.edges.update(key, most, now, join);
            self.settle(outcome, now);
        }
        Ok(())
    }
}

fn encode(requests: &[(Key, Edge)]) -> Vec<u8> {
    let all = requests.iter().map(|(key, edge)| to_json(key, edge));
    Json::from_iter(all).to_string().into_bytes()
}

fn to_json((trace, span): &Key, edge: &Edge) -> Json {
    json!({
        "trace": trace, "span": span, "client": edge.client, "server": edge.server,
        "connection": edge.connection, "durations": [edge.client_duration, edge.server_duration],
        "failed": edge.has_failed, "dimensions": edge.dimensions, "peer": edge.peer,
    })
}

fn from_json(moved: &Json) -> Option<(Key, Edge)> {
    let id = |name: &str| serde_json::from_value::<Vec<u8>>(moved[name].clone()).ok();
    let connection = moved["connection"].as_str()?;
    let edge = Edge {
        client: moved["client"].as_str()?.to_owned(),
        server: moved["server"].as_str()?.to_owned(),
        connection: CONNECTIONS.into_iter().find(|known| *known == connection)?,
        client_duration: moved["durations"][0].as_f64()?,
        server_duration: moved["durations"][1].as_f64()?,
        has_failed: moved["failed"].as_bool()?,
        dimensions: serde_json::from_value(moved["dimensions"].clone()).ok()?,
        peer: moved["peer"].as_str().map(str::to_owned),
        ..Edge::default()
    };
    Some(((id("trace")?, id("span")?), edge))
}
