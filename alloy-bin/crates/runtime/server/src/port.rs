//! The ports of components that receive data over HTTP: the `http` block, and the listener.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use tokio_util::sync::CancellationToken;

use super::front::{Front, Protection};
use super::listener::{Limits, Listener};
use super::opening::Opening;
use super::settings::HttpBlock;
use alloy_component::Health;
use alloy_config::{Body, Decode};
use alloy_system::BoxFuture;

/// The wait before a component tries to open its port again: it doubles from the first to the last
/// of these values.
const RETRY: std::ops::Range<Duration> = Duration::from_millis(250)..Duration::from_secs(15);

const PORT: u16 = 8080;
const READ: Duration = Duration::from_secs(30);
const WRITE: Duration = Duration::from_secs(30);
const IDLE: Duration = Duration::from_secs(120);
const DRAIN: Duration = Duration::from_secs(30);

/// The arguments of the `http` block of a component, with Alloy's names and defaults.
pub struct PortBlock {
    /// The address on which the component listens, and the limits of its connections.
    pub listen: Listen,
    /// The maximum time for receiving a body.
    pub read: Duration,
    /// The maximum time for forwarding its content.
    pub write: Duration,
    /// The settings for TLS and authentication.
    pub protection: HttpBlock,
}

/// The address on which a component listens, and the limits of its connections. If one of them
/// changes, the port has to be opened again.
#[derive(Debug, Clone, PartialEq)]
pub struct Listen {
    /// The host, or an empty text for all addresses of the machine.
    host: String,
    port: u16,
    /// The limits of the connections.
    pub limits: Limits,
}

impl Default for PortBlock {
    fn default() -> Self {
        let limits = Limits {
            idle: IDLE,
            ..Limits::default()
        };
        PortBlock {
            listen: Listen {
                host: String::new(),
                port: PORT,
                limits,
            },
            read: READ,
            write: WRITE,
            protection: HttpBlock::default(),
        }
    }
}

impl Decode for PortBlock {
    fn decode(body: &mut Body<'_>) -> Self {
        alloy_config::ignore_with_warning(body, &[("http2", "the server speaks HTTP/1.1")]);
        let host: String = body.optional("listen_address", String::new());
        let port = body.optional("listen_port", PORT);
        let connections: usize = body.optional("conn_limit", 0);
        let mut limits = Limits {
            idle: body.optional("server_idle_timeout", IDLE),
            ..Limits::default()
        };
        if connections > 0 {
            limits.connections = connections;
        }
        let read = body.optional("server_read_timeout", READ);
        let write = body.optional("server_write_timeout", WRITE);
        for (name, time) in [
            ("server_idle_timeout", limits.idle),
            ("server_read_timeout", read),
            ("server_write_timeout", write),
        ] {
            if time.is_zero() {
                body.error_at(name, "must be above zero");
            }
        }
        let listen = Listen::new(host, port, limits);
        PortBlock {
            listen,
            read,
            write,
            protection: HttpBlock::decode(body),
        }
    }
}

impl Listen {
    /// Creates the address. An empty host stands for all addresses of the machine, and an IPv6
    /// address may have brackets or not.
    pub fn new(host: String, port: u16, limits: Limits) -> Self {
        let is_bare = host.contains(':') && !host.starts_with('[');
        let host = if is_bare { format!("[{host}]") } else { host };
        Listen { host, port, limits }
    }

    /// Reads the argument `graceful_shutdown_timeout`.
    pub fn read_drain(&mut self, body: &mut Body<'_>) {
        let drain = body.optional("graceful_shutdown_timeout", DRAIN);
        // Converted configurations have zeros, which stand for the default.
        self.limits.drain = if drain.is_zero() { DRAIN } else { drain };
    }

    /// Opens the port. Without a host, it is open on all IPv6 and IPv4 addresses.
    async fn bind(&self) -> anyhow::Result<Listener> {
        let Listen { host, port, .. } = self;
        Listener::bind(&format!("{host}:{port}")).await
    }
}

