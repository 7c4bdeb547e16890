//! [`ClusterBuilder`]: the choices for starting a node. New options are added here, because a new field of
//! [`ClusterConfig`] would break programs.

use std::net::SocketAddr;

use crate::error::Error;
use crate::membership::net::{Cluster, ClusterConfig, Driver, LinkListen, bind};

/// Starts a node with more choices than [`ClusterConfig`] has. Later versions add their options as methods of this type.
///
/// ```
/// use std::net::SocketAddr;
/// use alloy_cluster::{Cluster, ClusterConfig, Membership, Node};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), alloy_cluster::Error> {
/// // The others reach this node through a forwarded port.
/// let public: SocketAddr = ([192, 0, 2, 1], 7946).into();
/// let private: SocketAddr = ([127, 0, 0, 1], 0).into();
/// let config = ClusterConfig::new("polls", Node::new("worker-0", public));
/// let (cluster, driver) = Cluster::builder(config).with_listen(private).bind().await?;
/// assert_eq!(cluster.view().members()[0].node.address, public);
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use]
pub struct ClusterBuilder {
    config: ClusterConfig,
    listen: SocketAddr,
    links: LinkListen,
}

impl Cluster {
    /// Returns a builder that starts a node with this configuration.
    pub fn builder(config: ClusterConfig) -> ClusterBuilder {
        ClusterBuilder {
            listen: config.node.address,
            links: LinkListen::Own,
            config,
        }
    }
}

impl ClusterBuilder {
    /// Sets the address on which the node listens. Default: the address of [`ClusterConfig::node`].
    pub fn with_listen(mut self, listen: SocketAddr) -> Self {
        self.listen = listen;
        self
    }

    /// Sets the way in which the node accepts the links of its peers. Default [`LinkListen::Own`].
    pub fn with_links(mut self, links: LinkListen) -> Self {
        self.links = links;
        self
    }

    /// Binds the node, like [`bind`]. Returns the handle and the driver, which the caller has to run.
    ///
    /// # Errors
    /// The configuration is invalid, or the address cannot be bound.
    pub async fn bind(self) -> Result<(Cluster, Driver), Error> {
        bind(self.config, self.listen, self.links).await
    }
}
