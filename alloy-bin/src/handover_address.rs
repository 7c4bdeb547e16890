//! The flag `--cluster.handover-address`: agents without a cluster form one for their undelivered data, pushes and sums.

use std::net::{Ipv4Addr, SocketAddr};
use std::str::FromStr;

use alloy_ownership::ClusterFlags;

/// The name of such a cluster. A member of an ordinary cluster must not join it, because it would leave work to the others.
const CLUSTER_NAME: &str = "handover";

/// The address at which the agents find each other.
#[derive(Debug, Clone)]
pub(crate) struct HandoverAddress {
    text: String,
    port: u16,
}

impl HandoverAddress {
    /// Returns the host, without the brackets of an IPv6 address.
    pub(crate) fn host(&self) -> &str {
        let (host, _) = self.text.rsplit_once(':').unwrap_or_default();
        host.trim_matches(['[', ']'])
    }

    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    /// Turns the cluster on. Returns the name of the installation, which keeps out the agents
    /// of other addresses.
    pub(crate) fn apply(&self, cluster: &mut ClusterFlags) -> String {
        cluster.enabled = true;
        cluster.name = CLUSTER_NAME.to_owned();
        cluster.join_addresses = vec![self.text.clone()];
        cluster.wait_for_size = 0;
        let everywhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, self.port));
        cluster.gossip_listen.get_or_insert(everywhere);
        self.text.clone()
    }
}

impl FromStr for HandoverAddress {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts = text.rsplit_once(':').filter(|(host, _)| !host.is_empty());
        match parts.and_then(|(_, port)| port.parse().ok()) {
            Some(port @ 1..) => Ok(HandoverAddress {
                text: text.to_owned(),
                port,
            }),
            _ => Err("expected a host and a port, such as alloy-handover:12346"),
        }
    }
}