/// The port of a component.
pub struct Port {
    id: Arc<str>,
    health: Health,
    listen: Listen,
    front: Arc<Front>,
    opening: Opening,
}

impl Port {
    /// Creates the port without opening it.
    pub fn new(id: Arc<str>, health: Health, listen: Listen, protection: Protection) -> Self {
        Port {
            id,
            health,
            listen,
            front: Arc::new(Front::new(protection)),
            opening: Opening::begin(),
        }
    }

    /// Changes the protection of the port.
    ///
    /// # Errors
    /// Fails if the address or the limits are others, because they need another port.
    pub fn update(&self, listen: &Listen, protection: Protection) -> anyhow::Result<()> {
        anyhow::ensure!(
            *listen == self.listen,
            "another port needs another listener"
        );
        self.front.set(protection);
        Ok(())
    }

    /// Serves requests until `stop` is cancelled. Another component may use the port until it has
    /// stopped, so this function retries until the port is free.
    pub async fn serve(&self, router: Router, stop: CancellationToken) {
        self.serve_boxed(router, stop).await
    }

    fn serve_boxed(&self, router: Router, stop: CancellationToken) -> BoxFuture<'_, ()> {
        Box::pin(self.bind_and_serve(router, stop))
    }

    async fn bind_and_serve(&self, router: Router, stop: CancellationToken) {
        let Port {
            id, health, listen, ..
        } = self;
        let mut wait = RETRY.start;
        while !stop.is_cancelled() {
            match listen.bind().await {
                Ok(listener) => return self.serve_on(listener, router, stop).await,
                Err(error) => {
                    self.opening.end();
                    let (host, port, error) = (&listen.host, listen.port, format!("{error:#}"));
                    health.unhealthy(format!("cannot listen on {host}:{port}: {error}"));
                    tracing::warn!(
                        component_id = &**id,
                        host,
                        port,
                        error,
                        "cannot listen, trying again"
                    );
                }
            }
            let _ = tokio::time::timeout(wait, stop.cancelled()).await;
            wait = (wait * 2).min(RETRY.end);
        }
    }

    /// Serves requests on a port that is open already.
    pub(crate) async fn serve_on(
        &self,
        listener: Listener,
        router: Router,
        stop: CancellationToken,
    ) {
        self.opening.end();
        self.health.ok();
        self.announce(&listener);
        let listener = listener.limited(self.listen.limits.clone());
        let router = router.layer(axum::middleware::from_fn(super::intake::count_refusals));
        listener.serve(router, self.front.clone(), None, stop).await;
    }

    fn announce(&self, listener: &Listener) {
        let address = listener
            .address()
            .map(|address| address.to_string())
            .unwrap_or_default();
        let component_id = &*self.id;
        if self.listen.host.is_empty() && self.front.is_open() {
            tracing::warn!(
                problem = false,
                component_id,
                address,
                "everybody who can reach this machine can send data here, because no listen_address is set; \
                 listen_address = \"127.0.0.1\" accepts only programs on this machine"
            );
        } else {
            tracing::info!(component_id, address, "waiting for data");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use tokio::time::timeout;

    use super::*;
    use crate::opening::ports_tried;

    #[tokio::test]
    async fn readiness_waits_for_each_port_until_it_is_open_or_has_been_found_taken() {
        let other_program = TcpListener::bind("127.0.0.1:0").unwrap();
        for number in [0, other_program.local_addr().unwrap().port()] {
            let listen = Listen::new("127.0.0.1".into(), number, Limits::default());
            let port = Port::new("a".into(), Health::default(), listen, Protection::default());
            let early = timeout(Duration::from_millis(50), ports_tried()).await;
            assert!(early.is_err(), "port {number}");
            tokio::select! {
                () = port.serve(Router::new(), CancellationToken::new()) => panic!("nothing has stopped it"),
                tried = timeout(Duration::from_secs(60), ports_tried()) => tried.expect("the wait ends"),
            }
        }
    }
}
