//! [`PipelineBuilder`]: makes the node, the store of states and the logs of a pipeline.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use alloy_wal::{Options, Wal};
use tokio::sync::watch;

use super::driver::blocking;
use super::{Mode, Pipeline};
use crate::dispatch::dispatcher::DeliveryOptions;
use crate::error::Error;
use crate::handover::store::StateFolder;
use crate::membership::net::{Cluster, ClusterConfig};
use crate::membership::wire::seal::KeyRing;
use crate::membership::{MemberList, Membership, Node, NodeName};
use crate::pipeline::outbox::{Directory, Recovery, SinkOptions};
use crate::pipeline::worker::Worker;
use crate::sharding::{Key, Rendezvous, Sharder};

/// The size of a segment. Each copy of another member's backlog takes at least one.
const SEGMENT_BYTES: u64 = 8 << 20;
/// A window that no log fills, so that a key which fails holds up no other one.
const WINDOW: u64 = 1 << 40;

/// The choices for a [`Pipeline`]. All members have to make the same ones, apart from their names, addresses and logs.
///
/// One choice is required, the *mode*: [`with_positions`](PipelineBuilder::with_positions),
/// [`with_replay`](PipelineBuilder::with_replay) or [`with_copies`](PipelineBuilder::with_copies). The last call counts.
#[must_use]
pub struct PipelineBuilder {
    folder: PathBuf,
    name: String,
    node: Option<Node>,
    join: Vec<String>,
    keys: Option<KeyRing>,
    cluster: Option<Cluster>,
    list: Option<MemberList>,
    recovery: Option<Recovery>,
    starts_unknown_keys: bool,
    sharder: Arc<dyn Sharder>,
    logs: Directory,
}

impl std::fmt::Debug for PipelineBuilder {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("PipelineBuilder")
            .field("name", &self.name)
            .field("folder", &self.folder)
            .finish_non_exhaustive()
    }
}

