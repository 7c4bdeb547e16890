//! Components of the namespace `discovery`.

#[cfg(feature = "cloud")]
pub mod azure;
#[cfg(feature = "cloud")]
pub mod consul;
#[cfg(feature = "cloud")]
pub mod consulagent;
#[cfg(feature = "dns")]
pub mod dns;
#[cfg(feature = "cloud")]
pub mod dockerswarm;
pub mod ec2;
pub mod file;
#[cfg(feature = "cloud")]
pub mod gce;
pub mod http;
#[cfg(feature = "cloud")]
pub mod nomad;
pub mod process;
pub mod relabel;
