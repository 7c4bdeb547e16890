//! The cluster's metrics in `/metrics`. They have the same names as in Alloy where Alloy has them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use alloy_cluster::handovers::HandoverStats;
use alloy_cluster::membership::Refused;
use alloy_cluster::network::{Stats, Traffic};
use alloy_cluster::{Member, Phase};

use super::insight::state_name;
use crate::intents::IntentStats;
use crate::member::history::KINDS;
use crate::rollout::announcement::configuration_of;
use crate::service::Ownership;
use alloy_formats::telemetry::{Collect, Page, write_metrics};

impl Collect for Ownership {
    fn collect(&self, page: &mut Page) {
        let view = self.member().view();
        let me = view.member(self.member().name());
        write_metrics! { page,
            /// Members that are alive.
            gauge("cluster_node_gossip_alive_peers") = view.members().len(),
            /// Members that run another configuration than this node.
            gauge("cluster_node_configuration_drift") = self.configuration_drift(),
            /// Changes of this node's view.
            counter("alloy_cluster_view_changes_total") = view.epoch(),
            /// The value is 1 if the cluster has enough members and this node takes its share.
            gauge("cluster_ready_for_traffic") = me.is_some_and(|me| me.phase == Phase::Active),
        }
        if let Some(peers) = self.member().network() {
            self.members(page);
            network(page, &peers.cluster.stats());
            refused(page, &peers.cluster.refused());
            traffic(page, &peers.cluster.traffic());
            self.faults(page, peers.cluster.clock_offset_ms());
            let load = self
                .member_loads()
                .into_iter()
                .find(|load| load.name == *self.member().name());
            let taken: usize = self
                .shards()
                .all()
                .iter()
                .map(|core| core.lock().handover.pinned())
                .sum();
            write_metrics! { page,
                /// The smoothed cost of this node's targets and files, in samples per second.
                gauge("alloy_cluster_load") = load.as_ref().map(|load| load.per_second),
                /// This node's load divided by its even share.
                gauge("alloy_cluster_load_ratio") = load.as_ref().map(|load| load.relative),
                /// Keys that this node has taken from other members to balance the load.
                gauge("alloy_cluster_balanced_keys") = taken,
                /// How many members this node waits for before it takes its share.
                gauge("cluster_minimum_size") = peers.wanted,
                /// Events of members that this node has handled, by kind.
                counter("cluster_node_gossip_received_events_total", event = KINDS) =
                    KINDS.map(|kind| self.member().history().count_of(kind)),
            }
        }
        for (component, stats) in self.shard_stats() {
            page.labelled(&[("component_id", &component)], |page| shard(page, &stats));
        }
        self.collect_key_faults(page);
        for (component, stats) in self.intent_stats() {
            page.labelled(&[("component_id", &component)], |page| {
                intents(page, &stats)
            });
        }
    }
}

/// The kinds of faults, as the label `kind` has them.
const FAULTS: [&str; 8] = [
    "other_cluster",
    "other_key",
    "other_version",
    "packets_blocked",
    "streams_blocked",
    "clock_differs",
    "other_sharder",
    "other_options",
];

impl Ownership {
    /// Writes the metrics that only members of a cluster have. Alerts compare them between the agents of a job.
    fn members(&self, page: &mut Page) {
        let view = self.member().view();
        let me = view.member(self.member().name());
        for phase in [Phase::Joining, Phase::Active, Phase::Leaving] {
            let state = state_name(phase);
            // One series for each node, because Grafana's alerts count them.
            let info = me.is_some_and(|me| me.phase == phase).then_some(1.0);
            write_metrics! { page,
                /// Members by state, this node included.
                gauge("cluster_node_peers", state = state) =
                    view.members().iter().filter(|member| member.phase == phase).count(),
                /// This node's state.
                gauge("cluster_node_info", state = state) = info,
            }
        }
        let dead = self.dead_members().into_iter();
        let dead: BTreeMap<String, u64> = dead.map(|dead| (dead.name, 1)).collect();
        write_metrics! { page,
            /// The value is 1 for each member that has died in the last hour, and has neither returned nor been replaced.
            gauge("alloy_cluster_member_down", member) = dead,
        }
    }

    /// Returns the number of members whose configuration differs from this node's. Members that
    /// have not reported their configuration do not count.
    pub(crate) fn configuration_drift(&self) -> usize {
        let view = self.member().view();
        let Some(me) = view.member(self.member().name()) else {
            return 0;
        };
        let drifts = |member: &&Member| {
            !member.metadata.is_empty() && configuration_of(member) != configuration_of(me)
        };
        if me.metadata.is_empty() {
            0
        } else {
            view.members().iter().filter(drifts).count()
        }
    }

    /// Returns the counters for each component that reads shared files.
    fn intent_stats(&self) -> Vec<(Arc<str>, IntentStats)> {
        self.shards()
            .clustered()
            .iter()
            .map(|core| (core.component.clone(), core.lock().intents.stats))
            .collect()
    }

    /// Returns the handover's counters for each component.
    pub(super) fn shard_stats(&self) -> Vec<(Arc<str>, HandoverStats)> {
        let now = Instant::now();
        self.shards()
            .all()
            .iter()
            .map(|core| (core.component.clone(), core.lock().handover.stats(now)))
            .collect()
    }

