//! [`Contact`]: whether a node is starting, connected, stalled or cut off.

use std::time::Duration;

/// The time after an interruption in which a node learns who is alive. It may have declared living members down, and
/// they object within two round trips. In tests with real nodes this takes at most 120 ms.
pub(crate) const VIEW_RECOVERY: Duration = Duration::from_millis(500);

/// The state of a node's contact with the other members. The membership protocol decides it, and all other parts read it
/// from the [lease](crate::membership::Lease::contact).
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Contact {
    /// The node has not met a member since its start.
    Starting,
    /// The node can rely on its view.
    Connected,
    /// The others may have replaced the node, and its view does not show that yet.
    Stalled,
    /// The node had other members, and hears none of them.
    CutOff,
}
