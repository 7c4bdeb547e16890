//! `discovery.azure`: the virtual machines of an Azure subscription.

use alloy_config::Body;
use alloy_fleets::{Kind, Source, read_azure};

/// The kind of the component.
#[derive(Default)]
pub struct Azure;

impl Kind for Azure {
    const NAME: &'static str = "discovery.azure";

    fn read(body: &mut Body<'_>) -> Box<dyn Source> {
        read_azure(body)
    }
}
