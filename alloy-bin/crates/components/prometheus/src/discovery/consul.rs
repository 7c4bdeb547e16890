//! `discovery.consul`: the instances in the catalog of Consul.

use alloy_config::Body;
use alloy_fleets::{Kind, Source, read_consul};

/// The kind of the component.
#[derive(Default)]
pub struct Consul;

impl Kind for Consul {
    const NAME: &'static str = "discovery.consul";

    fn read(body: &mut Body<'_>) -> Box<dyn Source> {
        read_consul(body)
    }
}