impl Pipeline {
    /// Begins a pipeline with this name, which keeps all its files in `folder`. Each pipeline of each member needs its own
    /// folder. Without [`with_node`](PipelineBuilder::with_node), the member works alone.
    pub fn builder(name: &str, folder: impl Into<PathBuf>) -> PipelineBuilder {
        let folder = folder.into();
        let options = Options {
            segment_bytes: SEGMENT_BYTES,
            window: WINDOW,
            ..Options::default()
        };
        PipelineBuilder {
            logs: Directory::new(folder.join("logs"), options),
            folder,
            name: name.to_owned(),
            node: None,
            join: Vec::new(),
            keys: None,
            cluster: None,
            list: None,
            recovery: None,
            starts_unknown_keys: false,
            sharder: Arc::new(Rendezvous),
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

    /// Takes the members from your own list in place of gossip, so that they need no network between them. This requires
    /// [`with_positions`](PipelineBuilder::with_positions), because the sink then skips what two owners of a key send twice.
    ///
    /// A key moves only when the lists change, and not when its member fails or stops. The node of the pipeline is alone, and
    /// listens only on a free port of `127.0.0.1`.
    pub fn with_members(mut self, list: MemberList) -> Self {
        self.list = Some(list);
        self
    }

    /// Sets the rule that gives each key its owner. Default [`Rendezvous`].
    pub fn with_sharder(mut self, sharder: impl Sharder) -> Self {
        self.sharder = Arc::new(sharder);
        self
    }

    /// Declares that each record has a position in its source, such as a row's id or a line's offset. The jobs ask the sink for
    /// its last position when they start, and go on with [`append_at`](super::Output::append_at).
    ///
    /// This is the way to store each record exactly once. The source may delete the records that the sink has. The members
    /// save no progress and copy no backlog, so a job starts without waiting for members that are out of reach.
    pub fn with_positions(mut self) -> Self {
        self.recovery = Some(Recovery::Positions);
        self
    }

    /// Declares that a job which starts from an earlier progress appends the same records again, in the same order, as from
    /// a table or a file that only grows.
    ///
    /// Each start of a job then goes back to the last record that the sink has, so no loss of disks loses a record, and
    /// none arrives before an earlier one of its key. The saved progress lags behind the sink, so the source has to keep
    /// delivered records, too. For a source that deletes them, use [`with_positions`](PipelineBuilder::with_positions).
    pub fn with_replay(mut self) -> Self {
        self.recovery = Some(Recovery::Replay);
        self
    }

    /// Declares that the source cannot be read again, as a scrape cannot. A backlog is then copied to another member.
    ///
    /// This is the only mode that can lose records: those of a member's last second, and a backlog that is lost together
    /// with its copy.
    pub fn with_copies(mut self) -> Self {
        self.recovery = Some(Recovery::Copy);
        self
    }

    /// Starts a job without waiting for members that are out of reach, which may know its progress or a newer one. This suits
    /// jobs without a history, such as polls of a current value. The sequence of such a key can go back.
    pub fn with_unknown_progress(mut self) -> Self {
        self.starts_unknown_keys = true;
        self
    }

    /// Sets the limits of the log, except its window. By default its segments have 8 MiB, and one append has to fit into one.
    pub fn with_log_options(mut self, options: Options) -> Self {
        self.logs.options = Options {
            window: WINDOW,
            ..options
        };
        self
    }

    /// Opens each log with this function: a [`Log`](alloy_wal::Log) on another [storage](alloy_wal::storage), or your own
    /// [`Wal`]. Default [`Log::open`](alloy_wal::Log::open).
    ///
    /// The function creates the folder if that is missing, and may block. A log has to keep all that it stores in that folder, because the
    /// pipeline renames and deletes the folders of logs that it has dropped.
    ///
    /// ```
    /// use alloy_cluster::Pipeline;
    /// use alloy_wal::{Log, MappedStorage};
    /// use std::sync::Arc;
    ///
    /// let builder = Pipeline::builder("tables", "data")
    ///     .with_wal(|folder, options| Log::open_on(Arc::new(MappedStorage::open(folder)?), options));
    /// ```
    pub fn with_wal<W: Wal>(
        mut self,
        open: impl Fn(&Path, Options) -> alloy_wal::Result<W> + Send + Sync + 'static,
    ) -> Self {
        self.logs = self.logs.with_wal(open);
        self
    }

    /// Opens the folder, and binds the node. Each item comes with its key, which must be the same on all members: see
    /// [`StableKey`](crate::StableKey).
    ///
    /// # Errors
    /// No mode is chosen, the folder is in use or cannot be written, the address cannot be bound, `with_join` lacks
    /// `with_node`, `with_encryption` comes with `with_cluster`, or `with_members` with a choice that needs gossip.
    pub async fn build<T: Clone + Send + 'static>(
        self,
        items: impl IntoIterator<Item = (Key, T)>,
    ) -> Result<Pipeline<T>, Error> {
        let mode = self.check()?;
        let name = self.name;
        let states = self.folder.join("states");
        let saves = mode.recovery != Recovery::Positions;
        let store = blocking(move || saves.then(|| StateFolder::open(states))).await;
        let store = store.transpose().map_err(|source| Error::Store {
            worker: name.clone(),
            source,
        })?;
        let (cluster, node) = match self.cluster {
            Some(cluster) => (cluster, None),
            None => {
                let me = self.list.as_ref().map(|list| list.me().clone());
                let alone = Node::new(me.unwrap_or("alone".into()), ([127, 0, 0, 1], 0).into());
                let mut config = ClusterConfig::new(&name, self.node.unwrap_or(alone));
                config.join = self.join;
                config.keys = self.keys;
                let (cluster, driver) = Cluster::builder(config).bind().await?;
                (cluster, Some(Box::new(driver)))
            }
        };
        let mut worker = Worker::with_items(cluster, &name, items).configure(|handover| {
            handover.set_sharder(self.sharder);
            handover.waits_for_absent = !mode.starts_unknown_keys;
            handover.set_mode(match mode.recovery {
                Recovery::Copy => 1,
                Recovery::Replay => 2,
                Recovery::Positions => 3,
            });
        });
        if let Some(list) = self.list {
            worker.handle().set_list(list);
        }
        let mut options = DeliveryOptions::default();
        match store {
            Some(store) => worker = worker.with_store(store),
            None => options.copies = false,
        }
        Ok(Pipeline {
            node: node.into(),
            mode,
            sink_options: SinkOptions::default(),
            worker,
            folder: self.logs,
            options,
            patience: Duration::from_secs(15),
            status: watch::Sender::default(),
        })
    }

    /// Returns the mode, unless it is missing or the choices contradict each other.
    fn check(&self) -> Result<Mode, Error> {
        let recovery = self.recovery.ok_or(Error::NoMode)?;
        let has_node = self.node.is_some() || self.cluster.is_some();
        if self.list.is_some() && (has_node || !self.join.is_empty()) {
            let reason = "replaces gossip: leave out with_node, with_join and with_cluster";
            return Err(Error::MemberList { reason });
        }
        if self.list.is_some() && recovery != Recovery::Positions {
            let reason = "needs with_positions: the other modes hand a progress from member to member, which needs gossip (with_node)";
            return Err(Error::MemberList { reason });
        }
        if let (None, Some(address)) = (&self.node, self.join.first()) {
            return Err(Error::Join {
                text: address.clone(),
                reason: "give this member a name and an address (with_node)".to_owned(),
            });
        }
        if self.cluster.is_some() && self.keys.is_some() {
            return Err(Error::EncryptionOfSharedNode);
        }
        Ok(Mode {
            recovery,
            starts_unknown_keys: self.starts_unknown_keys,
        })
    }
}
