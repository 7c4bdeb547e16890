//! Finds the endpoints.

use std::time::Duration;

use tokio::time::timeout;

#[cfg(feature = "kubernetes")]
use super::service::Service;
use alloy_config::{Body, Decode};
use alloy_go_compat::address::{host_and_port, join_host_port};

/// The block `resolver`.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Resolver {
    Static(Vec<String>),
    Dns {
        host: String,
        port: u16,
        interval: Duration,
        patience: Duration,
    },
    #[cfg(feature = "kubernetes")]
    Kubernetes(Service),
}

/// The block `static`.
struct Static(Vec<String>);

impl Decode for Static {
    fn decode(body: &mut Body<'_>) -> Self {
        let hostnames: Vec<String> = body.required("hostnames");
        if hostnames.is_empty() {
            body.error_at("hostnames", "at least one endpoint is necessary");
        }
        Static(hostnames)
    }
}

/// The block `dns`.
struct Dns(Resolver);

impl Decode for Dns {
    fn decode(body: &mut Body<'_>) -> Self {
        let port: String = body.optional("port", "4317".to_owned());
        let port = port.parse().unwrap_or_else(|_| {
            body.error_at("port", format!("{port:?} is not a port"));
            0
        });
        let (interval, patience) = (
            body.optional("interval", Duration::from_secs(5)),
            body.optional("timeout", Duration::from_secs(1)),
        );
        for (name, time) in [("interval", interval), ("timeout", patience)] {
            if time.is_zero() {
                body.error_at(name, "must be above zero");
            }
        }
        Dns(Resolver::Dns {
            host: body.required("hostname"),
            port,
            interval,
            patience,
        })
    }
}

impl Default for Resolver {
    fn default() -> Self {
        Resolver::Static(Vec::new())
    }
}

impl Decode for Resolver {
    fn decode(body: &mut Body<'_>) -> Self {
        body.unsupported(
            &["aws_cloud_map"],
            "use the block dns with the name of the service",
        );
        let mut all: Vec<Resolver> = Vec::new();
        all.extend(
            body.block::<Static>("static")
                .map(|Static(hosts)| Resolver::Static(hosts)),
        );
        all.extend(body.block::<Dns>("dns").map(|Dns(resolver)| resolver));
        #[cfg(feature = "kubernetes")]
        all.extend(
            body.block::<Service>("kubernetes")
                .map(Resolver::Kubernetes),
        );
        #[cfg(not(feature = "kubernetes"))]
        body.unsupported(
            &["kubernetes"],
            "build the agent with the feature \"kubernetes\", or use the block dns",
        );
        if all.len() != 1 {
            body.error(
                "exactly one of the blocks \"static\", \"dns\" and \"kubernetes\" is necessary",
            );
        }
        all.pop().unwrap_or_default()
    }
}

/// The reason why endpoints may be out of date. It is logged when it changes.
pub(super) struct Trouble<'i> {
    id: &'i str,
    last: Option<String>,
}

impl Trouble<'_> {
    pub(super) fn set(&mut self, now: Option<String>) {
        if self.last == now {
            return;
        }
        match &now {
            Some(reason) => tracing::warn!(
                component_id = self.id,
                reason,
                "endpoints may be out of date"
            ),
            None => tracing::info!(component_id = self.id, "endpoints are up to date again"),
        }
        self.last = now;
    }
}

impl Resolver {
    /// Passes the endpoints to `set`, now and after each change, forever. What was found last stays while the source does
    /// not answer.
    pub(crate) async fn follow(&self, id: &str, set: impl Fn(Vec<String>)) {
        let mut trouble = Trouble { id, last: None };
        match self {
            Resolver::Static(hosts) => {
                set(hosts.iter().map(|host| with_port(host)).collect());
                std::future::pending().await
            }
            Resolver::Dns {
                host,
                port,
                interval,
                patience,
            } => loop {
                trouble.set(
                    match timeout(*patience, tokio::net::lookup_host((host.as_str(), *port))).await
                    {
                        Ok(Ok(found)) => {
                            set(found.map(|address| address.to_string()).collect());
                            None
                        }
                        Ok(Err(error)) => Some(format!("cannot resolve {host:?}: {error}")),
                        Err(_) => Some(format!(
                            "DNS has not answered about {host:?} within {patience:?}"
                        )),
                    },
                );
                tokio::time::sleep(*interval).await;
            },
            #[cfg(feature = "kubernetes")]
            Resolver::Kubernetes(service) => service.follow(&mut trouble, set).await,
        }
    }
}

/// Adds the usual port to an endpoint that has none.
fn with_port(host: &str) -> String {
    if host_and_port(host).is_some() {
        return host.to_owned();
    }
    join_host_port(host.trim_matches(['[', ']']), 4317)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_tools::decode;

    #[test]
    fn endpoints_have_a_port() {
        let check = |host: &str, expected: &str| assert_eq!(with_port(host), expected);
        check("a", "a:4317");
        check("a:55680", "a:55680");
        check("10.0.0.1", "10.0.0.1:4317");
        check("fd00::1", "[fd00::1]:4317");
        check("[fd00::1]", "[fd00::1]:4317");
        check("[fd00::1]:1", "[fd00::1]:1");
    }

    #[test]
    fn there_is_one_source_of_endpoints() {
        let check = |text: &str, expected: &str| {
            let error = decode::<Resolver>(text).expect_err(text);
            assert!(error.contains(expected), "{text}: {error}");
        };
        check("", "exactly one of the blocks");
        check(
            "static {\nhostnames = [\"a\"]\n}\ndns {\nhostname = \"b\"\n}",
            "exactly one of the blocks",
        );
        check("static {\nhostnames = []\n}", "at least one endpoint");
        check(
            "dns {\nhostname = \"b\"\nport = \"grpc\"\n}",
            "\"grpc\" is not a port",
        );
        check("aws_cloud_map { }", "not supported here");
        assert!(decode::<Resolver>("dns {\nhostname = \"b\"\n}").is_ok());
    }

    #[tokio::test]
    async fn names_are_resolved_to_addresses() {
        let resolver =
            decode::<Resolver>("dns {\nhostname = \"127.0.0.1\"\nport = \"99\"\n}").unwrap();
        let (found, seen) = std::sync::mpsc::channel();
        let following = resolver.follow("test", |endpoints| found.send(endpoints).unwrap());
        let _ = tokio::time::timeout(Duration::from_millis(500), following).await;
        assert_eq!(seen.recv(), Ok(vec!["127.0.0.1:99".to_owned()]));
    }
}
