//! `discovery.nomad`: the instances in the service registry of Nomad.

use alloy_config::Body;
use alloy_fleets::{Kind, Source, read_nomad};

/// The kind of the component.
#[derive(Default)]
pub struct Nomad;

impl Kind for Nomad {
    const NAME: &'static str = "discovery.nomad";

    fn read(body: &mut Body<'_>) -> Box<dyn Source> {
        read_nomad(body)
    }
}
