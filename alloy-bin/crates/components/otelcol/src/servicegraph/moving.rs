//! Requests that wait for their other side move to the member that owns their trace. They are JSON between the members.

use std::time::Instant;

use serde_json::{Value as Json, json};

use super::edges::{Edge, Key};
use super::graph::Graph;
use alloy_traces::{Moving, TraceId};

/// All values of `connection`.
const CONNECTIONS: [&str; 4] = ["", "messaging_system", "database", "virtual_node"];

impl Graph {
    /// Removes the requests that belong to other members, and returns them in a message for each member.
    pub(crate) fn take_moving(&mut self, owner: &dyn Fn(TraceId) -> Option<usize>) -> Vec<Moving> {
        let mut messages: Vec<(usize, Vec<Json>)> = Vec::new();
        for (key, edge) in self
            .edges
            .take(|(trace, _)| owner(TraceId::of(trace)).is_some())
        {
            let Some(member) = owner(TraceId::of(&key.0)) else {
                continue;
            };
            let moved = to_json(&key, &edge);
            match messages.iter_mut().find(|(known, _)| *known == member) {
                Some((_, all)) => all.push(moved),
                None => messages.push((member, vec![moved])),
            }
        }
        let message = |(member, all)| {
            let content = Json::from(all).to_string().into_bytes();
            Moving {
                member,
                content,
                ..Moving::default()
            }
        };
        messages.into_iter().map(message).collect()
    }

    /// Adds the requests of such a message.
    pub(crate) fn adopt(&mut self, message: &[u8]) -> Result<(), String> {
        let all: Vec<Json> = serde_json::from_slice(message).map_err(|error| error.to_string())?;
        let all: Option<Vec<(Key, Edge)>> = all.iter().map(from_json).collect();
        let now = Instant::now();
        for (key, moved) in all.ok_or("a request has other fields than expected")? {
            let most = self.settings.edges_max;
            let outcome = self.edges.update(key, most, now, |edge| edge.join(moved));
            self.settle(outcome, now);
        }
        Ok(())
    }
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
        virtual_node: "",
    };
    Some(((id("trace")?, id("span")?), edge))
}
