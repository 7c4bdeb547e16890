//! The names of senders, from the hosts file or from DNS. No message waits for DNS: until the answer is there, the sender
//! has no name.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hickory_resolver::TokioResolver;
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use tokio::task::JoinSet;

const HOSTS: &str = "/etc/hosts";
/// The longest time for a lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The most lookups at the same time; each has a socket. Further senders are looked up at a later message.
const LOOKUPS_MAX: usize = 256;
/// The time after which the hosts file is read again, and after which a sender is looked up again.
const REFRESH: Duration = Duration::from_secs(60);
/// The least number of senders that are remembered. The most is twice as many, about 3 MiB.
const SENDERS: usize = 16_384;

/// The names of the recent senders.
#[derive(Default)]
pub(crate) struct SenderNames(Mutex<Cache>);

#[derive(Default)]
struct Cache {
    recent: HashMap<IpAddr, Known>,
    /// The senders before `recent` was full.
    older: HashMap<IpAddr, Known>,
    /// The text of the hosts file, and the time at which it was read.
    hosts: Option<(String, Instant)>,
    lookups: JoinSet<(IpAddr, Option<Vec<String>>)>,
}

#[derive(Default)]
struct Known {
    names: Arc<str>,
    asked: Option<Instant>,
}

impl SenderNames {
    /// Returns the known names of an address, separated by commas. As in Alloy, names from DNS end with a dot.
    pub(crate) fn of(&self, address: IpAddr) -> Arc<str> {
        let mut cache = self.cache();
        while let Some(answer) = cache.lookups.try_join_next() {
            // Without an answer, a sender keeps its names.
            if let Ok((address, Some(names))) = answer {
                cache.known(address).names = names.join(",").into();
            }
        }
        if cache
            .known(address)
            .asked
            .is_none_or(|asked| asked.elapsed() >= REFRESH)
        {
            cache.ask(address);
        }
        cache.known(address).names.clone()
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cache {
    fn known(&mut self, address: IpAddr) -> &mut Known {
        if self.recent.len() >= SENDERS {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent
            .entry(address)
            .or_insert_with(|| self.older.remove(&address).unwrap_or_default())
    }

    /// Finds the names in the hosts file, or starts a lookup.
    fn ask(&mut self, address: IpAddr) {
        self.hosts.take_if(|(_, read)| read.elapsed() >= REFRESH);
        let read = || {
            (
                std::fs::read_to_string(HOSTS).unwrap_or_default(),
                Instant::now(),
            )
        };
        let local = in_hosts(&self.hosts.get_or_insert_with(read).0, address).join(",");
        if !local.is_empty() {
            self.known(address).names = local.into();
        } else if address.is_loopback() || address.is_unspecified() {
            // No DNS server knows this machine's own addresses.
            self.known(address).names = "localhost".into();
        } else if self.lookups.len() < LOOKUPS_MAX {
            let lookup = async move {
                (
                    address,
                    tokio::time::timeout(LOOKUP_TIMEOUT, look(address))
                        .await
                        .ok()
                        .flatten(),
                )
            };
            self.lookups.spawn(alloy_system::inherit(lookup));
        } else {
            return;
        }
        self.known(address).asked = Some(Instant::now());
    }
}

/// Returns the names of an address in the text of a hosts file.
fn in_hosts(hosts: &str, address: IpAddr) -> Vec<&str> {
    let lines = hosts.lines().map(|line| {
        line.split('#')
            .next()
            .unwrap_or_default()
            .split_whitespace()
    });
    let own = lines.filter_map(|mut words| (words.next()?.parse() == Ok(address)).then_some(words));
    own.flatten().collect()
}

async fn look(address: IpAddr) -> Option<Vec<String>> {
    let resolver = TokioResolver::builder_tokio().ok()?.build().ok()?;
    let found = resolver
        .lookup(Name::from(address), RecordType::PTR)
        .await
        .ok()?;
    let name = |data: &RData| {
        if let RData::PTR(name) = data {
            Some(name.to_string())
        } else {
            None
        }
    };
    Some(
        found
            .answers()
            .iter()
            .filter_map(|record| name(&record.data))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_the_hosts_file_are_found() {
        let hosts = "127.0.0.1 localhost # own\n# 10.0.0.1 no\n10.0.0.1\tweb  web.example\n10.0.0.1 other\n";
        assert_eq!(
            in_hosts(hosts, [10, 0, 0, 1].into()),
            ["web", "web.example", "other"]
        );
        assert_eq!(in_hosts(hosts, [10, 0, 0, 2].into()), [""; 0]);
    }

    #[test]
    fn this_machine_has_a_name_without_dns() {
        let names = SenderNames::default();
        assert!(names.of([127, 0, 0, 1].into()).contains("localhost"));
        assert_eq!(&*names.of([127, 9, 9, 9].into()), "localhost");
    }
}
