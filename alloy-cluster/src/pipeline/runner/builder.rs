//! [`PipelineBuilder`]: makes the node, the store of states and the logs of a pipeline.

use std::net::SocketAddr;
use std::path::PathBuf;

use super::driver::blocking;
use super::{Numbering, Pipeline};
use crate::dispatch::dispatcher::DeliveryOptions;
use crate::error::Error;
use crate::handover::store::StateFolder;
use crate::membership::net::{Cluster, ClusterConfig};
use crate::membership::wire::seal::KeyRing;
use crate::membership::{Node, NodeName};
use crate::pipeline::outbox::{Directory, Recovery, SinkOptions};
use crate::pipeline::worker::{Worker, default_handover};
use crate::sharding::Key;

/// The size of a segment. Each copy of another member's backlog takes at least one.
const SEGMENT_BYTES: u64 = 8 << 20;
/// A window that no log fills, so that a key which fails holds up no other one.
const WINDOW: u64 = 1 << 40;

/// The choices for a [`Pipeline`]. All members have to make the same ones, apart from their names and addresses.
#[derive(Debug)]
#[must_use]
pub struct PipelineBuilder {
    folder: PathBuf,
    name: String,
    node: Option<Node>,
    join: Vec<String>,
    keys: Option<KeyRing>,
    cluster: Option<Cluster>,
    numbering: Numbering,
    log_options: alloy_wal::Options,
}

impl Pipeline<Directory> {
    /// Begins a pipeline with this name, which keeps all its files in `folder`. Each pipeline of each member needs its own
    /// folder. Without [`with_node`](PipelineBuilder::with_node), the member works alone.
    pub fn builder(name: &str, folder: impl Into<PathBuf>) -> PipelineBuilder {
        PipelineBuilder {
            folder: folder.into(),
            name: name.to_owned(),
            node: None,
            join: Vec::new(),
            keys: None,
            cluster: None,
            numbering: Numbering {
                recovery: Recovery::Copy,
                starts_unknown_keys: false,
            },
            log_options: alloy_wal::Options {
                segment_bytes: SEGMENT_BYTES,
                ..alloy_wal::Options::default()
            },
        }
    }
}

impl PipelineBuilder {
    /// Sets this member's name, which is unique in the cluster, and the address on which it listens for UDP and TCP.
    pub fn with_node(mut self, name: impl Into<NodeName>, address: SocketAddr) -> Self {
        self.node = Some(Node::new(name, address));
        self
    }

    /// Sets the addresses or DNS names of the members, as in [`ClusterConfig::join`]. Give each member those of all.
    ///
    /// A member that has reached none of them starts no key whose progress it does not know, because they may have
    /// delivered it for years. A member without other addresses is meant to be alone, and starts all keys. So does a member
    /// [with positions](PipelineBuilder::with_positions).
    pub fn with_join(mut self, addresses: impl IntoIterator<Item = impl ToString>) -> Self {
        self.join = addresses
            .into_iter()
            .map(|address| address.to_string())
            .collect();
        self
    }

    /// Encrypts the packets and streams between the members with these keys.
    pub fn with_encryption(mut self, keys: KeyRing) -> Self {
        self.keys = Some(keys);
        self
    }

    /// Uses an existing node in place of `with_node` and `with_join`: that of [another pipeline](Pipeline::cluster), or one
    /// that you [bind](Cluster::builder) and run, as with a zone. Its pipelines and workers need different names.
    pub fn with_cluster(mut self, cluster: Cluster) -> Self {
        self.cluster = Some(cluster);
        self
    }

    /// Declares that each record has a position in its source, such as a row's id or a line's offset. The jobs ask the sink for
    /// its last position when they start, and go on with [`append_at`](super::Output::append_at).
    ///
    /// This is the way to store each record exactly once. The source may delete the records that the sink has. The members
    /// save no progress and copy no backlog, so a job starts without waiting for members that are out of reach.
    pub fn with_positions(mut self) -> Self {
        self.numbering.recovery = Recovery::Positions;
        self
    }

    /// Declares that a job which starts from an earlier progress appends the same records again, in the same order, as from
    /// a table or a file that only grows.
    ///
    /// Each start of a job then goes back to the last record that the sink has, so no loss of disks loses a record, and
    /// none arrives before an earlier one of its key. The saved progress lags behind the sink, so the source has to keep
    /// delivered records, too. For a source that deletes them, use [`with_positions`](PipelineBuilder::with_positions).
    pub fn with_replay(mut self) -> Self {
        self.numbering.recovery = Recovery::Replay;
        self
    }

    /// Starts a job also if its progress is unknown, because members are out of reach. This suits jobs without a history,
    /// such as polls of a current value. The sequence of such a key begins at 0 again.
    pub fn with_unknown_progress(mut self) -> Self {
        self.numbering.starts_unknown_keys = true;
        self
    }

    /// Sets the limits of the log, except its window. By default its segments have 8 MiB, and one append has to fit into one.
    pub fn with_log_options(mut self, options: alloy_wal::Options) -> Self {
        self.log_options = options;
        self
    }

    /// Opens the folder, and binds the node. Each item comes with its key, which must be the same on all members: see
    /// [`StableKey`](crate::StableKey).
    ///
    /// # Errors
    /// The folder is in use or cannot be written, the address cannot be bound, `with_join` lacks `with_node`, or
    /// `with_encryption` comes with `with_cluster`.
    pub async fn build<T: Clone + Send + 'static>(
        self,
        items: impl IntoIterator<Item = (Key, T)>,
    ) -> Result<Pipeline<Directory, T>, Error> {
        if let (None, Some(address)) = (&self.node, self.join.first()) {
            return Err(Error::Join {
                text: address.clone(),
                reason: "give this member a name and an address (with_node)".to_owned(),
            });
        }
        let name = self.name;
        let states = self.folder.join("states");
        let saves = self.numbering.recovery != Recovery::Positions;
        let store = blocking(move || saves.then(|| StateFolder::open(states))).await;
        let store = store.transpose().map_err(|source| Error::Store {
            worker: name.clone(),
            source,
        })?;
        let (cluster, node) = match self.cluster {
            Some(_) if self.keys.is_some() => return Err(Error::EncryptionOfSharedNode),
            Some(cluster) => (cluster, None),
            None => {
                let alone = || Node::new("alone", ([127, 0, 0, 1], 0).into());
                let mut config = ClusterConfig::new(&name, self.node.unwrap_or_else(alone));
                config.join = self.join;
                config.keys = self.keys;
                let (cluster, driver) = Cluster::builder(config).bind().await?;
                (cluster, Some(Box::new(driver)))
            }
        };
        let mut handover = default_handover(&cluster);
        handover.set_mode(match self.numbering.recovery {
            Recovery::Copy => 1,
            Recovery::Replay => 2,
            Recovery::Positions => 3,
        });
        let mut worker = Worker::with_handover_and_items(cluster, &name, handover, items);
        let mut options = DeliveryOptions::default();
        match store {
            Some(store) => worker = worker.with_store(store),
            None => options.copies = false,
        }
        let log_options = alloy_wal::Options {
            window: WINDOW,
            ..self.log_options
        };
        let logs = Directory::new(self.folder.join("logs"), log_options);
        Ok(Pipeline {
            node: node.into(),
            numbering: Some(self.numbering),
            sink_options: SinkOptions::default(),
            options,
            ..Pipeline::new(worker, logs)
        })
    }
}
