//! [`Sharing`]: the `clustering` block of a component.

use alloy_config::{Body, Decode};

/// Determines whether the members share a component's keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Sharing {
    /// Every member works on all keys.
    #[default]
    Alone,
    /// The members of the cluster divide the keys among themselves.
    Clustered,
}

impl Sharing {
    /// Reads the block of a component to which data is pushed. Agents that only hand over follow it, too. `None` means that
    /// there is no block.
    pub fn read_for_pushes(body: &mut Body<'_>) -> Option<Self> {
        body.block("clustering").map(|AsWritten(sharing)| sharing)
    }

    /// Reads the argument `enabled` of the block.
    pub fn as_written(block: &mut Body<'_>) -> Self {
        match block.required("enabled") {
            true => Sharing::Clustered,
            false => Sharing::Alone,
        }
    }

    /// Returns the sharing of a component that collects data. In agents that only hand over, its block has no effect.
    #[must_use]
    pub fn for_sources(self, block: &Body<'_>) -> Self {
        match block.is_turned_off("clustering") {
            true => Sharing::Alone,
            false => self,
        }
    }
}

/// Decodes the block of a component that collects data.
impl Decode for Sharing {
    fn decode(body: &mut Body<'_>) -> Self {
        Sharing::as_written(body).for_sources(body)
    }
}

struct AsWritten(Sharing);

impl Decode for AsWritten {
    fn decode(body: &mut Body<'_>) -> Self {
        AsWritten(Sharing::as_written(body))
    }
}
