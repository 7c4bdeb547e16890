//! [`Peers`]: the agents at `--cluster.handover-address`. Only these get or give a parcel.

use std::net::{IpAddr, SocketAddr};

use super::wire::ANSWER_TIMEOUT;
use crate::handover_address::HandoverAddress;

/// The number of agents that are asked to keep a parcel. Its successor asks twice as many, because addresses come and go
/// in the meantime.
const OFFERED_MAX: usize = 8;

pub(super) struct Peers(HandoverAddress);

impl Peers {
    pub(super) fn new(address: HandoverAddress) -> Self {
        Peers(address)
    }

    /// Returns the agents that are asked to keep the parcel with this name, in their order.
    pub(super) async fn keepers(&self, name: u64) -> Vec<SocketAddr> {
        ranked(self.all().await, self.0.port(), name, OFFERED_MAX)
    }

    /// Returns the agents that may have the parcel with this name.
    pub(super) async fn possible_keepers(&self, name: u64) -> Vec<SocketAddr> {
        ranked(self.all().await, self.0.port(), name, 2 * OFFERED_MAX)
    }

    pub(super) async fn has(&self, peer: SocketAddr) -> bool {
        self.all().await.contains(&peer.ip().to_canonical())
    }

    /// Looks up the addresses. A name that is unknown has none.
    async fn all(&self) -> Vec<IpAddr> {
        if let Ok(address) = self.0.host().parse() {
            return vec![address];
        }
        let found = tokio::time::timeout(ANSWER_TIMEOUT, look_up(self.0.host())).await;
        found
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .unwrap_or_else(|error| {
                tracing::info!(%error, "found no agent at --cluster.handover-address");
                Vec::new()
            })
    }
}

/// Returns the first addresses in an order that depends only on them and on the name (rendezvous hashing).
fn ranked(mut all: Vec<IpAddr>, port: u16, name: u64, count: usize) -> Vec<SocketAddr> {
    all.sort_by_cached_key(|ip| twox_hash::XxHash3_64::oneshot(format!("{name} {ip}").as_bytes()));
    all.into_iter()
        .take(count)
        .map(|ip| SocketAddr::new(ip, port))
        .collect()
}

/// NOTE: the resolver of musl returns at most 48 addresses, and others each time.
#[cfg(feature = "dns")]
async fn look_up(host: &str) -> anyhow::Result<Vec<IpAddr>> {
    let mut builder = hickory_resolver::TokioResolver::builder_tokio()?;
    builder.options_mut().timeout = ANSWER_TIMEOUT / 3;
    Ok(builder.build()?.lookup_ip(host).await?.iter().collect())
}

#[cfg(not(feature = "dns"))]
async fn look_up(host: &str) -> anyhow::Result<Vec<IpAddr>> {
    let found = tokio::net::lookup_host((host, 0)).await?;
    Ok(found.map(|address| address.ip()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_finds_the_keeper_among_1000_although_a_tenth_has_new_addresses() {
        let addresses = |range: std::ops::Range<u32>| {
            range
                .map(|number| IpAddr::from((0x0a00_0000 + number).to_be_bytes()))
                .collect::<Vec<_>>()
        };
        let (before, after) = (addresses(0..1000), addresses(100..1100));
        for name in 0..50 {
            let asked = ranked(after.clone(), 1, name, 2 * OFFERED_MAX);
            assert_eq!(asked.len(), 16);
            for keeper in ranked(before.clone(), 1, name, OFFERED_MAX) {
                assert_eq!(asked.contains(&keeper), after.contains(&keeper.ip()));
            }
        }
    }
}
