//! The pods of a Deployment share the targets that they add up, unless they are replicas on purpose.

use alloy_component::{Fanout, MetricsReceiver};
use alloy_ownership::{Ownership, Sharing};

/// Returns the sharing of a component whose arguments ask for this one, or `None` while a receiver is being replaced.
///
/// An agent that only hands over, and has its own name in an external label, writes other series than its peers. A store
/// with an HA tracker keeps only those of one agent, so each has to add up all targets.
pub fn sharing_for(
    asked: Sharing,
    receivers: &[MetricsReceiver],
    ownership: &Ownership,
) -> Option<Sharing> {
    if asked == Sharing::Alone || !ownership.is_handover_only() {
        return Some(asked);
    }
    let (paths, me) = (Fanout::new(receivers.to_vec()).paths()?, ownership.me());
    let mut labels = paths.iter().flat_map(|path| path.external_labels().iter());
    Some(match labels.any(|(_, value)| value == me) {
        true => Sharing::Alone,
        false => asked,
    })
}
