//! `discovery.consulagent`: the instances that are registered with one agent of Consul.

use alloy_config::Body;
use alloy_fleets::{Kind, Source, read_consul_agent};

/// The kind of the component.
#[derive(Default)]
pub struct ConsulAgent;

impl Kind for ConsulAgent {
    const NAME: &'static str = "discovery.consulagent";

    fn read(body: &mut Body<'_>) -> Box<dyn Source> {
        read_consul_agent(body)
    }
}
