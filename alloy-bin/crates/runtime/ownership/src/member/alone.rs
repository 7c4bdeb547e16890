//! A member that expects others and hears none. It holds back nothing that it has collected. Scrapes of targets that the others
//! may have wait for at most the isolation time, and shared logs for up to a minute, because their lines would be stored twice.
//!
//! | the member | expects | its targets wait in | its logs wait in |
//! | --- | --- | --- | --- |
//! | starts with a new volume | those to whom its join addresses may lead | [`Ownership::activate`](crate::Ownership::activate) | [`wait_while_alone`] |
//! | starts again | the members of its last view (`last_view.rs`) | the same | [`Shard::expect_saved_states`](crate::Shard::expect_saved_states) |
//! | runs | the members of its view | the membership protocol | [`waits_for_contact`](crate::intents::fence::waits_for_contact) |

use std::time::{Duration, Instant};

use alloy_cluster::membership::Contact;
use alloy_cluster::timeouts::{ABSENCE_TIMEOUT, TICK};

use super::local::LocalMember;
use super::shards::Shards;

/// See [`Ownership::wait_while_alone`](crate::Ownership::wait_while_alone).
pub(crate) async fn wait_while_alone(member: &LocalMember, shards: &Shards) {
    let Some(peers) = member.network() else {
        return;
    };
    while !patience_alone(member).is_zero() {
        let leaves_work = if member.is_joining() {
            // The next member of a new cluster may start only when this one is ready. So only failing DNS counts.
            peers.cluster.has_unresolved_names()
        } else {
            shards
                .groups()
                .iter()
                .any(|core| core.lookups.get().is_some())
        };
        if !leaves_work {
            return;
        }
        tokio::time::sleep(TICK).await;
    }
    for core in shards.clustered() {
        core.change(|handover, now| handover.wait_if_alone(now, Duration::ZERO));
    }
}

/// Returns the time for which a newcomer still waits for a first member. It is zero if the member expects nobody.
pub(crate) fn patience_alone(member: &LocalMember) -> Duration {
    let alone = member.network().filter(|peers| {
        peers.is_newcomer
            && peers.cluster.expects_members()
            && peers.cluster.lease().contact(Instant::now()) == Contact::Starting
    });
    alone.map_or(Duration::ZERO, |peers| {
        ABSENCE_TIMEOUT.saturating_sub(peers.started.elapsed())
    })
}
