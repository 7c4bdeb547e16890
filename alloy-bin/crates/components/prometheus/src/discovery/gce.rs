//! `discovery.gce`: the instances of Google Compute Engine in one zone.

use alloy_config::Body;
use alloy_fleets::{Kind, Source, read_gce};

/// The kind of the component.
#[derive(Default)]
pub struct Gce;

impl Kind for Gce {
    const NAME: &'static str = "discovery.gce";

    fn read(body: &mut Body<'_>) -> Box<dyn Source> {
        read_gce(body)
    }
}
