//! The flag `--cluster.handover-name`: the WALs and positions of an agent outlive its volume, without a cluster.
//!
//! An agent that stops with undelivered data gives them as a *parcel* to another one, the *keeper*. Its successor takes
//! the parcel before it opens its storage, and continues as on a lasting volume. At rest, the agents exchange nothing.
//!
//! | file | content |
//! | --- | --- |
//! | `keeper.rs` | an agent that runs: it keeps parcels, and at its end gives away its own |
//! | `parcel.rs` | the format of a parcel |
//! | `peers.rs` | the other agents, in the order in which they are asked |
//! | `wire.rs` | requests, answers and the encrypted stream |

mod keeper;
mod parcel;
mod peers;
mod wire;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use self::keeper::Keeper;
use self::peers::Peers;
use self::wire::{Answer, Kind, Request};
use crate::cli::RunFlags;
use alloy_ownership::Ownership;
use alloy_system::inherit;

/// The longest wait for a keeper that has the parcel and does not give it yet. DNS may be cached for 30 s, so a keeper may
/// not know a new agent for that long.
const TAKE_PATIENCE: Duration = Duration::from_secs(90);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The settings of an agent whose successor has the same name.
pub(crate) struct Keeping {
    peers: Peers,
    /// The hash of that name.
    name: u64,
    listen: SocketAddr,
    /// The time after which a keeper delivers a parcel that nobody has taken.
    wait: Duration,
}

impl Keeping {
    /// Takes the address of the handover out of the flags if they also have a name, so that no cluster is formed.
    pub(crate) fn take_from(flags: &mut RunFlags) -> Option<Keeping> {
        let name = flags
            .handover_name
            .as_ref()
            .filter(|name| !name.is_empty())?;
        let address = flags.handover.take()?;
        let everywhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port()));
        let name = format!("{} {name}", address.host());
        Some(Keeping {
            name: twox_hash::XxHash3_64::oneshot(name.as_bytes()),
            listen: flags.cluster.gossip_listen.unwrap_or(everywhere),
            wait: flags.backlog_wait,
            peers: Peers::new(address),
        })
    }

    /// Puts the parcel of this agent's predecessor into the storage, if that has no WAL and another agent keeps one.
    pub(crate) async fn take_back(&self, storage: &Path) {
        if parcel::Contents::list(storage).is_ok_and(|contents| contents.has_wal()) {
            return;
        }
        let deadline = Instant::now() + TAKE_PATIENCE;
        let mut is_awaited = false;
        loop {
            let reason = match self.try_take(storage).await {
                Ok(Some(keeper)) => {
                    return tracing::info!(%keeper, "took back the WALs and positions of the previous agent");
                }
                Ok(None) if !is_awaited => return,
                // The parcel may be on its way to another keeper, so it has to be missing twice.
                Ok(None) => None,
                Err(error) => Some(format!("{error:#}")),
            };
            if Instant::now() >= deadline {
                return tracing::warn!(
                    reason,
                    "cannot take back the WALs and positions of the previous agent; their keeper delivers the data"
                );
            }
            is_awaited = reason.is_some();
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Begins to keep the parcels of other agents.
    pub(crate) fn start(self, storage: &Path, ownership: &Ownership) -> Arc<Keeper> {
        Keeper::start(self, storage, ownership.shared())
    }

    /// Returns the keeper, or `None` if no agent that answers has the parcel.
    async fn try_take(&self, storage: &Path) -> anyhow::Result<Option<SocketAddr>> {
        let request = Request {
            kind: Kind::Take,
            name: self.name,
            bytes: 0,
        };
        let (own, mut asking) = (self.listen.ip(), JoinSet::new());
        for peer in self.peers.possible_keepers(self.name).await {
            asking.spawn(inherit(async move {
                (peer, wire::ask(own, peer, request).await)
            }));
        }
        let mut waiting_keeper = None;
        while let Some(asked) = asking.join_next().await {
            match asked? {
                (keeper, Ok((Answer::Yes, stream))) => {
                    let storage = storage.to_owned();
                    let taking = wire::as_client(stream, move |stream| {
                        parcel::restore(stream, &storage)?;
                        // The parcel is here, so a failure is no reason to take it again.
                        let _ = stream
                            .write_all(&[wire::DONE])
                            .and_then(|()| stream.flush());
                        Ok(Some(keeper))
                    });
                    return taking.await;
                }
                (keeper, Ok((Answer::Later, _))) => waiting_keeper = Some(keeper),
                _ => {}
            }
        }
        match waiting_keeper {
            Some(keeper) => anyhow::bail!(
                "{keeper} is busy, or does not find this agent at --cluster.handover-address"
            ),
            None => Ok(None),
        }
    }
}
