//! `discovery.dockerswarm`: the nodes, services or tasks of a Docker swarm.

use alloy_config::Body;
use alloy_fleets::{Kind, Source, read_swarm};

/// The kind of the component.
#[derive(Default)]
pub struct DockerSwarm;

impl Kind for DockerSwarm {
    const NAME: &'static str = "discovery.dockerswarm";

    fn read(body: &mut Body<'_>) -> Box<dyn Source> {
        read_swarm(body)
    }
}