    fn faults(&self, page: &mut Page, clock_offset_ms: i64) {
        let problems = self.problems();
        let kinds = ["packets_blocked", "streams_blocked"];
        write_metrics! { page,
            /// Nodes with which this node cannot work correctly, by kind of fault. The page / says what to
            /// do.
            gauge("alloy_cluster_problems", kind = FAULTS) =
                FAULTS.map(|kind| problems.iter().filter(|problem| problem.kind == kind).count()),
            /// Members that this node cannot reach by UDP or TCP, though others can.
            gauge("cluster_node_gossip_health_score") =
                problems.iter().filter(|problem| kinds.contains(&problem.kind)).count(),
            /// The largest difference between another member's clock and this node's; above 0 if the other is
            /// ahead.
            gauge("alloy_cluster_clock_offset_seconds") = clock_offset_ms as f64 / 1000.0,
        }
    }
}

fn intents(page: &mut Page, stats: &IntentStats) {
    write_metrics! { page,
        /// Records sent though the successor had not confirmed in time that it knows of them.
        counter("alloy_ownership_intents_unconfirmed_total") = stats.unconfirmed,
        /// Records dropped from a WAL because another member has taken over their file.
        counter("alloy_ownership_records_dropped_total") = stats.dropped,
        /// Records of an earlier time of ownership sent because nobody knew of a later one.
        counter("alloy_ownership_records_orphaned_total") = stats.orphaned,
    }
}

fn network(page: &mut Page, stats: &Stats) {
    let swim = &stats.swim;
    write_metrics! { page,
        /// Packets received.
        counter("cluster_transport_rx_packets_total") = swim.packets_received,
        /// Packets sent.
        counter("cluster_transport_tx_packets_total") = swim.packets_sent,
        /// Bytes of packets sent.
        counter("cluster_transport_tx_bytes_total") = swim.bytes_sent,
        /// Packets that could not be sent.
        counter("cluster_transport_tx_packets_failed_total") = stats.packets_failed,
        /// Streams of other nodes that were refused.
        counter("cluster_transport_stream_rx_packets_failed_total") = stats.links_refused,
        /// Messages received over streams.
        counter("cluster_transport_stream_rx_packets_total") = stats.frames_received,
        /// Messages sent over streams.
        counter("cluster_transport_stream_tx_packets_total") = stats.frames_sent,
        /// Messages not sent over streams.
        counter("cluster_transport_stream_tx_packets_failed_total") = stats.frames_dropped,
        /// Members that this node began to suspect.
        counter("alloy_cluster_suspicions_total") = swim.suspicions,
        /// Members that this node declared down.
        counter("alloy_cluster_declared_down_total") = swim.declared_down,
        /// Times this node was declared down and came back.
        counter("alloy_cluster_rejoins_total") = swim.rejoins,
        /// Times a member saw other members than this node for more than 10 s.
        counter("alloy_cluster_disagreements_total") = swim.disagreements,
        /// Times this node heard nobody any more, and took over nothing.
        counter("alloy_cluster_isolations_total") = swim.isolations,
    }
}

fn traffic(page: &mut Page, traffic: &Traffic) {
    write_metrics! { page,
        /// Bytes of packets received.
        counter("cluster_transport_rx_bytes_total") = traffic.packet_bytes_received,
        /// Bytes of messages received over streams.
        counter("cluster_transport_stream_rx_bytes_total") = traffic.frame_bytes_received,
        /// Bytes of messages sent over streams.
        counter("cluster_transport_stream_tx_bytes_total") = traffic.frame_bytes_sent,
        /// Streams between this node and other members that are open.
        gauge("cluster_transport_streams") = traffic.open_streams as f64,
    }
}

fn refused(page: &mut Page, refused: &Refused) {
    const REASONS: [&str; 4] = ["damaged", "other_cluster", "other_version", "other_key"];
    let counts = [
        refused.damaged,
        refused.other_cluster,
        refused.other_version,
        refused.other_key,
    ];
    write_metrics! { page,
        /// Packets received and refused.
        counter("cluster_transport_rx_packets_failed_total") = counts.iter().sum::<u64>(),
        /// Packets refused, by reason: damaged, of another cluster, in another version of the protocol, or
        /// encrypted with an unknown key or repeated.
        counter("alloy_cluster_refused_packets_total", reason = REASONS) = counts,
    }
}

fn shard(page: &mut Page, stats: &HandoverStats) {
    write_metrics! { page,
        /// Keys known, whoever owns them.
        gauge("alloy_ownership_keys") = stats.keys,
        /// Keys that this node works on.
        gauge("alloy_ownership_acting") = stats.acting,
        /// Keys that this node is asking the others for.
        gauge("alloy_ownership_claiming") = stats.claiming,
        /// Keys that this node works on though another owns them.
        gauge("alloy_ownership_misplaced") = stats.misplaced,
        /// Keys of this node on which others work because it cannot.
        gauge("alloy_ownership_lent") = stats.lent,
        /// Keys on which this node works because their owners cannot.
        gauge("alloy_ownership_borrowed") = stats.borrowed,
        /// Keys on which this node still works because their owners have not claimed them in time.
        gauge("alloy_ownership_unclaimed") = stats.unclaimed,
        /// Keys that this node has begun to work on, by where their state came from.
        counter("alloy_ownership_started_total", origin = ["handed", "replica", "restored", "fresh"]) =
            [stats.started_handed, stats.started_replica, stats.started_restored, stats.started_fresh],
        /// Claims given up because somebody did not answer.
        counter("alloy_ownership_claims_expired_total") = stats.claims_expired,
        /// Times two nodes were found to work on one key.
        counter("alloy_ownership_conflicts_total") = stats.conflicts,
    }
}
