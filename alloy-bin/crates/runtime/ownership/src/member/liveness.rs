//! Tells a busy agent from a stuck one. Membership and probes have their own threads, so they go on in both cases, and
//! learn the difference from the pulse of the task that runs the handovers.

use std::time::{Duration, Instant};

use alloy_cluster::network::Pulse;
use alloy_system::storage_watch;

use super::flags::ClusterFlags;

/// The pause after which the work is stuck. With the detection of the timings up to `wan`, the member is gone before the
/// 30 s in which others give up a link that is not read.
const STUCK_AFTER: Duration = Duration::from_secs(20);
/// The shortest pause that is logged.
const TELL_AFTER: Duration = Duration::from_secs(5);

pub(crate) fn pulse(flags: &ClusterFlags) -> Pulse {
    // An agent without a cluster has no lease, so rare beats are enough.
    let stall_min = if flags.enabled {
        flags.timing.timing().watch_interval
    } else {
        TELL_AFTER
    };
    let mut pulse = Pulse::new(stall_min, STUCK_AFTER);
    pulse.is_blocked = storage_watch::is_in_the_way;
    pulse
}

/// Beats for as long as the calling task gets its turns.
pub(crate) async fn beat(pulse: &Pulse) {
    loop {
        let pause = pulse.beat(Instant::now());
        if pause >= TELL_AFTER {
            tracing::warn!(problem = false, ?pause, "the agent's work has paused");
        }
        tokio::time::sleep(pulse.interval()).await;
    }
}
