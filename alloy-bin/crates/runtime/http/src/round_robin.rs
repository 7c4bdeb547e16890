//! Sends requests in turn to all addresses of a name. Each address has its own connections.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context;
use bytes::Bytes;
use http::{Request, Response, Uri};
use http_body_util::Full;
use hyper::body::Incoming;

use super::failure::Failure;
use super::in_memory::is_in_memory;
use super::names::Names;
use super::options::ConnectionOptions;
use super::repeat::Repeat;
use super::transport::{Proxy, Transport};

/// The interval at which a name is looked up again, and the time for which an address is left out after a request
/// without an answer.
const REFRESH: Duration = Duration::from_secs(30);
/// The longest wait for a lookup if the addresses of an earlier one are known.
const LOOKUP_PATIENCE: Duration = Duration::from_secs(1);
/// The most addresses of a name that are used.
const ADDRESSES_MAX: usize = 256;
/// The most names of a client. Above it all are forgotten.
const NAMES_MAX: usize = 1024;

/// The addresses of the servers of one client.
pub(super) struct RoundRobin {
    options: ConnectionOptions,
    proxy: Option<Proxy>,
    names: Names,
    hosts: Mutex<HashMap<String, Host>>,
}

struct Host {
    looked_up: Instant,
    /// The next request goes to the first one. Never empty.
    addresses: Vec<Arc<Address>>,
}

struct Address {
    ip: IpAddr,
    transport: Transport,
    /// The end of the last request, if it got no answer.
    failed: Mutex<Option<Instant>>,
}

/// Notes the result of a request when it is dropped, which includes the timeout of the caller.
struct Attempt<'a> {
    address: &'a Address,
    is_answered: bool,
}

impl RoundRobin {
    pub(super) fn new(options: &ConnectionOptions, names: Names) -> Self {
        let proxy = Proxy::new(&options.proxy);
        RoundRobin {
            options: options.clone(),
            proxy,
            names,
            hosts: Mutex::default(),
        }
    }

    /// Returns the name in the URL, unless it is an address or a proxy looks it up.
    pub(super) fn name_of<'u>(&self, uri: &'u Uri) -> Option<&'u str> {
        let is_proxied = self
            .proxy
            .as_ref()
            .is_some_and(|proxy| proxy.intercept(uri).is_some());
        let is_name = |host: &&str| !host.starts_with('[') && host.parse::<IpAddr>().is_err();
        uri.host()
            .filter(is_name)
            .filter(|_| !is_proxied && !is_in_memory(uri))
    }

    /// Sends the request to the next address of the name. If there is no connection, it goes to the one after that.
    pub(super) async fn request(
        &self,
        name: &str,
        repeat: Repeat,
        make: impl Fn() -> Request<Full<Bytes>>,
    ) -> anyhow::Result<Response<Incoming>> {
        let mut untried = self.look_up(name).await?;
        loop {
            let address = self
                .next(name)
                .with_context(|| format!("{name} has no address"))?;
            let mut attempt = Attempt {
                address: &address,
                is_answered: false,
            };
            let answer = address.transport.request(repeat, &make).await;
            attempt.is_answered = answer.is_ok();
            untried -= 1;
            if untried == 0 || answer.as_ref().err().map(Failure::of) != Some(Failure::Unreachable)
            {
                return answer;
            }
        }
    }

    /// Looks the name up if that is due, and returns its number of addresses. After an error the known ones stay.
    async fn look_up(&self, name: &str) -> anyhow::Result<usize> {
        let known = match lock(&self.hosts).get_mut(name) {
            Some(host)
                if host.looked_up.elapsed() < REFRESH
                    && host.addresses.iter().any(|one| one.works()) =>
            {
                return Ok(host.addresses.len());
            }
            Some(host) => {
                host.looked_up = Instant::now();
                Some(host.addresses.len())
            }
            None => None,
        };
        let lookup = self.names.clone().find(name.into());
        let found = match known {
            None => lookup
                .await
                .with_context(|| format!("cannot look up {name}"))?,
            Some(known) => match tokio::time::timeout(LOOKUP_PATIENCE, lookup).await {
                Ok(Ok(found)) => found,
                _ => return Ok(known),
            },
        };
        let mut ips: Vec<IpAddr> = found
            .map(|address| address.ip())
            .take(ADDRESSES_MAX)
            .collect();
        anyhow::ensure!(!ips.is_empty(), "{name} has no address");
        let mut hosts = lock(&self.hosts);
        let mut addresses = hosts
            .remove(name)
            .map(|host| host.addresses)
            .unwrap_or_default();
        addresses.retain(|address| ips.contains(&address.ip));
        ips.retain(|ip| addresses.iter().all(|address| address.ip != *ip));
        for ip in ips {
            let transport = Transport::new(&ConnectionOptions {
                address: Some(ip),
                ..self.options.clone()
            });
            addresses.push(Arc::new(Address {
                ip,
                transport,
                failed: Mutex::default(),
            }));
        }
        if hosts.len() >= NAMES_MAX {
            hosts.clear();
        }
        let count = addresses.len();
        hosts.insert(
            name.to_owned(),
            Host {
                looked_up: Instant::now(),
                addresses,
            },
        );
        Ok(count)
    }

    /// Returns the next address that works, or just the next one if none does.
    fn next(&self, name: &str) -> Option<Arc<Address>> {
        let mut hosts = lock(&self.hosts);
        let addresses = &mut hosts.get_mut(name)?.addresses;
        let place = addresses
            .iter()
            .position(|address| address.works())
            .unwrap_or(0);
        addresses.rotate_left(place + 1);
        addresses.last().cloned()
    }
}

impl Address {
    fn works(&self) -> bool {
        lock(&self.failed).is_none_or(|failed| failed.elapsed() >= REFRESH)
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        *lock(&self.address.failed) = (!self.is_answered).then(Instant::now);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
