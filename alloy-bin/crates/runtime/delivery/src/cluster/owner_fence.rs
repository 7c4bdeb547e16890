//! Connects the outbox to the ownership module, which decides who sends the lines of shared files.

use async_trait::async_trait;

use crate::{Clear, Clearance};
use alloy_formats::telemetry::Origin;
use alloy_ownership::OwnerFence;

#[async_trait]
impl Clearance for OwnerFence {
    fn accepted(&self, origin: &Origin) {
        OwnerFence::accepted(self, origin);
    }

    fn withdrawn(&self, origin: &Origin) {
        OwnerFence::withdrawn(self, origin);
    }

    fn waits(&self, origin: &Origin) {
        OwnerFence::waits(self, origin);
    }

    fn try_clear(&self, origin: &Origin) -> Option<Clear> {
        self.look(origin).map(clear)
    }

    async fn clear(&self, origin: &Origin) -> Clear {
        clear(self.wait(origin).await)
    }

    fn delivered(&self, origin: &Origin) {
        OwnerFence::delivered(self, origin);
    }
}

fn clear(is_ours: bool) -> Clear {
    if is_ours { Clear::Send } else { Clear::Drop }
}
