//! Attachments: states of megabytes reach the next owner, and never fill the queue of a link.

use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_cluster::handovers::ATTACHMENT_BYTES_MAX;
use alloy_cluster::testing::{Network, NetworkOptions};
use alloy_cluster::{Event, Handover, HandoverOptions, Phase, Rendezvous, View};
use bytes::Bytes;

const MIB: usize = 1024 * 1024;

/// Returns the views in which `old` is active and then leaves.
fn views() -> [Arc<View>; 2] {
    let mut network = Network::new(NetworkOptions::healthy(1), 0);
    network.start("old");
    network.start("new");
    [("new", "old"), ("old", "new")].map(|(leaving, active)| {
        network.run_for(Duration::from_secs(5), |_| {});
        network.set_phase(active, Phase::Active);
        network.set_phase(leaving, Phase::Leaving);
        network.run_for(Duration::from_secs(5), |_| {});
        network.view("old").clone()
    })
}

/// Moves keys with attachments of this length. Returns the lengths of the states with which they start, and the most bytes
/// that were sent at once.
fn moved(keys: u64, bytes: usize) -> (Vec<usize>, usize) {
    let (now, names, attachment) = (Instant::now(), ["old", "new"], Bytes::from(vec![7; bytes]));
    let mut nodes = names.map(|name| {
        Handover::new(
            name.into(),
            HandoverOptions::default(),
            Arc::new(Rendezvous),
        )
    });
    let (mut lengths, mut burst_max) = (Vec::new(), 0);
    nodes
        .iter_mut()
        .for_each(|node| node.set_keys(now, 0..keys));
    for view in views() {
        nodes
            .iter_mut()
            .for_each(|node| node.set_view(now, view.clone()));
        for from in [0, 1].repeat(20) {
            while let Some(event) = nodes[from].poll_event() {
                match event {
                    Event::Start { state, .. } => lengths.extend(state.map(|state| state.len())),
                    Event::Stop { key } => {
                        nodes[from].handle_stopped_with_attachment(
                            now,
                            key,
                            "slot".into(),
                            attachment.clone(),
                        );
                    }
                }
            }
            let messages: Vec<_> = std::iter::from_fn(|| nodes[from].poll_message()).collect();
            burst_max = burst_max.max(messages.iter().map(|(_, message)| message.len()).sum());
            for (_, message) in messages {
                nodes[1 - from].handle_message(now, &names[from].into(), &message);
            }
        }
    }
    assert!(nodes[0].is_drained());
    (lengths, burst_max)
}

#[test]
fn long_states_arrive_whole_and_in_portions() {
    let (lengths, burst_max) = moved(80, MIB);
    assert_eq!(lengths, [4 + MIB; 80]);
    assert!(burst_max < 10 * MIB, "{burst_max}");
}

#[test]
fn the_state_moves_alone_if_the_attachment_is_too_long() {
    assert_eq!(moved(1, ATTACHMENT_BYTES_MAX + 1).0, [4]);
}
