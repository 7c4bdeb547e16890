//! Errors that can occur when a node joins a cluster, and those that end a worker.

/// The reason why a node could not be set up, or why a worker has ended. A node that could not be set up
/// has bound nothing.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A text in the configuration is empty or longer than a packet allows. Change its length.
    #[error("{field} has {bytes} bytes; allowed are {min} to {max}")]
    Length {
        /// The name of the field.
        field: &'static str,
        /// The length of the text in bytes.
        bytes: usize,
        /// The smallest allowed length in bytes.
        min: usize,
        /// The largest allowed length in bytes.
        max: usize,
    },
    /// A text in `join` is not a valid place to find members. `ClusterConfig::join` lists the valid
    /// forms.
    #[error("cannot find members by `{text}`: {reason}")]
    Join {
        /// The text as configured.
        text: String,
        /// The reason why it is not valid.
        reason: String,
    },
    /// The weight is 0. A member that should own nothing stays in phase joining instead.
    #[error("the weight is 0; the least is 1, one hundredth of a share")]
    Weight,
    /// The address could not be bound: another program uses it, or it does not belong to this
    /// machine.
    #[error("cannot listen on {address}: {source}")]
    Bind {
        /// The address that could not be bound.
        address: std::net::SocketAddr,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// The messages for a [`Worker`](crate::Worker) go elsewhere, because
    /// [`Cluster::incoming`](crate::Cluster::incoming) was called before. Pass them to
    /// `Worker::with_incoming`.
    #[error(
        "the queue of incoming messages is taken: pass the worker its messages (Worker::with_incoming)"
    )]
    IncomingTaken,
    /// Another worker with this name runs on the member. It continues; this one has not started.
    #[error("a worker named `{name}` runs on this member already: give each worker its own name")]
    #[non_exhaustive]
    WorkerExists {
        /// The name of both workers.
        name: String,
    },
    /// A newer process runs under this node's name. The worker has stopped its jobs, and the node has withdrawn.
    #[error("another node runs under the name {} at {}: give each member its own name", other.name, other.address)]
    #[non_exhaustive]
    NameTaken {
        /// The other process.
        other: crate::membership::Node,
    },
    /// The worker's [store](crate::jobs::StateStore) cannot be read, and no job has started. Or the worker could neither
    /// hand over nor save its last states: the keys continue with older ones.
    #[error("the store of the worker `{worker}` has failed: {source}")]
    #[non_exhaustive]
    Store {
        /// The name of the worker.
        worker: String,
        /// The error of the store.
        source: std::io::Error,
    },
    /// The node listens on all addresses of its machine, and nothing tells which of them the other members can
    /// reach. Put that address into [`ClusterConfig::node`](crate::ClusterConfig::node).
    #[error(
        "cannot tell which address of this machine the other members reach (found {candidates:?}): set the address to advertise"
    )]
    #[non_exhaustive]
    Advertise {
        /// The addresses that are equally likely.
        candidates: Vec<std::net::IpAddr>,
    },
    /// The node's [`Driver`](crate::network::Driver) was dropped or has ended while a worker ran. The worker has aborted its jobs,
    /// and other members take its keys. Bind a new node, and run its driver as long as its workers.
    #[error("the driver of the node is gone: keep Driver::run running as long as the workers")]
    DriverGone,
    /// The logs of a pipeline cannot be opened, and no job has started.
    #[error("cannot open the logs of the pipeline: {source}")]
    #[non_exhaustive]
    Logs {
        /// The error of the folder.
        source: std::io::Error,
    },
    /// A pipeline was given both keys for encryption and an existing node, which has its own settings.
    #[error("with_encryption cannot change the node of with_cluster: give the keys to that node")]
    EncryptionOfSharedNode,
    /// A pipeline was not told how its records survive the death of a member. Nothing was opened. Choose a mode.
    #[error(
        "the pipeline has no mode: call with_positions or with_replay if its source can be read again, and otherwise with_copies, which was the default up to 0.6.0"
    )]
    NoMode,
    /// A pipeline has a [list of members](crate::MemberList), and a choice that needs gossip. Nothing was opened.
    #[error("with_members {reason}")]
    #[non_exhaustive]
    MemberList {
        /// The choice that is wrong.
        reason: &'static str,
    },
}
